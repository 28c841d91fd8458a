"""A model of a worker, with the real renewal of its certificate. Its tasks start and stop at once."""

import asyncio
import time

from swarm_api.dispatcher_pb2 import HeartbeatRequest, SessionMessage, SessionRequest
from swarm_api.objects_pb2 import NodeDescription, TaskStatus
from swarm_api.releases import VERSION
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_worker.node.certificates import Certificates


class _Renewal(Certificates):
    def __init__(self, identity, renewed, manager):
        super().__init__(identity, renewed)
        self._manager = manager

    async def _ask(self, request):
        who = await self._manager.caller(self._identity.credentials.certificate_pem)
        return await self._manager.ask("RenewNodeCertificate", who, request)


class Node:
    """Keeps a session, and opens a new one after each renewal."""

    def __init__(self, name, address, identity, manager, engines):
        self.identity = identity
        self.assignments = {}
        self._name = name
        self._address = address
        self._manager = manager
        self._engines = engines
        self._renewed = asyncio.Event()
        self._renewal = _Renewal(identity, self._renewed.set, manager)
        self._latest = SessionMessage()
        self._states = {}  # as reported, by task

    async def run(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(self._renewal.run())
            while True:
                session = group.create_task(self._keep_session())
                await self._renewed.wait()
                self._renewed.clear()
                session.cancel()

    async def _keep_session(self):
        who = await self._manager.caller(self.identity.credentials.certificate_pem)
        request = SessionRequest(description=self._description(), address=self._address, boot_id=1)
        self.assignments = {}
        async with asyncio.TaskGroup() as group:
            beating = None
            async for serialized in self._manager.stream("Session", who, request.SerializeToString()):
                self._take(SessionMessage.FromString(serialized))
                beating = beating or group.create_task(self._beat(who))
                await self._report(who)

    def _take(self, message):
        self._latest = message
        for key in message.removed:
            del self.assignments[key]
        self.assignments |= {item.key: item for item in message.set}
        if message.trusted_ca not in ("", self.identity.trusted_ca):
            self._renewal.renew_now()

    async def _report(self, who):
        tasks = [item.task for item in self.assignments.values() if item.HasField("task")]
        reports = [
            {"task_id": task.id, "status": TaskStatus(state=_state_of(task))}
            for task in tasks
            if self._states.get(task.id, 0) < min(_state_of(task), TASK_STATE_COMPLETE)
        ]
        self._states = {task.id: _state_of(task) for task in tasks}
        if reports:
            news = {"reports": reports, "description": self._description()}
            await self._manager.ask("UpdateTaskStatus", who, session_id=self._latest.session_id, **news)

    async def _beat(self, who):
        async def heartbeats():
            while True:
                beat = HeartbeatRequest(session_id=self._latest.session_id, applied_sequence=self._latest.sequence)
                beat.sent_at.FromNanoseconds(time.time_ns())
                yield beat.SerializeToString()
                await asyncio.sleep(2)

        async for _ in self._manager.stream("Heartbeat", who, heartbeats()):
            pass

    def _description(self):
        return NodeDescription(
            hostname=self._name,
            platform={"os": "linux", "architecture": "amd64"},
            resources={"nano_cpus": 4 * 10**9, "memory_bytes": 2**33},
            engine={"version": "28.0.0"},
            disk={"size_bytes": 2**40, "free_bytes": 2**39},
            raftswarm_version=VERSION,
            trusted_ca=self.identity.trusted_ca,
            images=self._engines.images,
        )


def _state_of(task):
    """Return the state that a task reaches."""
    if task.desired_state < TASK_STATE_RUNNING:
        return task.desired_state
    if task.desired_state >= TASK_STATE_SHUTDOWN:
        return TASK_STATE_SHUTDOWN
    ends = {"migrate": TASK_STATE_COMPLETE, "report": TASK_STATE_COMPLETE, "failing": TASK_STATE_FAILED}
    return ends.get(task.service_annotations.name.rpartition("_")[2], TASK_STATE_RUNNING)
