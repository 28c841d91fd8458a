"""Heartbeats of one session: they tell the leader that the node is alive, and the answers that the leader is.

A heartbeat that stays unanswered means that the leader is gone, or that it is busy.  If a thousand nodes left a leader
whenever it is late by a second, it would have a thousand sessions to open, be late by more, and never catch up.  So a
node asks another manager before it leaves: the others know from Raft whether the leader is alive.  Unless they name
another leader the session is kept.  A broken connection ends it sooner, through the channel's keepalive: the kernel of
a slow leader still acknowledges what it is sent.

A heartbeat also says which message the node has applied.  Tasks wait for that before they start, so it goes out early,
unless the leader has said that none does.
"""

import asyncio
import contextlib
import random
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

import grpc
from swarm_api.defaults import HEARTBEAT_PERIOD_S
from swarm_api.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from swarm_api.dispatcher_pb2_grpc import DispatcherStub
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.runtime.cancellation import reraise_if_cancelled

from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.errors import SessionError
from swarm_worker.manager_link.channels import (
    ChannelPool,
    closed_calls_as_session_errors,
    pause_for_busy_leader,
    session_error,
)
from swarm_worker.manager_link.contact import LeaderContact, since_boot_s
from swarm_worker.manager_link.leader_discovery import LeaderDiscovery, NotLeaderError

if TYPE_CHECKING:
    from swarm_api.dispatcher_pb2_grpc import DispatcherAsyncStub

    Call = grpc.aio.StreamStreamCall[HeartbeatRequest, HeartbeatResponse]

TIMEOUT_PERIODS = 1.4  # heartbeat periods without an answer before another manager is asked
MIN_TIMEOUT_S = 1.0
MAX_TIMEOUTS = 20  # in a row, while the other managers name the same leader
_MAX_CONFIRMED_PERIOD_S = 1.5  # a cluster's long period must not stop tasks that need a leader
_OVERDUE_S = 1.5  # after a heartbeat was due
QUERY_TIMEOUT_S = 0.5  # for another manager to say who leads


class _LostWriteError(Exception):
    """A call ended during a write. gRPC then hides why, so only a new call tells whether the session lives."""


class Heartbeats:
    """The heartbeats of one session, with the manager at `address`; `managers` returns all known addresses."""

    def __init__(
        self,
        pool: ChannelPool,
        address: str,
        session_id: str,
        managers: Callable[[], tuple[str, ...]],
        assignments: AssignmentSet,
        has_applied: asyncio.Event,
        contact: LeaderContact,
        load: Callable[[], NodeLoad | None] = lambda: None,
    ) -> None:
        self._pool = pool
        self._address = address
        self._session_id = session_id
        self._managers = managers
        self._assignments = assignments
        self._has_applied = has_applied
        self._contact = contact
        self._sent_sequence = 0
        self._sent_busy_tasks: frozenset[str] = frozenset()
        self._load = load
        self._sent_load: NodeLoad | None = None
        self.overdue_at = time.monotonic() + _OVERDUE_S  # from then on, the leader may have given this node up

    async def run(self, stub: "DispatcherAsyncStub", period_s: float) -> None:
        """Send heartbeats until the session ends (SessionError): refused, unanswered, or another manager leads."""
        period_s = period_s or HEARTBEAT_PERIOD_S
        self._open_call(stub)
        sent_at = time.monotonic()
        try:
            while True:
                self.overdue_at = sent_at + period_s + _OVERDUE_S
                await self._wait(period_s)
                sent_at = time.monotonic()
                answer = await self._exchange(stub, max(TIMEOUT_PERIODS * period_s, MIN_TIMEOUT_S))
                period_s = answer.period.ToTimedelta().total_seconds() or period_s
        finally:
            self._call.cancel()

    def _open_call(self, stub: "DispatcherAsyncStub") -> None:
        with closed_calls_as_session_errors(self._address):
            self._call: Call = stub.Heartbeat()  # type: ignore[call-arg]  # requests are written one by one

    async def _wait(self, period_s: float) -> None:
        """Return after `period_s`, or when the node has applied something that the leader waits for."""
        if period_s > _MAX_CONFIRMED_PERIOD_S and self._contact.is_needed():
            period_s = _MAX_CONFIRMED_PERIOD_S
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(period_s):
                while not self._has_news():
                    self._has_applied.clear()
                    await self._has_applied.wait()

    def _has_news(self) -> bool:
        applied = self._assignments.applied_in(self._session_id)
        is_further = min(applied, self._assignments.awaited.sequence) > self._sent_sequence
        return is_further or self._assignments.busy_tasks != self._sent_busy_tasks

    async def _exchange(self, stub: "DispatcherAsyncStub", timeout_s: float) -> HeartbeatResponse:
        """Send one heartbeat and wait for its answer; after each timeout, check that the manager still leads."""
        heartbeat = asyncio.create_task(self._send_until_taken(stub), name="heartbeat")
        try:
            for _ in range(MAX_TIMEOUTS):
                await asyncio.wait({heartbeat}, timeout=timeout_s)
                if heartbeat.done():
                    return heartbeat.result()
                await self._check_leader()
            raise self._unanswered()
        except SessionError:
            await self._pool.drop(self._address)
            raise
        finally:
            heartbeat.cancel()

    async def _send_until_taken(self, stub: "DispatcherAsyncStub") -> HeartbeatResponse:
        """Send one heartbeat, on a new call if a busy leader has turned the last one away."""
        while True:
            try:
                return await self._send(self._call)
            except _LostWriteError:
                self._call.cancel()
            except SessionError:
                if not self._call.cancelled():
                    raise
            await pause_for_busy_leader()
            self._open_call(stub)

    async def _send(self, call: "Call") -> HeartbeatResponse:
        try:
            with closed_calls_as_session_errors(self._address):
                heartbeat = HeartbeatRequest(session_id=self._session_id, load=self._new_load())
                heartbeat.applied_sequence = self._sent_sequence = self._assignments.applied_in(self._session_id)
                self._sent_busy_tasks = self._assignments.busy_tasks
                heartbeat.busy_tasks.extend(self._sent_busy_tasks)
                heartbeat.sent_at.FromNanoseconds(time.time_ns())
                heartbeat.confirm = self._contact.is_needed()
                sent_at_s = since_boot_s()
                await _write(call, heartbeat)
                answer = await call.read()
        except grpc.aio.AioRpcError as error:
            raise session_error(error, self._address) from error
        finally:
            reraise_if_cancelled()  # gRPC swallows it until a call's first answer, and no one would retrieve an error
        if not isinstance(answer, HeartbeatResponse):
            raise SessionError(f"the manager at {self._address} accepts no more heartbeats")
        if answer.confirmed:
            self._contact.confirm(sent_at_s)
        return answer

    def _new_load(self) -> NodeLoad | None:
        """Return each reading once, so that the leader can tell how old it is."""
        sent, self._sent_load = self._sent_load, self._load()
        return None if self._sent_load is sent else self._sent_load

    async def _check_leader(self) -> None:
        """Raise NotLeaderError when another manager answers and does not name this one as the leader."""
        others = [address for address in self._managers() if address != self._address]
        random.shuffle(others)  # so that a thousand nodes do not all ask the same manager
        try:
            leader = await LeaderDiscovery(self._leader_known_to, _discard).run(others)
        except SessionError:
            return  # there is no other manager, or none answers
        if leader != self._address:
            raise NotLeaderError(f"{self._unanswered()}, and {leader or 'no manager'} leads now", leader)

    async def _leader_known_to(self, address: str) -> str:
        """The leader's address according to another manager; empty if it knows of none. Raises SessionError."""
        call = DispatcherStub(self._pool.to(address)).Heartbeat()  # type: ignore[call-arg]  # as above
        try:
            with closed_calls_as_session_errors(address):
                async with asyncio.timeout(QUERY_TIMEOUT_S):
                    await call.write(HeartbeatRequest())
                    await call.read()
        except TimeoutError:
            raise SessionError(f"the manager at {address} does not answer") from None
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND:
                return address  # only the leader looks the session up, and this one does not exist
            if isinstance(refused := session_error(error, address), NotLeaderError):
                return refused.leader
            raise refused from error
        finally:
            call.cancel()
        raise SessionError(f"the manager at {address} does not say who leads")

    def _unanswered(self) -> SessionError:
        return SessionError(f"the manager at {self._address} does not answer heartbeats")


async def beat_until_refused(stub: "DispatcherAsyncStub", boot_id: int, on_answer: Callable[[], None]) -> None:
    """Send heartbeats for a session whose first message, which has the session's id, has not arrived yet."""
    call = stub.Heartbeat()  # type: ignore[call-arg]  # as above
    try:
        with contextlib.suppress(grpc.aio.AioRpcError):
            await call.write(HeartbeatRequest(boot_id=boot_id))
            while isinstance(await call.read(), HeartbeatResponse):
                on_answer()
                await asyncio.sleep(HEARTBEAT_PERIOD_S)
                await call.write(HeartbeatRequest(boot_id=boot_id))
    finally:
        call.cancel()


async def _write(call: "Call", heartbeat: HeartbeatRequest) -> None:
    try:
        await call.write(heartbeat)
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.INTERNAL:
            raise _LostWriteError from error
        raise


async def _discard(_leader: str) -> None:
    """A late answer holds no resources."""
