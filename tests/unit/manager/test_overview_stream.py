"""WatchOverview behind the door: who sees what, what is offered, and a manager without a leader."""

import asyncio
from collections.abc import AsyncIterator, Callable

import grpc
import pytest
from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, Secret, Service, User
from swarm_api.overview_pb2 import OverviewChange
from swarm_api.spec.permissions import parse_permission
from swarm_api.specs_pb2 import RoleBinding
from swarm_manager.control.overview import MESSAGE_BYTES
from swarm_manager.control.overview_feed import STALE_AFTER_NS
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import BUILT_IN, EVERYTHING
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import NotLeaderError
from swarm_manager.rpc.abilities import ALSO_NEEDED, abilities
from swarm_manager.rpc.open_streams import LOOKS_WITHOUT_LEADER
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.interface import MemberStatus

from tests.unit.core.simulated import START_NS, service_spec
from tests.unit.manager.in_process_manager import RULES
from tests.unit.manager.test_own_copy import ANN, OneManager, ann
from tests.unit.overview_reader import OverviewReader

WATCH = "/swarm.v1.Overview/WatchOverview"


class Page(OverviewReader):
    """Ann's stream."""

    def __init__(self, stream: AsyncIterator[bytes]) -> None:
        super().__init__()
        self.stream = stream

    async def read(self) -> OverviewChange:
        async with asyncio.timeout(30):
            return self.apply(await anext(self.stream))

    async def until(self, is_reached: Callable[[], object]) -> None:
        while not is_reached():
            await self.read()


async def opened(manager: OneManager) -> Page:
    page = Page(manager.door.stream(await manager.caller(ANN), WATCH, b""))
    assert (await page.read()).reset
    return page


def service(name: str, error: str = "") -> Service:
    return Service(id=name, spec=service_spec(name), planning_error=error)


def ann_in(namespace: str, role: str) -> User:
    user = ann(role)
    user.spec.roles[0].namespace = namespace
    return user


@pytest.fixture
def manager() -> OneManager:
    """A manager whose overview has no problem."""
    made = OneManager()
    settings = copy_of(made.store.snapshot.cluster)
    settings.spec.allows_plain_overlays = True
    made.store.put(settings)
    return made


async def test_a_user_sees_her_namespace_and_starts_again_when_her_roles_change(manager: OneManager) -> None:
    manager.store.put(ann_in("shop", "viewer"), service("shop_web"), service("bank_db", "it is broken"))
    page = await opened(manager)
    manager.store.put(service("bank_api"), Secret(id="s", spec={"annotations": {"name": "bank_key"}}))
    manager.store.put(service("shop_db"))
    assert (await page.read()).changed_kinds == [OBJECT_KIND_SERVICE]
    assert {name for name in page.states if "_" in name} == {"shop_web", "shop_db"}
    assert (page.titles, "RemoveService" in page.abilities.rpcs) == ([], False)
    manager.store.put(ann_in("bank", "deployer"))
    assert (await page.read()).reset
    assert {name for name in page.states if "_" in name} == {"bank_api", "bank_db"}
    assert (page.titles, page.abilities.rpcs["RemoveService"].names) == (["bank_db cannot be planned"], ["bank"])


async def test_a_large_overview_comes_in_parts_and_stops_at_a_lost_role(manager: OneManager) -> None:
    manager.store.put(*(service(f"bank_{number}", "x" * (MESSAGE_BYTES // 8)) for number in range(20)))
    page = await opened(manager)
    assert (await page.read()).more
    manager.store.put(ann_in("shop", "viewer"))
    change = await page.read()
    assert (change.reset, change.more, list(change.services)) == (True, False, [])


async def test_a_user_without_a_role_learns_what_she_needs(manager: OneManager) -> None:
    manager.store.put(ann("nothing"))
    with pytest.raises(StatusError, match="--role-add viewer") as refused:
        await opened(manager)
    assert refused.value.code is grpc.StatusCode.PERMISSION_DENIED


async def test_a_slow_reader_skips_to_the_present_and_nothing_runs_without_readers(manager: OneManager) -> None:
    before = asyncio.all_tasks()
    slow, fast = await opened(manager), await opened(manager)
    (feed,) = asyncio.all_tasks() - before
    for error in ("first", "second"):
        manager.store.put(service("web", error))
        await fast.read()
    await slow.read()
    assert slow.rows == fast.rows
    for page in (slow, fast):
        assert not feed.cancelling()
        await page.stream.aclose()  # type: ignore[attr-defined]  # it is a generator
    assert feed.cancelling()


async def test_without_a_quorum_it_stays_open_and_opens_again(manager: OneManager) -> None:
    store, now_ns = manager.store, START_NS
    store.clock = ClusterClock(lambda: now_ns, lambda: now_ns)
    page = await opened(manager)
    store.members |= {name: MemberStatus(name, "10.0.0.2:2378", True, False, 1.0) for name in ("n1", "n2")}
    store.leads, store.cut_off = False, True
    assert not (await page.read()).nodes[0].leader
    assert (page.titles, page.cluster.HasField("stale_since")) == ([], False), "it may be an election"
    now_ns += 2 * STALE_AFTER_NS
    for _ in range(LOOKS_WITHOUT_LEADER):
        manager.door.streams.look_for_leader(store)
    await page.read()
    for reader in (page, await opened(manager)):
        assert reader.titles == ["The managers have no quorum"]
        assert reader.cluster.stale_since.ToNanoseconds() == START_NS
    store.leads, store.cut_off = True, False
    await page.until(lambda: not page.cluster.HasField("stale_since"))
    assert page.titles == []


@pytest.mark.parametrize(("silence_s", "titles"), [(1.7, []), (60, ["No manager leads"])])
async def test_a_manager_that_hears_the_leader_between_its_pauses_does_not_miss_it(
    manager: OneManager, silence_s: float, titles: list[str]
) -> None:
    store, now_ns = manager.store, START_NS
    store.clock = ClusterClock(lambda: now_ns, lambda: now_ns)
    page = await opened(manager)
    store.leads, store.cut_off, store.leader_silence_s = False, True, silence_s
    await page.read()
    await page.stream.aclose()  # type: ignore[attr-defined]  # so that the next page gets a new picture
    now_ns += 2 * STALE_AFTER_NS
    assert (await opened(manager)).titles == titles


async def test_the_exception_is_narrow(manager: OneManager) -> None:
    assert [path for path, rule in RULES.items() if rule.without_quorum] == [WATCH]
    manager.store.leads = False
    with pytest.raises(NotLeaderError):  # it has never caught up
        await opened(manager)
    manager.store.leads, manager.store.news = True, [ann(is_revoked=True)]
    with pytest.raises(StatusError, match="revoked"):  # with a leader, it asks first
        await opened(manager)


def test_a_viewer_is_offered_only_reads() -> None:
    offered = abilities("ann", Grants([RoleBinding(role="viewer")], BUILT_IN), RULES.values()).rpcs
    of_everyone = abilities("ann", Grants([], {}), RULES.values()).rpcs
    reads = ("Get", "List", "Read", "Watch", "Wait", "Find", "Preview", "Diff", "Measure")
    assert "ReadLogs" in offered
    assert [rpc for rpc in offered if rpc not in of_everyone and not rpc.startswith(reads)] == []
    assert set(ALSO_NEEDED) <= set(abilities("root", EVERYTHING, RULES.values()).rpcs)


def test_abilities_say_where_all_that_an_rpc_needs_is_allowed() -> None:
    own = {"web": [parse_permission("update service web*")], "stacks": [parse_permission("remove stack")]}
    places = {"viewer": "", "deployer": "shop", "web": "bank", "stacks": ""}
    allowed = Grants([RoleBinding(role=role, namespace=place) for role, place in places.items()], {**BUILT_IN, **own})
    offered = abilities("ann", allowed, RULES.values()).rpcs
    assert (offered["BuildImage"].names, offered["BuildImage"].patterns) == (["shop"], ["bank_web*"])
    assert (offered["RemoveStack"].names, offered["ListServices"].names) == (["shop"], [""])
