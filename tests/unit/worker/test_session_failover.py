"""What a node does so that the next leader has little work with it."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from swarm_api.dispatcher_pb2 import ManagerPeer, SessionMessage, SessionRequest
from swarm_api.naming import OWN_PART
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from tests.unit.worker.fakes import FakeLeader, served
from tests.unit.worker.story import make_task
from tests.unit.worker.test_session import Node, assigned, latest, node
from tests.unit.worker.waiting import until


class ResumingLeader(FakeLeader):
    """Sends a digest, and recognizes any."""

    async def Session(self, request: SessionRequest, context: Any) -> AsyncIterator[SessionMessage]:  # noqa: N802
        async for message in super().Session(request, context):
            message.digests[OWN_PART] = b"digest"
            if message.full and request.digests:
                message.ClearField("set")
                message.resumed.append(OWN_PART)
            yield message


@pytest.fixture
def channels(monkeypatch: pytest.MonkeyPatch) -> dict[str, grpc.aio.Channel]:
    """The node's latest channel to each manager."""
    opened = {}

    def open_channel(_: Node, address: str) -> grpc.aio.Channel:
        opened[address] = grpc.aio.insecure_channel(address)
        return opened[address]

    monkeypatch.setattr(Node, "open_channel", open_channel)
    return opened


async def test_a_resumed_session_keeps_the_tasks_and_repeats_no_status(tmp_path: Path) -> None:
    leader = ResumingLeader()
    leader.full = [assigned(make_task())]
    async with served(leader) as address, node(tmp_path, address) as worker:
        await until(lambda: latest(leader) == TASK_STATE_RUNNING and not worker.agent.reports)
        leader.reports.clear()
        leader.messages.put_nowait(None)
        leader.messages.put_nowait(SessionMessage(sequence=2, set=[assigned(make_task("t2"))]))
        await leader.until(lambda: latest(leader, "t2") == TASK_STATE_RUNNING)
        assert {report.task_id for report in leader.reports} == {"t2"}
        assert worker.engine.calls == ["create t1", "start c-t1", "create t2", "start c-t2"]


async def test_a_node_connects_to_the_managers_that_may_lead_next(
    tmp_path: Path, channels: dict[str, grpc.aio.Channel], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_worker.manager_link.session.STANDBY_PERIOD_S", 0.05)
    leader = FakeLeader()
    async with served(leader) as address, served(FakeLeader()) as other, node(tmp_path, address):
        peers = [ManagerPeer(address=address), ManagerPeer(address=other)]
        leader.messages.put_nowait(SessionMessage(sequence=2, managers=peers))
        await until(lambda: other in channels and channels[other].get_state() is grpc.ChannelConnectivity.READY)
