"""Refused calls on their way into the audit log, at a rate that keeps a flood of them from filling it.

Theory of operation
    A refusal changes nothing, so its record has no change set to travel in.  Each manager collects its own, and sends
    them to the leader.

    The first BURST are recorded one by one.  After that, one record every REFILL_S says how many calls a caller was
    refused, since when, which methods, and for the first of them why.  So a caller cannot push out other people's
    records, however many calls it makes, and 24 hours of flood on a manager leave about 300 lines.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace

import grpc
import structlog

from swarm_manager.audit import records
from swarm_manager.audit.records import Summary
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.observers import HandledCall
from swarm_manager.rpc.peer_address import source_of
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

_log = structlog.get_logger("audit")

BURST, REFILL_S = 50, 300.0
_MAX_CALLERS = 64  # that are counted one by one
_OTHERS = Caller("", "others")
RETRY_S = 1.0

RECORD_CALLS = "/swarm.v1.Audit/RecordCalls"

_FAILURES = frozenset({
    grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.ALREADY_EXISTS,
    grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.ABORTED,
})  # fmt: skip

_RETRIED = frozenset({grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED})

#: Has the leader add the records; raises StatusError.
Send = Callable[[list[bytes]], Awaitable[object]]


def changes_of(rules: Mapping[str, Rule]) -> frozenset[str]:
    """The names of the RPCs that change something for a user."""
    return frozenset(path.rpartition("/")[2] for path, rule in rules.items() if rule.has_request_id)


class Refusals:
    """An `rpc.observers.Observer` that keeps what this manager denied to anyone, and changes that it refused."""

    def __init__(self, store: Store, changes: Collection[str], clock: Callable[[], float] = time.monotonic) -> None:
        """`changes` are the names of the RPCs that change something."""
        self._store = store
        self._changes = changes
        self._clock = clock
        self._allowed, self._refilled_at = BURST, clock()
        self._records: list[bytes] = []
        self._counted: dict[tuple[str, str], tuple[HandledCall, Summary]] = {}  # by caller, oldest first
        self._wake = asyncio.Event()

    def record(self, call: HandledCall) -> None:
        """Keep the call, if it was refused here."""
        if not call.refusal or not _outcome(call, self._changes):
            return
        if not self._counted and self._may_add():
            self._add(call)
        else:
            self._count(call)
        self._wake.set()

    def take(self) -> list[bytes]:
        """The records that may be sent now."""
        while self._counted and self._may_add():
            self._add(*self._counted.pop(next(iter(self._counted))))
        taken, self._records = self._records, []
        return taken

    async def run(self, send: Send) -> None:
        """Send records until cancelled."""
        while True:
            with contextlib.suppress(TimeoutError):  # what is counted becomes due without another refusal
                await asyncio.wait_for(self._wake.wait(), REFILL_S)
            self._wake.clear()
            if taken := self.take():
                await _deliver(taken, send)

    def _may_add(self) -> bool:
        now = self._clock()
        refills = int((now - self._refilled_at) / REFILL_S)
        self._allowed = min(self._allowed + refills, BURST)
        self._refilled_at = now if self._allowed == BURST else self._refilled_at + refills * REFILL_S
        if not self._allowed:
            return False
        self._allowed -= 1
        return True

    def _add(self, call: HandledCall, summary: Summary | None = None) -> None:
        outcome = _outcome(call, self._changes)
        node_id = self._store.raft.node_id
        self._records.append(
            records.of_call(
                call.caller, call.method, outcome, self._store.snapshot, node_id, reason=call.refusal, summary=summary
            )
        )

    def _count(self, call: HandledCall) -> None:
        key = (call.caller.id, source_of(call.caller.address))
        if key not in self._counted and len(self._counted) >= _MAX_CALLERS:
            key, call = ("", "others"), replace(call, caller=_OTHERS)
        if key not in self._counted:  # without the error, whose traceback may hold the request
            call = replace(call, caller=replace(call.caller, refused=None, proof=b""))
            self._counted[key] = (call, Summary(since_s=int(time.time())))
        _, summary = self._counted[key]
        summary.add(call.method)


async def _deliver(taken: list[bytes], send: Send) -> None:
    """Send until the leader has taken or refused them."""
    while True:
        try:
            await send(taken)
        except StatusError as error:
            if error.code in _RETRIED:
                await asyncio.sleep(RETRY_S)
                continue
            _log.warning("refused calls are missing in the audit log", why=str(error), records=len(taken))
        return


def _outcome(call: HandledCall, changes: Collection[str]) -> str:
    """What the log says of the call; empty for one that is not recorded."""
    if call.code is grpc.StatusCode.PERMISSION_DENIED:
        return records.DENIED
    is_change = (call.is_change or call.method in changes) and not call.is_dry_run
    return records.FAILED if call.code in _FAILURES and is_change else ""
