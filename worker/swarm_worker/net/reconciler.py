"""Keeps the node's networking equal to the assignments: applies one set at a time, always the latest."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol

import structlog
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.runtime.latencies import Latencies

from swarm_worker.core.assignments import AssignmentSet, Position
from swarm_worker.core.events import NetworksApplied
from swarm_worker.core.rehearsal import CLOSED_BRIDGE, CLOSED_OVERLAYS
from swarm_worker.net.errors import Problem
from swarm_worker.net.firewall.watch import FirewallWatch
from swarm_worker.net.kernel.port_watch import PortChange, PortWatch

POLL_INTERVAL_S = 5.0  # without a change: retries what failed, reads back what the kernel has
REPAIR_DELAY_S = 0.5  # after another program's change of the firewall, which may be followed by more
NEW_PORT_DELAY_S = 0.5  # the engine makes a port before it can say whose it is
FIREWALL_POLL_INTERVAL_S = 0.5  # where the kernel announces no changes, and while ours are among them
STOP_TIMEOUT_S = 5.0  # a task that has to stop waits no longer than this to be taken out of load balancing

#: Gets a leader's complete assignments when the networking has applied them.
OnProgrammed = Callable[[Iterable[Assignment], Position], None]

log = structlog.get_logger(__name__)


class Network(Protocol):
    """The node's networking as the worker uses it; implemented by `net.network.NodeNetwork`. `apply` blocks."""

    @property
    def firewall_watch(self) -> FirewallWatch | None:
        """Notices when another program changes the firewall; None when there is nothing to notice."""

    @property
    def port_watch(self) -> PortWatch | None:
        """Notices when a container comes or goes; None when there is nothing to notice."""

    def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> Sequence[Problem]:
        """Make the node's networking equal to the complete current set; `confirmed`: a leader has sent it."""

    def invalidate(self) -> None:
        """Read everything back at the next apply()."""

    def set_timeouts(self, retry: Callable[[], object] | None) -> None:
        """Have apply() go on without an engine that hangs, and call `retry` afterwards, on any thread; None ends it."""

    def ready(self, network_id: str) -> bool:
        """Whether containers may be attached to it."""

    @property
    def condition(self) -> NodeDescription:
        """What the managers must learn at once, such as faults and networks not yet removed. Does not block."""

    def container_dns(self, task: Task) -> Sequence[str]:
        """The name servers of the task's container."""

    def describe(self) -> NodeDescription:
        """What the managers must know of this node's networking."""

    def mac_of(self, address: str) -> str:
        """The MAC address of the container that has this overlay address."""

    def leave(self) -> Sequence[Problem]:
        """Remove what a node has without any assignment."""

    def close(self) -> None:
        """Release resources. The networking stays in place."""


@dataclass(frozen=True, slots=True)
class _State:
    generation: int
    ready: frozenset[str]
    problems: tuple[tuple[str, str], ...]
    condition: NodeDescription
    is_late: bool = False


class NetworkReconciler:
    """Applies the assignments after each `trigger`, and notifies a listener of what is ready."""

    def __init__(
        self,
        network: Network,
        assignments: AssignmentSet,
        notify: Callable[[NetworksApplied], None],
        on_programmed: OnProgrammed = lambda *_: None,
    ) -> None:
        self._on_programmed = on_programmed
        self._network = network
        self._assignments = assignments
        self._notify = notify
        self._wake = asyncio.Event()
        self._turn = asyncio.Lock()  # to change the networking
        self._has_left = False
        self._repairs = False
        self._port_timer: asyncio.TimerHandle | None = None
        self._notified: _State | None = None
        self._changed_at_s: float | None = None  # the first change that is not applied yet
        self.latencies = Latencies()  # from a change of the assignments until it was applied

    def trigger(self) -> None:
        """Apply the assignments soon, because they changed."""
        if self._changed_at_s is None:
            self._changed_at_s = time.monotonic()
        self._enable_timeouts()
        self._wake.set()

    def invalidate(self) -> None:
        """Check everything soon: the engine came back, or another program may have changed the networking."""
        self._network.invalidate()
        self._wake.set()

    async def run(self) -> None:
        """Work until cancelled, or until the machine has left the cluster."""
        while True:
            await self._wait()
            async with self._turn:
                if self._has_left:
                    return
                self._wake.clear()
                is_repair, self._repairs = self._repairs, False
                watch = self._network.firewall_watch
                if self._changed_at_s is None and not is_repair:
                    await self._check(watch)
                else:
                    await self._apply()
                # Our own changes were announced, too. After a repair, any change may be more of the other program's.
                if watch and (watch.read() if is_repair else watch.read_flushes()):
                    self._repair_soon()

    async def _check(self, watch: FirewallWatch | None) -> None:
        """Apply what has not changed. That waits for a slow engine, until a change or a flush of the firewall comes."""
        timer: asyncio.TimerHandle

        def poll() -> None:
            nonlocal timer
            if watch and watch.read_flushes():
                self._repair_soon()
            else:
                timer = loop.call_later(FIREWALL_POLL_INTERVAL_S, poll)

        loop = asyncio.get_running_loop()
        timer = loop.call_later(FIREWALL_POLL_INTERVAL_S, poll)
        self._network.set_timeouts(None)
        try:
            await self._apply()
        finally:
            timer.cancel()

    async def _wait(self) -> None:
        """Wait for a trigger, or until it is time to look without one."""
        loop, watch, ports = asyncio.get_running_loop(), self._network.firewall_watch, self._network.port_watch
        if watch:
            loop.add_reader(watch.fileno(), self._on_firewall, watch)
        if ports:
            loop.add_reader(ports.fileno(), self._on_ports, ports)
        try:
            async with asyncio.timeout(POLL_INTERVAL_S):
                while watch and watch.must_be_polled and not await self._is_woken_within(FIREWALL_POLL_INTERVAL_S):
                    self._on_firewall(watch)
                await self._wake.wait()
        except TimeoutError:
            log.debug("networks checked without a change")
        finally:
            if watch:
                loop.remove_reader(watch.fileno())
            if ports:
                loop.remove_reader(ports.fileno())

    async def _is_woken_within(self, timeout_s: float) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._wake.wait()
        return self._wake.is_set()

    def _on_firewall(self, watch: FirewallWatch) -> None:
        if watch.read() and not self._has_left:
            log.warning("another program changed the firewall; the rules of the networks are restored")
            self._repair_soon()

    def _on_ports(self, watch: PortWatch) -> None:
        change = watch.read()
        if change is PortChange.REMOVED:
            self._wake.set()
        elif change is PortChange.ADDED:
            if self._port_timer is not None:  # the last step of a start counts
                self._port_timer.cancel()
            self._port_timer = asyncio.get_running_loop().call_later(NEW_PORT_DELAY_S, self._wake.set)

    def _repair_soon(self) -> None:
        self._repairs = True
        self._enable_timeouts()
        self._network.invalidate()
        asyncio.get_running_loop().call_later(REPAIR_DELAY_S, self._wake.set)

    def _enable_timeouts(self) -> None:
        loop = asyncio.get_running_loop()
        if not self._has_left:
            self._network.set_timeouts(lambda: loop.is_closed() or loop.call_soon_threadsafe(self._wake.set))

    async def leave(self) -> None:
        """Remove the networking of a machine that is no longer a node. Its assignments are empty already."""
        async with self._turn:
            self._has_left = True
            self._network.set_timeouts(None)
            self._network.invalidate()
            await self._apply()
            _log(await asyncio.to_thread(self._network.leave))

    async def _apply(self) -> None:
        """Apply the current set, and notify the listener if the outcome differs from the last one."""
        generation, items = self._assignments.generation, self._assignments.grouped()
        received, confirmed = self._assignments.received, self._assignments.confirmed
        changed_at_s, self._changed_at_s = self._changed_at_s, None
        work = asyncio.ensure_future(asyncio.to_thread(self._network.apply, items, confirmed=confirmed))
        _done, pending = await asyncio.wait([work], timeout=STOP_TIMEOUT_S)
        if pending:
            log.warning("networking is slow; tasks are stopped without waiting for it", generation=generation)
            self._release_stops(generation)
        try:
            problems = await work
        except Exception:
            self._release_stops(generation)  # the task that makes it fail must be able to go
            raise
        self._assignments.programmed = received
        if confirmed:
            self._on_programmed(items, received)
        if changed_at_s is not None:
            self.latencies.add(time.monotonic() - changed_at_s)
        networks = (item.network.network_id for item in items.others if item.WhichOneof("item") == "network")
        closed = (CLOSED_OVERLAYS, CLOSED_BRIDGE) if any(item.rehearsal for item in items.others) else ()
        ready = frozenset(filter(self._network.ready, (*networks, *closed)))
        reasons = tuple((problem.network_id, problem.message) for problem in problems)
        if self._notified is None or reasons != self._notified.problems:  # what lasts is logged once
            _log(problems)
        self._notify_if_changed(_State(generation, ready, reasons, self._network.condition))

    def _release_stops(self, generation: int) -> None:
        """Let tasks stop although the networking has not applied their assignments."""
        ready = self._notified.ready if self._notified else frozenset()
        self._notify_if_changed(_State(generation, ready, (), self._network.condition, is_late=True))

    def _notify_if_changed(self, state: _State) -> None:
        if state != self._notified:
            self._notified = state
            problems: dict[str, str] = {}
            for network_id, message in state.problems:
                problems[network_id] = " ".join(filter(None, (problems.get(network_id), message)))
            self._notify(NetworksApplied(state.generation, state.ready, problems, state.is_late))


def _log(problems: Sequence[Problem]) -> None:
    for problem in problems:
        log.warning("network problem", network_id=problem.network_id, problem=problem.message)
