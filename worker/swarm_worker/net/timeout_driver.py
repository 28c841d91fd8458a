"""Keeps an engine that hangs from holding up names and load balancing, which do not need it.

The engine is called on another thread.  With nothing else to do, the caller waits as long as that takes.  While changes
are waiting, it goes on as if the engine were down, and learns when the call has ended.
"""

import time
from collections.abc import Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from swarm_worker.net.engine_networks import EngineNetwork, NetworkDriver
from swarm_worker.net.errors import DriverError

T = TypeVar("T")
_POLL_INTERVAL_S = 0.05
_LOOKUP_TIMEOUT_S = 0.05  # a healthy engine needs seconds to describe a container that is starting or stopping


@dataclass
class Call(Generic[T]):
    """Work that waits for the engine on another thread."""

    future: Future[T]
    began_at_s: float = field(default_factory=time.monotonic)
    is_abandoned: bool = False

    @property
    def age_s(self) -> float:
        return time.monotonic() - self.began_at_s


class TimeoutDriver:
    """Makes one call of a `NetworkDriver` at a time, and lookups meanwhile. Only set_timeouts() is thread-safe."""

    def __init__(self, driver: NetworkDriver, invalidate: Callable[[], object], timeout_s: float = 2.0) -> None:
        """`invalidate` is called, on any thread, when a call has ended that its caller took for failed."""
        self._driver = driver
        self._invalidate = invalidate
        self._timeout_s = timeout_s
        self._threads = ThreadPoolExecutor(2, "engine-networks")  # for the call and for a lookup
        self._retry: Callable[[], object] | None = None
        self._last_call: Call[Any] | None = None

    def set_timeouts(self, retry: Callable[[], object] | None) -> None:
        """From now on do not wait for calls and lookups beyond their timeouts; with None, wait for them again.

        `retry` is called, on any thread, when one that was not waited for has ended.
        """
        self._retry = retry

    def ensure(self, network: EngineNetwork) -> None:
        """See `Networks.ensure`."""
        self._call(self._driver.ensure, network)

    def remove(self, network_id: str) -> None:
        """See `Networks.remove`."""
        self._call(self._driver.remove, network_id)

    def disconnect_all(self, network_id: str) -> None:
        """See `Networks.disconnect_all`."""
        self._call(self._driver.disconnect_all, network_id)

    def network_ids(self) -> Collection[str]:
        """See `Networks.network_ids`."""
        return self._call(self._driver.network_ids)

    def look_up(self, work: Callable[[NetworkDriver], T]) -> Call[T]:
        """Start work that only reads from the engine."""
        return Call(self._threads.submit(work, self._driver))

    def is_answered(self, lookup: Call[Any]) -> bool:
        """Wait for a lookup; with timeouts only for a moment, and `retry` is called at its end. It has not failed."""
        return self._ends_in_time(lookup, _LOOKUP_TIMEOUT_S)

    def wait(self, call: Call[Any]) -> None:
        """Wait for the end of a call or a lookup. With timeouts, raises DriverError after the timeout."""
        if not self._ends_in_time(call, self._timeout_s, self._invalidate):
            raise DriverError("Docker's engine is slow to answer: restart it if that lasts.")

    def _call(self, method: Callable[..., T], *args: object) -> T:
        if self._last_call:
            self.wait(self._last_call)
        call = Call(self._threads.submit(method, *args))
        self._last_call = call
        self.wait(call)
        return call.future.result()

    def _ends_in_time(self, call: Call[Any], timeout_s: float, if_late: Callable[[], object] = lambda: None) -> bool:
        """Wait for a call; with timeouts only until it is `timeout_s` old. Its end then calls `if_late` and `retry`."""
        while not call.future.done():
            if (retry := self._retry) and call.age_s >= timeout_s:
                break
            wait([call.future], _POLL_INTERVAL_S)
        else:
            return True
        if not call.is_abandoned:
            call.is_abandoned = True
            call.future.add_done_callback(lambda _: (if_late(), retry()))
        return False
