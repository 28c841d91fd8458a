"""Many workers without engines, in one process: real certificates, real sessions, and tasks that only pretend to run.

Each worker joins with a token, opens a session of its own over a connection of its own with the worker's own code
(`manager_link.session`), heartbeats, and follows the leader wherever it goes.  What it is to run, it reports as
STARTING, and after `start_s` as RUNNING, as a worker does whose engine takes that long; what it is to stop, it
reports as stopped.  Like a worker, it waits for the other nodes before a task with a network starts or stops, and
repeats all statuses in a session that was not resumed.  It drops what all nodes of a network are sent: a copy for
each worker would fill the machine's memory.  Asked to probe the targets of routes, it says that it has reached them.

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
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Iterable
from dataclasses import asdict, dataclass, replace
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc
import structlog
from swarm_api.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.manager_channel import is_retried
from swarm_api.defaults import LOAD_PERIOD_S, MAX_DRAIN_S, MAX_START_DELAY_S
from swarm_api.dispatcher_pb2 import SessionMessage, TaskReport
from swarm_api.ids import new_id
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.objects_pb2 import NodeDescription, Task, TaskStatus
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import TaskState
from swarm_worker.core.assignments import AssignmentSet, Verdict, asks_for_all_statuses
from swarm_worker.core.reports import PendingReports
from swarm_worker.errors import CallError
from swarm_worker.manager_link.barrier import Barrier
from swarm_worker.manager_link.channels import ChannelPool, open_session_channel, open_tunnel_channel
from swarm_worker.manager_link.contact import LeaderContact
from swarm_worker.manager_link.session import Session
from swarm_worker.manager_link.tunnels import Tunnels

if TYPE_CHECKING:
    from swarm_api.ca_pb2_grpc import CaAsyncStub

JOINS_AT_ONCE = 16
JOIN_S = 60.0
TELL_PERIOD_S = 0.05
LIVES_S = (1.0, 8.0)  # at least and at most
DRAIN_S = 1.0
SHARED_KINDS = ("gateway", "endpoint", "service", "port", "route", "certificate", "proxy")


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


class FakeWorker:
    """One worker; see `session.TaskAgent`."""

    def __init__(self, name: str, start_s: float, unrest_s: float = 0.0) -> None:
        self.description = NodeDescription(hostname=name, raftswarm_version="fake")
        self.description.resources.nano_cpus = 16 * 10**9
        self.description.resources.memory_bytes = 64 << 30
        self.description.platform.os, self.description.platform.architecture = "linux", "amd64"
        self.described = asyncio.Event()
        self.described.set()
        self.has_updates = asyncio.Event()
        self.has_applied = asyncio.Event()
        self.start_barrier, self.drain_barrier = Barrier(MAX_START_DELAY_S), Barrier(MAX_DRAIN_S)
        self._waits: dict[str, asyncio.Task[None]] = {}  # for the other nodes, by the id of the task
        self.contact = LeaderContact(Path(os.devnull), is_needed=lambda: False, on_silence=lambda _: None)
        self.acknowledged = _AcknowledgedReports()
        self.reports: PendingReports = self.acknowledged
        self._start_s = start_s
        self._calm_at = time.monotonic() + unrest_s
        self.assignments = AssignmentSet()
        self._reported: dict[str, int] = {}  # the last state of each task
        self.opened = self.received = 0
        self._load, self._next_load_at = NodeLoad(), 0.0

    def load(self) -> NodeLoad:
        """Return an invented reading, and a new one as often as a real worker has one."""
        if time.monotonic() >= self._next_load_at:
            self._next_load_at = time.monotonic() + LOAD_PERIOD_S
            self._load = NodeLoad(cpus=16, memory_bytes=64 << 30, disk_bytes=500 << 30, used_disk_bytes=100 << 30)
            self._load.used_millicpus = random.randrange(1000, 12_000)
            self._load.used_memory_bytes = min(1 + len(self._reported), 64) << 30
        return self._load

    def apply(self, message: SessionMessage) -> Verdict:
        """Take the orders of a message."""
        self.received += len(message.set)
        message = _without_shared_items(message)
        verdict = self.assignments.apply(message)
        if verdict is Verdict.APPLIED:
            self.assignments.programmed = self.assignments.stored = self.assignments.received
            self.has_applied.set()
            self.opened += message.full
            if asks_for_all_statuses(message):
                for task_id in self._reported:
                    self._report(task_id)
            for item in message.set:
                if item.WhichOneof("item") == "task":
                    self._pursue(item.task)
            for task_id in [i for i in self._reported if f"task/{i}" not in self.assignments.items]:
                self._forget(task_id)
        return verdict

    def _pursue(self, task: Task) -> None:
        if task.desired_state > TaskState.TASK_STATE_RUNNING:
            if task.networks and self._reached(task.id) == TaskState.TASK_STATE_RUNNING:
                self._wait(task.id, self._drain(task.id))
            else:
                self._reach(task.id, TaskState.TASK_STATE_SHUTDOWN)
        elif task.desired_state < TaskState.TASK_STATE_RUNNING:
            self._reach(task.id, task.desired_state)
        elif not task.networks:
            self._start(task.id)
        elif self._reached(task.id) < TaskState.TASK_STATE_STARTING:
            self._reach(task.id, TaskState.TASK_STATE_READY)
            self._wait(task.id, self._start_when_known(task.id))

    def _wait(self, task_id: str, step: Coroutine[Any, Any, None]) -> None:
        self._stop_waiting(task_id)
        self._waits[task_id] = asyncio.create_task(step)

    def _stop_waiting(self, task_id: str) -> None:
        if waiting := self._waits.pop(task_id, None):
            waiting.cancel()

    async def _drain(self, task_id: str) -> None:
        await asyncio.gather(self.drain_barrier.wait(), asyncio.sleep(DRAIN_S))
        self._reach(task_id, TaskState.TASK_STATE_SHUTDOWN)

    async def _start_when_known(self, task_id: str) -> None:
        await self.start_barrier.wait()
        self._start(task_id)

    def _start(self, task_id: str) -> None:
        if self._reached(task_id) < TaskState.TASK_STATE_STARTING:
            self._reach(task_id, TaskState.TASK_STATE_STARTING)
            asyncio.get_running_loop().call_later(self._start_s, self._run, task_id)

    def _run(self, task_id: str) -> None:
        if self._reached(task_id) == TaskState.TASK_STATE_STARTING:
            self._reach(task_id, TaskState.TASK_STATE_RUNNING)
            if (lives_s := random.uniform(*LIVES_S)) < self._calm_at - time.monotonic():
                asyncio.get_running_loop().call_later(lives_s, self._fail, task_id)

    def _fail(self, task_id: str) -> None:
        if self._reached(task_id) == TaskState.TASK_STATE_RUNNING:
            self._reach(task_id, TaskState.TASK_STATE_FAILED)

    def _reached(self, task_id: str) -> int:
        return self._reported.get(task_id, TaskState.TASK_STATE_ASSIGNED)

    def _reach(self, task_id: str, state: int) -> None:
        if self._reached(task_id) >= state:
            return
        self._reported[task_id] = state
        self._report(task_id)

    def _report(self, task_id: str) -> None:
        state = self._reported[task_id]
        status = TaskStatus(state=state, message="pretended")  # type: ignore[arg-type]  # a TaskState
        status.timestamp.FromNanoseconds(time.time_ns())
        self.reports.add(task_id, status)
        self.has_updates.set()

    def _forget(self, task_id: str) -> None:
        del self._reported[task_id]
        self._stop_waiting(task_id)
        self.reports.forget(task_id)
        self.acknowledged.running.discard(task_id)


def _without_shared_items(message: SessionMessage) -> SessionMessage:
    """Cut the message after the node's own items, which the leader sends first. Return a copy of that size."""
    own = list(takewhile(lambda item: item.WhichOneof("item") not in SHARED_KINDS, message.set))
    del message.set[len(own) :]
    return SessionMessage.FromString(message.SerializeToString())


async def _answer(rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
    """Answer a call of the leader; a probe makes no connection."""
    if rpc != "ProbeRoutes":
        raise CallError(grpc.StatusCode.UNIMPLEMENTED, "A simulated worker has no engine.")
    targets = ProbeRoutesRequest.FromString(await anext(requests)).targets
    yield ProbeRoutesResponse(outcomes=[ProbeRoutesResponse.OUTCOME_REACHED] * len(targets)).SerializeToString()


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
            on_dial=Tunnels(lambda address: open_tunnel_channel(address, own), _answer).dial,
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
