"""Keeps an engine that hangs from holding up names and load balancing, which do not need it.

The engine is called on another thread.  With nothing else to do, the caller waits as long as that takes.  While changes
are waiting, it goes on as if the engine were down, and learns when the call has ended.
"""

import time
from collections.abc import Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any, TypeVar

from swarm_worker.net.engine_networks import Attachment, EngineNetwork, NetworkDriver
from swarm_worker.net.errors import DriverError

T = TypeVar("T")
_POLL_INTERVAL_S = 0.05


class ImpatientDriver:
    """A `NetworkDriver` that makes one call of another at a time. For one thread at a time, but for hurry()."""

    def __init__(self, driver: NetworkDriver, timeout_s: float = 2.0) -> None:
        self._driver = driver
        self._timeout_s = timeout_s
        self._thread = ThreadPoolExecutor(1, "engine-networks")
        self._retry: Callable[[], object] | None = None
        self._abandoned: Future[Any] | None = None
        self._called_at_s = 0.0

    def hurry(self, retry: Callable[[], object] | None) -> None:
        """From now on raise DriverError while a call is older than the timeout; with None, wait for it again.

        `retry` is called, on any thread, when such a call has ended.
        """
        self._retry = retry

    def ensure(self, network: EngineNetwork) -> None:
        """See `NetworkDriver.ensure`."""
        self._call(self._driver.ensure, network)

    def remove(self, network_id: str) -> None:
        """See `NetworkDriver.remove`."""
        self._call(self._driver.remove, network_id)

    def disconnect_all(self, network_id: str) -> None:
        """See `NetworkDriver.disconnect_all`."""
        self._call(self._driver.disconnect_all, network_id)

    def network_ids(self) -> Collection[str]:
        """See `NetworkDriver.network_ids`."""
        return self._call(self._driver.network_ids)

    def attachments(self, known: Collection[str]) -> Collection[Attachment]:
        """See `NetworkDriver.attachments`."""
        return self._call(self._driver.attachments, frozenset(known))

    def _call(self, method: Callable[..., T], *args: object) -> T:
        if self._abandoned is not None:
            self._wait(self._abandoned)
        self._abandoned, self._called_at_s = None, time.monotonic()
        call = self._thread.submit(method, *args)
        self._wait(call)
        return call.result()

    def _wait(self, call: Future[Any]) -> None:
        while not call.done():
            if (retry := self._retry) and time.monotonic() - self._called_at_s > self._timeout_s:
                self._abandon(call, retry)
                raise DriverError("Docker's engine is slow to answer: restart it if that lasts.")
            wait([call], _POLL_INTERVAL_S)

    def _abandon(self, call: Future[Any], retry: Callable[[], object]) -> None:
        if call is not self._abandoned:
            self._abandoned = call
            call.add_done_callback(lambda _: retry())
