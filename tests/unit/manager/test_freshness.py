"""A manager that starts serves the network when it has caught up."""

import asyncio

import pytest
from swarm_api.client.errors import LEADER_ADDRESS
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import JournalFullError, NotLeaderError, UnavailableError
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.stores import MemoryStore


class Store(MemoryStore):
    """That of a follower, which catches up when the test says so."""

    def __init__(self) -> None:
        super().__init__()
        self.leads = False
        self.error: Exception | None = UnavailableError("No leading manager answered in time.")

    async def catch_up(self) -> Snapshot:
        if self.error is not None:
            raise self.error
        return await super().catch_up()


async def test_a_manager_that_starts_serves_no_one_until_it_has_caught_up() -> None:
    store = Store()
    freshness = Freshness(store, StoreLeadership(store))
    catching_up = asyncio.ensure_future(freshness.catch_up())
    await asyncio.sleep(0)
    with pytest.raises(NotLeaderError, match="No manager leads"):
        freshness.require()
    store.members["m2"] = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    store.leader_id = "m2"
    with pytest.raises(NotLeaderError, match="catching up"):
        freshness.require()
    store.error = None
    async with asyncio.timeout(30):
        await catching_up
    store.leader_id = ""
    freshness.require()  # it answers what any manager may, for as long as it runs


async def test_what_cannot_be_confirmed_can_be_tried_again() -> None:
    store = Store()
    freshness = Freshness(store, StoreLeadership(store))
    for store.error in (UnavailableError("No majority answers."), JournalFullError("The disk is full.")):
        with pytest.raises(UnavailableError):
            await freshness.confirm()


async def test_a_manager_that_cannot_show_its_copy_names_the_leader_that_it_knows() -> None:
    """Else `swarm-cli recover` would take a busy cluster for one without a quorum."""
    store = Store()
    freshness = Freshness(store, StoreLeadership(store))
    with pytest.raises(NotLeaderError, match="No manager leads") as refused:
        await freshness.confirm_to_readers()
    assert LEADER_ADDRESS not in dict(refused.value.trailing)
    store.members["m2"] = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    store.leader_id = "m2"
    with pytest.raises(NotLeaderError, match="answered in time") as refused:
        await freshness.confirm_to_readers()
    assert dict(refused.value.trailing)[LEADER_ADDRESS] == "10.0.0.2:2377"


async def test_a_manager_without_a_quorum_tells_readers_at_once_who_is_missing() -> None:
    class Waiting(Store):
        async def catch_up(self):
            raise AssertionError("this would outlast the caller's deadline")

    store = Waiting()
    for node_id in ("m2", "m3"):
        store.members[node_id] = MemberStatus(node_id, "10.0.0.2:2378", voter=True, reachable=False)
    with pytest.raises(NotLeaderError, match=r"cannot reach m2 and m3.*only on m1 itself; run 'swarm-cli doctor'"):
        await Freshness(store, StoreLeadership(store)).confirm_to_readers()


class _FullDisk(StoreLeadership):
    def no_leader(self) -> JournalFullError:
        return JournalFullError("The disk is full.")


def test_a_manager_that_starts_with_a_full_disk_sends_callers_to_the_others() -> None:
    store = Store()
    with pytest.raises(NotLeaderError, match="disk is full"):
        Freshness(store, _FullDisk(store)).require()


async def test_a_leader_has_caught_up() -> None:
    store = Store()
    store.leads = True
    Freshness(store, StoreLeadership(store)).require()
