"""Only a leader that still has its quorum prolongs the tasks that stop on a disconnect."""

from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest
from swarm_api.dispatcher_pb2 import HeartbeatRequest
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.dispatcher.service import DispatcherRpcs
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import UnavailableError
from swarm_manager.rpc.auth import set_caller

from tests.unit.manager.stores import MemoryStore


class StoreInMinority(MemoryStore):
    async def read(self) -> Snapshot:
        raise UnavailableError("No quorum answers.")


async def is_confirmed(store: MemoryStore, *, confirm: bool) -> bool:
    sessions = Sessions(lambda: 0)
    sessions.begin(1)
    set_caller(Mock(id="n1"))

    async def heartbeats() -> AsyncIterator[HeartbeatRequest]:
        yield HeartbeatRequest(session_id=sessions.open("n1", 1).id, confirm=confirm)

    rpcs = DispatcherRpcs(store, Mock(leads=lambda: True), sessions, Mock(), Mock())
    (answer,) = [answer async for answer in rpcs.Heartbeat(heartbeats())]
    return answer.confirmed


async def test_a_confirmation_needs_a_quorum_and_other_heartbeats_do_not() -> None:
    assert await is_confirmed(MemoryStore(), confirm=True)
    assert not await is_confirmed(StoreInMinority(), confirm=False)
    with pytest.raises(UnavailableError):
        await is_confirmed(StoreInMinority(), confirm=True)


def test_a_new_leader_begins_the_wait_again() -> None:
    clock = Mock(return_value=0)
    sessions = Sessions(clock)
    sessions.begin(1)
    sessions.open("n1", 1)
    clock.return_value = 50
    assert sessions.unheard_s("n1") == 50
    sessions.begin(3)
    assert sessions.unheard_s("n1") == 0
