"""Which nodes the choice of an image waits for."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import suppress

import pytest
from swarm_api.client.client import replicated
from swarm_api.images.choice import Wish
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, Platform
from swarm_manager.relay.image_facts import ImageFacts, UnansweredError
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.test_image_copies import NEW, OLD, PLAIN, Machines, web

ARM = Platform(os="linux", architecture="arm64")
LATE_TURNS = 100  # of the event loop


class TwoManagers(Machines):
    """The leader m1, and m2, which answers later. Both have reported the old image."""

    def __init__(self, *, is_linked: bool = True, is_unheard: bool = False, has_session: bool = True) -> None:
        super().__init__(web(), m1={PLAIN: OLD}, m2={PLAIN: OLD})
        self.change("m2", role=NODE_ROLE_MANAGER, spec={"role": NODE_ROLE_MANAGER})
        self.store.members["m2"] = MemberStatus("m2", "", voter=True, reachable=is_linked, is_unheard=is_unheard)
        self.facts = ImageFacts(self.store, self, lambda node_id: node_id == "m1" or has_session)

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        if node_id == "m2":
            for _ in range(LATE_TURNS):
                await asyncio.sleep(0)
        async for answer in super().call(node_id, method, requests, over):
            yield answer

    async def who_answers(self, question: Callable[[ImageFacts], object]) -> set[str]:
        with suppress(UnansweredError):
            question(self.facts)
        assert await self.facts.wait(60)
        question(self.facts)
        return {node_id for node_id, _ in self.calls}


@pytest.mark.parametrize("question", [ImageFacts.copies, ImageFacts.is_on_nodes])
@pytest.mark.parametrize(
    ("signs", "is_awaited"),
    [
        ({}, True),
        ({"is_linked": False}, True),
        ({"has_session": False}, True),
        ({"is_linked": False, "has_session": False}, False),
        ({"is_unheard": True, "has_session": False}, False),
    ],
)
async def test_a_node_is_awaited_unless_its_manager_and_its_daemon_are_gone(
    question: Callable[[ImageFacts, str], object], signs: dict[str, bool], is_awaited: bool
) -> None:
    answered = await TwoManagers(**signs).who_answers(lambda facts: question(facts, PLAIN))
    assert ("m2" in answered) == is_awaited


@pytest.mark.parametrize("on_leader", [{}, {PLAIN: NEW}])
async def test_a_node_that_seems_gone_is_awaited_if_it_reported_what_the_others_lack(on_leader: dict[str, str]) -> None:
    managers = TwoManagers(is_linked=False, has_session=False)
    managers.images["m1"] = on_leader
    assert await managers.who_answers(lambda facts: facts.copies(PLAIN)) == {"m1", "m2"}


@pytest.mark.parametrize(("on_leader", "asked"), [(OLD, {"m1"}), (NEW, {"m1", "m2"})])
async def test_others_are_asked_about_an_id_only_if_the_leader_lacks_it(on_leader: str, asked: set[str]) -> None:
    managers = TwoManagers()
    managers.images["m1"][PLAIN] = on_leader
    wish = Wish(replicated("web", OLD), None)
    assert await managers.who_answers(lambda facts: facts.learn_platforms(wish, OLD)) == asked


class ArmManager(TwoManagers):
    async def call(self, node_id, method, requests, over=None):
        async for answer in super().call(node_id, method, requests, over):
            found = ImageOnNode.FromString(answer)
            found.platform.CopyFrom(ARM)
            yield found.SerializeToString()


async def test_the_platform_of_an_id_is_asked_once_for_all_requests():
    managers, remembered = ArmManager(), {}
    wish = Wish(replicated("web", OLD), None)
    managers.facts = ImageFacts(managers.store, managers, lambda _: True, remembered)
    await managers.who_answers(lambda facts: facts.learn_platforms(wish, OLD))

    of_next_request = ImageFacts(managers.store, managers, lambda _: True, remembered)
    of_next_request.learn_platforms(wish, OLD)
    assert of_next_request.platforms(OLD) == [ARM]
    assert managers.calls == [("m1", "LookUpImage")]
