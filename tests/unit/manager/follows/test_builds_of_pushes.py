"""The builds of a push may use what those of the approved commit used: bases, logins and names."""

from collections.abc import AsyncIterator

import pytest
from swarm_api.builds_pb2 import BuildImageRequest, BuildStart
from swarm_api.images.registry_logins import login_secret
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Secret
from swarm_api.stack_follows_pb2 import FollowStackRequest
from swarm_manager.core.follows.reach import with_first_reaches
from swarm_manager.core.state.objects import copy_of
from swarm_manager.git_checkout import CheckoutError
from swarm_manager.rpc.auth import attempt_caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.follows.followed import Followed
from tests.unit.manager.follows.test_reach import follow_again
from tests.unit.manager.test_permitted import person
from tests.unit.manager.test_team_images import HOST, Cluster


class Building(Followed):
    """A follow whose commits build on one image before they deploy."""

    def __init__(self) -> None:
        made = Cluster()
        made.store.put(person("ann", "deployer@shop"))
        super().__init__(made.store)
        self.door, self.nodes = made.door, made.nodes
        self.base, self.image = "", "web"
        self.tags: list[str] = []
        self.pause = self._build

    async def push(self, head: str, base: str) -> None:
        self.head, self.base = head, base
        await self.poll()

    async def _build(self, step: str) -> None:
        async def requests() -> AsyncIterator[bytes]:
            start = BuildStart(service="shop_web", image=self.image, base_images=[self.base])
            start.options.tags.extend(self.tags)
            start.registries.add(host=HOST)
            yield BuildImageRequest(start=start).SerializeToString()
            yield BuildImageRequest(context=b"").SerializeToString()

        if step == "built":
            who = attempt_caller(self.store.snapshot, self.follow.id, self.follow.attempt.number)
            try:
                async for _ in self.door.stream(who, "/swarm.v1.Builds/BuildImage", requests()):
                    pass
            except StatusError as error:
                raise CheckoutError(str(error)) from None


@pytest.fixture
async def shop() -> Building:
    followed = Building()
    await followed.set_up("root")
    return followed


async def test_an_approved_base_serves_later_commits_until_the_next_approval(shop: Building) -> None:
    await shop.push("1", "debian")
    await shop.push("2", "blog-web")
    assert shop.version == "1"
    assert "swarm-cli stack follow shop --overwrite" in (await shop.status()).reason
    await follow_again(shop, change={}, overwrite=True)
    await follow_again(shop, change={"variables": {"A": "b"}})
    await shop.push("3", "blog-web")
    assert shop.version == "3"
    await shop.push("4", "debian")
    await follow_again(shop, change={}, overwrite=True)
    await shop.push("5", "blog-web")
    assert shop.version == "4"


async def test_an_approved_base_does_not_pass_to_a_team(shop: Building) -> None:
    await shop.push("1", "blog-web")
    request = FollowStackRequest(spec={"annotations": {"name": "shop"}}, change={"variables": {"A": "b"}})
    await shop.call("FollowStack", request, "ann")
    await shop.push("2", "blog-web")
    assert shop.version == "1"
    assert "is not available to shop_web" in (await shop.status()).reason


async def test_a_push_gives_the_approved_names_and_no_others(shop: Building) -> None:
    shop.tags = ["web:stable"]
    await shop.push("1", "debian")
    await shop.push("2", "debian")
    shop.image = "blog-web"
    await shop.push("3", "debian")
    shop.tags = ["debian"]
    await shop.push("4", "debian")
    assert shop.version == "3"
    given = [sorted(start.options.tags) for start in shop.nodes.build_starts]
    assert given == [["web", "web:stable"], ["web", "web:stable"], ["web:stable"]]


@pytest.mark.parametrize(("who", "password"), [("root", "hush"), ("ann", "")])
async def test_a_worker_gets_the_clusters_login_if_the_follows_user_may_use_it(who: str, password: str) -> None:
    shop = Building()
    shop.store.put(Secret(id="login", spec=login_secret("", HOST, "admin", "hush")))
    await shop.set_up(who)
    await shop.push("1", "debian")
    await shop.push("2", "debian")
    assert [start.registries[0].password for start in shop.nodes.build_starts] == [password, password]


async def test_finalize_keeps_the_names_of_the_stacks_builds(shop: Building) -> None:
    await shop.push("1", "debian")
    assert [list(follow.reach.image_names) for follow in with_first_reaches(shop.store.snapshot)] == [[]]
    service = copy_of(shop.store.snapshot.named(SERVICE, "shop_web"))
    service.seen_images.is_built = True
    shop.store.put(service)
    assert [list(follow.reach.image_names) for follow in with_first_reaches(shop.store.snapshot)] == [["web:1"]]
