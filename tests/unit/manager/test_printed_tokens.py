"""The join tokens that are printed end after a day, and those from before the upgrade work until they are rotated."""

from datetime import UTC, timedelta

import pytest
from swarm_api.ca_pb2 import CreateJoinTokenRequest, RemoveJoinTokenRequest
from swarm_api.control_pb2 import FinalizeUpgradeRequest, GetJoinTokensRequest, UpdateClusterRequest
from swarm_api.objects_pb2 import JoinTokens
from swarm_api.releases import PREVIOUS_RELEASE
from swarm_api.security.identity import JOINER_MANAGER, utc_now
from swarm_manager.control.all_rpcs import CaRpcs, ControlRpcs
from swarm_manager.core.overview.open_doors import open_door_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import DeniedError

from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_limited_tokens import join, rpcs, store  # noqa: F401 - fixtures

DAY = timedelta(days=1)


class Doors:
    """A cluster, as an admin and a machine with a token meet it."""

    def __init__(self, memory: MemoryStore, ca: CaRpcs) -> None:
        self.store, self.ca, self.control = memory, ca, ControlRpcs(memory, [])

    async def printed(self) -> JoinTokens:
        return (await self.control.GetJoinTokens(GetJoinTokensRequest())).tokens

    async def admits(self, token: str, *role: str) -> bool:
        try:
            await join(self.store, self.ca, token, *role)
        except DeniedError:
            return False
        return True

    def pass_hours(self, hours: float) -> None:
        cluster = copy_of(self.store.snapshot.cluster)
        for token in (cluster.root_ca.join_tokens, *cluster.root_ca.limited_tokens):
            if token.HasField("ends_at"):
                token.ends_at.seconds -= int(hours * 3600)
        self.store.put(cluster)

    def go_back_to_previous_release(self) -> None:
        cluster = copy_of(self.store.snapshot.cluster)
        cluster.version = str(PREVIOUS_RELEASE)
        self.store.put(cluster)

    def advice(self) -> str:
        return "".join(finding.problem.remedy.cli for finding in open_door_problems(self.store.snapshot))


@pytest.fixture
def doors(store: MemoryStore, rpcs: CaRpcs) -> Doors:  # noqa: F811
    return Doors(store, rpcs)


async def test_a_printed_token_ends_after_a_day(doors: Doors) -> None:
    tokens = await doors.printed()
    doors.pass_hours(23)
    assert await doors.admits(tokens.worker)
    doors.pass_hours(1)
    assert not await doors.admits(tokens.worker)
    assert not await doors.admits(tokens.manager, JOINER_MANAGER)
    assert await doors.admits((await doors.printed()).worker)
    assert not await doors.admits(tokens.worker), "asking again does not revive it"


async def test_a_newer_token_neither_ends_nor_prolongs_the_one_before(doors: Doors) -> None:
    first = await doors.printed()
    doors.pass_hours(7)
    second = await doors.printed()
    assert [await doors.admits(tokens.worker) for tokens in (first, second)] == [True, True]
    doors.pass_hours(17)
    assert [await doors.admits(tokens.worker) for tokens in (first, second)] == [False, True]


async def test_a_tool_that_polls_gets_few_tokens_and_each_has_most_of_a_day(doors: Doors) -> None:
    for _ in range(72):
        left = (await doors.printed()).ends_at.ToDatetime(UTC) - utc_now()
        assert timedelta(hours=17) < left <= DAY
        doors.pass_hours(1)
    assert len(doors.store.snapshot.cluster.root_ca.limited_tokens) <= 8
    assert not doors.advice()


async def test_a_rotation_ends_all_printed_tokens_of_its_role_and_no_others(doors: Doors) -> None:
    first = await doors.printed()
    doors.pass_hours(7)
    second = await doors.printed()
    created = await doors.ca.CreateJoinToken(CreateJoinTokenRequest())
    await doors.control.UpdateCluster(UpdateClusterRequest(rotate_worker_token=True))
    assert [await doors.admits(text) for text in (first.worker, second.worker, created.text)] == [False, False, True]
    assert await doors.admits(first.manager, JOINER_MANAGER)


@pytest.mark.parametrize(("wanted", "lasts"), [({}, DAY), ({"uses": 1}, DAY), ({"valid_for": 90 * DAY}, 90 * DAY)])
async def test_a_created_token_lasts_a_day_unless_asked_otherwise(doors, wanted, lasts):
    token = (await doors.ca.CreateJoinToken(CreateJoinTokenRequest(**wanted))).token
    assert token.ends_at.ToDatetime() - token.created_at.ToDatetime() == lasts


async def test_tokens_from_before_the_upgrade_work_and_are_named_until_they_are_closed(doors: Doors) -> None:
    doors.go_back_to_previous_release()
    old = await doors.printed()
    counted = await doors.ca.CreateJoinToken(CreateJoinTokenRequest(uses=5))
    assert not old.HasField("ends_at")
    assert not doors.advice()

    await doors.control.FinalizeUpgrade(FinalizeUpgradeRequest())
    new = await doors.printed()
    doors.pass_hours(1000)
    assert [await doors.admits(text) for text in (old.worker, counted.text, new.worker)] == [True, True, False]

    await doors.control.UpdateCluster(UpdateClusterRequest(rotate_worker_token=True))
    assert not await doors.admits(old.worker)
    assert await doors.admits(old.manager, JOINER_MANAGER)
    for token_id in doors.advice().partition("join-token rm ")[2].removesuffix("'").split():
        await doors.ca.RemoveJoinToken(RemoveJoinTokenRequest(id=token_id))
    assert not await doors.admits(old.manager, JOINER_MANAGER)
    assert not await doors.admits(counted.text)
    assert not doors.advice()
