"""Many workers without engines, in one process: real certificates, real sessions, and tasks that only pretend to run.

Each is the product's simulated worker (`swarm_worker.simulation`). It joins with a token, opens a session of its own
over a connection of its own, heartbeats, and follows the leader wherever it goes.

The parent writes a `Wanted` as one line of JSON to stdin, later the number of workers that are to fall silent;
a line of JSON (`Standing`) comes back whenever something changed.  The process ends with its stdin.
"""

import asyncio
import gc
import json
import logging
import os
import random
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING

import grpc
import structlog
from swarm_api.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.manager_channel import is_retried
from swarm_api.defaults import LOAD_PERIOD_S
from swarm_api.dispatcher_pb2 import SessionMessage, TaskReport
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import NodeDescription, Task, TaskStatus
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import TaskState
from swarm_worker.core.assignments import Verdict
from swarm_worker.core.reports import PendingReports
from swarm_worker.errors import CallError
from swarm_worker.manager_link.channels import ChannelPool, open_session_channel, open_tunnel_channel
from swarm_worker.manager_link.session import Session
from swarm_worker.manager_link.tunnels import Tunnels
from swarm_worker.simulation.agent import CPUS, MEMORY_BYTES, SimulatedAgent
from swarm_worker.simulation.answers import answer

if TYPE_CHECKING:
    from swarm_api.ca_pb2_grpc import CaAsyncStub

JOINS_AT_ONCE = 16
JOIN_S = 60.0
TELL_PERIOD_S = 0.05
LIVES_S = (1.0, 8.0)  # at least and at most


@dataclass(frozen=True)
class Wanted:
    """What a process of workers is to be."""

    managers: list[str]
    token: str
    ca_pem: str
    first: int  # number of the first worker; they are called fake-00001 and so on
    count: int
    start_s: float = 0.1
    unrest_s: float = 0.0  # for so long their tasks fail again and again, after LIVES_S each
    joins_at_once: int = JOINS_AT_ONCE


@dataclass(frozen=True)
class Standing:
    """How its workers stand: how many have joined, have a session, and of their tasks run as the leader knows."""

    joined: int
    sessions: int
    running: int
    at_ns: int
    # Totals since the start:
    opened: int = 0  # sessions
    assignments: int = 0  # received
    reports: int = 0  # acknowledged
    stopped: int = 0  # tasks, as the leader knows


class _AcknowledgedReports(PendingReports):
    """Reports that remember which tasks the leader knows to run."""

    def __init__(self) -> None:
        super().__init__()
        self.running: set[str] = set()
        self.count = self.stopped = 0

    def acknowledge(self, reports: Iterable[TaskReport]) -> None:
        reports = list(reports)
        super().acknowledge(reports)
        self.count += len(reports)
        for report in reports:
            self.stopped += report.status.state == TaskState.TASK_STATE_SHUTDOWN
            if report.status.state == TaskState.TASK_STATE_RUNNING:
                self.running.add(report.task_id)
            else:
                self.running.discard(report.task_id)


class FakeWorker(SimulatedAgent):
    """A simulated worker that counts what it gets, has a load, and whose tasks may fail for a while."""

    def __init__(self, name: str, start_s: float, unrest_s: float = 0.0) -> None:
        super().__init__(NodeDescription(hostname=name, raftswarm_version="fake"), start_s)
        self.reports = self.acknowledged = _AcknowledgedReports()
        self.opened = self.received = 0
        self._calm_at = time.monotonic() + unrest_s
        self._load, self._next_load_at = NodeLoad(), 0.0

    def load(self) -> NodeLoad:
        """Return an invented reading, and a new one as often as a real worker has one."""
        if time.monotonic() >= self._next_load_at:
            self._next_load_at = time.monotonic() + LOAD_PERIOD_S
            self._load = NodeLoad(cpus=CPUS, memory_bytes=MEMORY_BYTES, disk_bytes=500 << 30, used_disk_bytes=100 << 30)
            self._load.used_millicpus = random.randrange(1000, 12_000)
            self._load.used_memory_bytes = min(1 + len(self._states), 64) << 30
        return self._load

    def apply(self, message: SessionMessage) -> Verdict:
        self.received += len(message.set)
        verdict = super().apply(message)
        self.opened += verdict is Verdict.APPLIED and message.full
        return verdict

    def _run(self, task: Task) -> None:
        super()._run(task)
        if (lives_s := random.uniform(*LIVES_S)) < self._calm_at - time.monotonic():
            self._end_after(lives_s, task.id, TaskState.TASK_STATE_FAILED)

    def _status(self, state: TaskState.ValueType) -> TaskStatus:
        status = super()._status(state)
        status.interrupted, status.err = False, ""  # here a failure is the task's own
        return status

    def _forget(self, task_id: str) -> None:
        super()._forget(task_id)
        self.acknowledged.running.discard(task_id)


def _answer_probes(rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
    """Answer only probes of routes. Workers that claim to have every image would change what a deploy does."""
    if rpc != "ProbeRoutes":
        raise CallError(grpc.StatusCode.UNIMPLEMENTED, "A simulated worker has no engine.")
    return answer(rpc, requests)


class _Crew:
    """The workers of this process."""

    def __init__(self, wanted: Wanted) -> None:
        self._wanted = wanted
        self._workers: dict[asyncio.Task[None], tuple[FakeWorker, Session]] = {}
        self._joining = asyncio.Semaphore(wanted.joins_at_once)

    async def join(self) -> None:
        """Let all of them join; a join ends with the first session."""
        identity_of_joiner, key = identity.joiner_leaf(
            JoinToken.parse(self._wanted.token).secret, identity.JOINER_WORKER, identity.utc_now()
        )
        joiner = NodeCredentials(self._wanted.ca_pem.encode(), identity_of_joiner, key)
        async with asyncio.TaskGroup() as group:
            for number in range(self._wanted.first, self._wanted.first + self._wanted.count):
                group.create_task(self._join_in_turn(joiner, f"fake-{number:05d}"))

    async def _join_in_turn(self, joiner: NodeCredentials, name: str) -> None:
        async with self._joining:
            session = await self._join(joiner, name)
            await session.connected.wait()

    async def _join(self, joiner: NodeCredentials, name: str) -> Session:
        key_pem, csr_pem = identity.new_key_and_csr()
        request = IssueNodeCertificateRequest(csr_pem=csr_pem, hostname=name, request_id=new_id())
        # This kind of channel pauses after a failed handshake. A real machine does not dial again at all.
        async with open_session_channel(self._wanted.managers[0], joiner) as channel:
            issued = await _issued(CaStub(channel), request)
        own = NodeCredentials(issued.ca_pem, issued.certificate_pem, key_pem)
        worker = FakeWorker(name, self._wanted.start_s, self._wanted.unrest_s)
        session = Session(
            worker,
            ChannelPool(lambda address: open_session_channel(address, own)),
            tuple(self._wanted.managers),
            node_address="127.0.0.1",
            on_managers=lambda _: None,
            on_node=lambda _: None,
            on_dial=Tunnels(lambda address: open_tunnel_channel(address, own), _answer_probes).dial,
            load=worker.load,
        )
        self._workers[asyncio.create_task(session.run())] = worker, session
        return session

    def silence(self, count: int) -> None:
        """Let workers with the most tasks fall silent."""
        busiest = sorted(self._workers, key=lambda task: -len(self._workers[task][0].acknowledged.running))
        for task in busiest[:count]:
            task.cancel()
            del self._workers[task]

    def check(self) -> None:
        """Raise what ended a worker."""
        for task in self._workers:
            if task.done():
                task.result()

    def standing(self) -> Standing:
        """How they stand now."""
        workers = [worker for worker, _ in self._workers.values()]
        return Standing(
            len(self._workers),
            sum(session.connected.is_set() for _, session in self._workers.values()),
            sum(len(worker.acknowledged.running) for worker in workers),
            time.time_ns(),
            opened=sum(worker.opened for worker in workers),
            assignments=sum(worker.received for worker in workers),
            reports=sum(worker.acknowledged.count for worker in workers),
            stopped=sum(worker.acknowledged.stopped for worker in workers),
        )


async def _issued(authority: "CaAsyncStub", request: IssueNodeCertificateRequest) -> IssueNodeCertificateResponse:
    """Ask until the manager has time: gRPC cancels a call that has waited for half a minute."""
    while True:
        try:
            return await authority.IssueNodeCertificate(request, timeout=JOIN_S)
        except grpc.aio.AioRpcError as error:
            if not is_retried(error):
                raise
        await asyncio.sleep(1)


async def _tell(crew: _Crew) -> None:
    reported: Standing | None = None
    while True:
        crew.check()
        standing = crew.standing()
        if (now := replace(standing, at_ns=0)) != reported:
            reported = now
            print(json.dumps(asdict(standing)), flush=True)
        await asyncio.sleep(TELL_PERIOD_S)


async def _work() -> None:
    gc.disable()  # a search through the objects of hundreds of workers would pause all of them
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),  # each round of a search is logged at DEBUG
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    crew = _Crew(Wanted(**json.loads(await reader.readline())))
    telling, obeying = asyncio.create_task(_tell(crew)), asyncio.create_task(_obey(crew, reader))
    done, _ = await asyncio.wait({telling, obeying}, return_when=asyncio.FIRST_COMPLETED)
    for task in done:
        task.result()
    telling.cancel()


async def _obey(crew: _Crew, reader: asyncio.StreamReader) -> None:
    await crew.join()
    while line := await reader.readline():
        crew.silence(int(line))


if __name__ == "__main__":
    os.nice(10)  # real workers have processors of their own: their threads must not crowd out the managers' here
    asyncio.run(_work())
