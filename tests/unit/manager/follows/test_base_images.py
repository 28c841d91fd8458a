"""A push may build on what the approved commit was built on, although another stack has made that."""

from collections.abc import AsyncIterator

import pytest
from swarm_api.builds_pb2 import BuildImageRequest, BuildStart
from swarm_api.stack_follows_pb2 import FollowStackRequest
from swarm_manager.git_checkout import CheckoutError
from swarm_manager.rpc.auth import attempt_caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.follows.followed import Followed
from tests.unit.manager.follows.test_reach import follow_again
from tests.unit.manager.test_permitted import person
from tests.unit.manager.test_team_images import Cluster


class Building(Followed):
    """A follow whose commits build on one image before they deploy."""

    def __init__(self) -> None:
        made = Cluster()
        made.store.put(person("ann", "deployer@shop"))
        super().__init__(made.store)
        self.door = made.door
        self.base = ""
        self.pause = self._build

    async def push(self, head: str, base: str) -> None:
        self.head, self.base = head, base
        await self.poll()

    async def _build(self, step: str) -> None:
        async def requests() -> AsyncIterator[bytes]:
            start = BuildStart(service="shop_web", image="web", base_images=[self.base])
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
