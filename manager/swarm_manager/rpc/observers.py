"""What a manager keeps of the calls it has handled: counts and latencies for /metrics, and a debug log."""

import logging
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import grpc
import structlog
from swarm_api.runtime.latencies import Latencies

from swarm_manager.rpc.auth import Caller

_log = structlog.get_logger("api")
_level = logging.getLogger("api")


@dataclass(frozen=True, slots=True)
class HandledCall:
    """One call that is over."""

    caller: Caller
    method: str  # without its service: CreateConfig
    streams: bool  # it took as long as its caller wanted
    code: grpc.StatusCode
    duration_s: float
    refusal: str = ""  # why this manager refused it; empty when it did not, or the leader did
    is_change: bool = False  # of an adapter's own request; for an RPC, its rule says that
    is_dry_run: bool = False


class Observer(Protocol):
    """Records every call once, whatever its outcome."""

    def record(self, call: HandledCall) -> None:
        """The call is over.  Runs on the event loop, so it must not block."""


class Observers:
    """Has several observers record each call."""

    def __init__(self, observers: Sequence[Observer]) -> None:
        self._observers = observers

    def record(self, call: HandledCall) -> None:
        """Let each record the call."""
        for observer in self._observers:
            observer.record(call)


class RequestStats:
    """An `Observer` that counts the calls and measures how long they take."""

    def __init__(self) -> None:
        self.requests: Counter[tuple[str, str, str]] = Counter()  # by method, the caller's role and the status code
        self.latencies: dict[str, Latencies] = {}  # by method

    def record(self, call: HandledCall) -> None:
        """Count the call."""
        role, code = call.caller.role or "none", call.code.name
        self.requests[call.method, role, code] += 1
        if not call.streams:
            self.latencies.setdefault(call.method, Latencies()).add(call.duration_s)
        if _level.isEnabledFor(logging.DEBUG):  # structlog would render the line before it asks
            ms = round(call.duration_s * 1000, 1)
            _log.debug("request", method=call.method, caller=call.caller.id, role=role, code=code, ms=ms)
