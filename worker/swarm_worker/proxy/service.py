"""Supervises the node's proxy.

The proxy follows the node's networking, so a task is reachable before it gets requests.  Networking never waits for the
proxy.  Stops of tasks do: the heartbeats confirm a message only when the proxy has it, too, and name the tasks that
still have requests (docs/internals/design.md#starts-and-stops).

Certificates are not saved on disk.  So a restarted worker keeps HAProxy running as it is, until a leader answers.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

import structlog
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_paths import NodePaths

from swarm_worker.core.assignments import AssignmentSet, Position
from swarm_worker.core.grouped_assignments import GroupedAssignments, grouped
from swarm_worker.core.proxy.plan import Server
from swarm_worker.libc import open_process

if TYPE_CHECKING:
    from swarm_worker.proxy.driver import Driver, Status

_CHECK_INTERVAL_S = 2.0
_DRAIN_INTERVAL_S = 0.2  # while a task that has to stop has requests
_MIN_RETRY_DELAY_S, _MAX_RETRY_DELAY_S = 0.1, 10.0
_BEFORE_RELOAD_TIMEOUT_S = 5.0
_NOTHING = GroupedAssignments()

log = structlog.get_logger(__name__)


class Proxy:
    """The proxy of one node. It belongs to the event loop that calls `run`."""

    def __init__(
        self,
        paths: NodePaths,
        assignments: AssignmentSet,
        notify: Callable[[str], None],
        *,
        before_reload: Callable[[], Coroutine[Any, Any, None]] | None = None,
        bind_address: str = "",
    ) -> None:
        """`notify` gets the problem, or an empty text, whenever the progress in `assignments` may have changed."""
        self.is_healthy = False  # HAProxy answers, and has both ports
        self.problem = ""
        self._paths = paths
        self._assignments = assignments
        self._notify = notify
        self._before_reload = before_reload
        self._bind_address = bind_address
        self._driver: Driver | None = None
        self._wanted: GroupedAssignments | None = None  # None: no leader has answered yet
        self._position = Position()  # of `_wanted`
        self._wake = asyncio.Event()
        self._turn = asyncio.Lock()
        self._has_left = False
        if paths.proxy_dir.exists():
            assignments.proxied = Position()

    def follow(self, items: Iterable[Assignment], position: Position) -> None:
        """Take a leader's complete assignments, which the node's networking has just applied."""
        assigned = grouped(items)
        is_routing = not self._has_left and any(item.HasField("proxy") for item in assigned.others)
        self._wanted = assigned if is_routing else _NOTHING
        if is_routing and self._assignments.proxied is None:
            self._assignments.proxied = Position()
        if position != self._position:
            self._position = position
            self._wake.set()

    def servers(self) -> Mapping[str, Mapping[str, Server]]:
        """Return the targets that HAProxy has loaded, by route and name."""
        plan = self._driver.running if self._driver else None
        return plan.servers if plan else {}

    async def run(self) -> None:
        """Supervise until cancelled. HAProxy keeps running afterwards."""
        retry_delay_s = _MIN_RETRY_DELAY_S
        while True:
            self._wake.clear()
            if self._assignments.proxied is None:
                await self._wake.wait()
                continue
            status = await self._apply()
            delay_s = _DRAIN_INTERVAL_S if self._assignments.busy_tasks else _CHECK_INTERVAL_S
            if status.has_failed:
                delay_s, retry_delay_s = retry_delay_s, min(2 * retry_delay_s, _MAX_RETRY_DELAY_S)
            else:
                retry_delay_s = _MIN_RETRY_DELAY_S
            with self._woken_by_end_of(status.pid), contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay_s):
                    await self._wake.wait()

    async def leave(self) -> None:
        """End HAProxy for good, and remove its keys."""
        self._has_left, self._wanted = True, _NOTHING
        if self._assignments.proxied is not None:
            await self._apply()

    async def _apply(self) -> "Status":
        async with self._turn:
            wanted, position = self._wanted, self._position
            self._driver = self._driver or self._make_driver()
            status = await asyncio.to_thread(self._driver.apply, wanted)
        # Also after a failure: a broken proxy must not delay the tasks of all nodes.
        self._assignments.proxied = None if wanted is _NOTHING is self._wanted else position
        busy = wanted.endpoints_of(status.busy_tasks) if wanted else []
        self._assignments.busy_tasks = frozenset(endpoint.task_id for endpoint in busy if not endpoint.serving)
        problem = status.problem[:MAX_PROBLEM_LENGTH]
        if problem and problem != self.problem:
            log.warning("proxy problem", problem=problem)
        self.is_healthy, self.problem = status.is_healthy, problem
        self._notify(problem)
        return status

    def _make_driver(self) -> "Driver":
        from swarm_worker.proxy.driver import Driver  # most nodes have no routes

        loop = asyncio.get_running_loop()

        def before_reload() -> None:
            if self._before_reload:
                with contextlib.suppress(TimeoutError):
                    asyncio.run_coroutine_threadsafe(self._before_reload(), loop).result(_BEFORE_RELOAD_TIMEOUT_S)

        return Driver(self._paths, before_reload, self._bind_address)

    @contextlib.contextmanager
    def _woken_by_end_of(self, pid: int | None) -> Iterator[None]:
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as cleanup:
            try:
                if pid is not None:
                    handle = open_process(pid)
                    cleanup.callback(os.close, handle)
                    loop.add_reader(handle, self._wake.set)
                    cleanup.callback(loop.remove_reader, handle)
            except ProcessLookupError:
                self._wake.set()
            yield
