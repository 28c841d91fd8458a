"""Watches where the node's tasks listen, reports it, and acts as `core/listeners.py` says.

The kernel has no event for a new listener. So a task is looked at often after its start or a change, and then ever
more seldom. A look takes a thread and several tables, so most are left out while the kernel's counts of the task's
sockets and connections stay the same.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar

import structlog
from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.dispatcher_pb2 import NetworkAssignment
from swarm_api.objects_pb2 import ImagePort, Sockets
from swarm_api.runtime._restarts import contained
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_worker.core.borrowed_addresses import (
    Borrowing,
    addresses_of_names,
    borrowing_sysctls,
    borrowings,
    sets_own_routes,
)
from swarm_worker.core.early_checks import published_ports
from swarm_worker.core.events import Container, Health, PortsFound
from swarm_worker.core.listeners import Listener, image_port, redirections
from swarm_worker.core.port_history import PLAIN_RUNTIMES, PortHistory, reports_sockets, sockets_decide
from swarm_worker.core.record import TaskRecord
from swarm_worker.net.errors import CommandError
from swarm_worker.net.firewall.task_borrowings import allow_only, write_borrowings
from swarm_worker.net.firewall.task_redirections import write_redirections
from swarm_worker.node.socket_reader import Reading, SocketReader, namespace_has_clients, namespace_listeners
from swarm_worker.procfs import age_s, is_in_container, socket_counts
from swarm_worker.rpc.namespaces import in_network_of
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.runtime import UnavailableError

_MIN_PAUSE_S, _MAX_PAUSE_S = 0.1, 30.0
_PAUSE_PER_STEADY_S = 0.1
_PAUSE_PER_AWAITED_S = 0.015  # while an update may be waiting for a first port
_PAUSE_PER_QUIET_S = 0.5  # the counts do not show one socket that takes the place of another
_MAX_LOOKS_PER_S = 50
#: By then the end of a process has long been noticed.
_UNREADABLE_AFTER_S = 5.0

T = TypeVar("T")
log = structlog.get_logger(__name__)


async def listeners_of(container: Container) -> list[Listener] | None:
    """Return where a container listens, the lowest port first, or None if that cannot be read."""
    return await _read_in(container, namespace_listeners)


async def has_clients(container: Container) -> bool:
    """Say whether others are connected to a container's TCP ports. If that cannot be read, they may be."""
    return await _read_in(container, namespace_has_clients) is not False


async def _read_in(container: Container, read: Callable[[], T]) -> T | None:
    with suppress(OSError, UnavailableError):
        if container.runtime in PLAIN_RUNTIMES and is_in_container(container.pid, container.id):
            return await in_network_of(container.pid, read)
    return None


@dataclass(slots=True)
class SocketActivity:
    """Decides which of the looks at a task are worth their cost."""

    counts: tuple[bytes, ...] = ()
    changed_s: float = 0.0
    looked_s: float = 0.0

    def calls_for_look(self, counts: tuple[bytes, ...], now_s: float) -> bool:
        """Take the present counts, which are empty if they cannot be read. A yes counts as a look."""
        if not counts or counts != self.counts:
            self.counts = counts
            self.changed_s = now_s
        pause_s = min((self.looked_s - self.changed_s) * _PAUSE_PER_QUIET_S, _MAX_PAUSE_S)
        is_due = now_s - self.looked_s >= pause_s
        if is_due:
            self.looked_s = now_s
        return is_due


@dataclass(slots=True)
class _Watched:
    """What the looks at a task have found."""

    reader: SocketReader
    history: PortHistory = field(default_factory=PortHistory)
    activity: SocketActivity = field(default_factory=SocketActivity)
    state: int = 0
    health: Health = Health.NONE
    sets_routes: bool = False  # the task may, or a sidecar in its network
    changed_s: float = 0.0  # its state or its listeners
    news_s: float = 0.0  # its state or its report, which cannot change without limit
    due_s: float = 0.0
    unreadable_since_s: float | None = None
    listeners: list[Listener] | None = None
    redirections: dict[Listener, str] = field(default_factory=dict)
    borrowings: set[Borrowing] = field(default_factory=set)
    allowed: set[str] | None = None  # the addresses that it lacks and may bind to; None: any
    looked_up: set[str] = field(default_factory=set)  # virtual IPs


class ListenerWatch:
    """The watch of one node."""

    def __init__(self, agent: Agent, given_addresses: Callable[[], dict[str, list[str]]] = dict) -> None:
        """Take the node's agent, and a function that asks its resolver (`net.dns.process.given_addresses`)."""
        self._agent = agent
        self._given_addresses = given_addresses
        self._watched: dict[tuple[str, int], _Watched] = {}  # by task and process: a change starts again

    async def run(self) -> None:
        """Watch until cancelled."""
        changed = self._agent.subscribe()
        while True:
            changed.clear()
            looks = await self._look_at_due_tasks()
            not_before_s = time.monotonic() + max(_MIN_PAUSE_S, looks / _MAX_LOOKS_PER_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(self._until_due_s()):
                    await changed.wait()
            if (left_s := not_before_s - time.monotonic()) > 0:
                await asyncio.sleep(left_s)

    def _until_due_s(self) -> float | None:
        return min((watched.due_s - time.monotonic() for watched in self._watched.values()), default=None)

    async def _look_at_due_tasks(self) -> int:
        """Return at how many tasks it has looked."""
        before, self._watched = self._watched, {}
        looks = 0
        given: dict[str, list[str]] = {}
        routed_by_sidecars = {one.task.shares_network_of for one in self._agent.records if sets_own_routes(one.task)}
        for record in self._agent.records:
            container = record.container
            if container is None or not _runs_on(record):
                continue
            key = record.task.id, container.pid
            if key not in before:
                before[key] = _Watched(SocketReader(container.id, may_borrow=bool(borrowing_sysctls(record.task))))
            watched = self._watched[key] = before[key]
            now_s = time.monotonic()
            sets_routes = sets_own_routes(record.task) or record.task.id in routed_by_sidecars
            if (watched.state, watched.health, watched.sets_routes) != (record.state, container.health, sets_routes):
                watched.sets_routes = sets_routes
                watched.state = record.state
                watched.health = container.health
                watched.changed_s = watched.news_s = watched.due_s = now_s
                watched.activity = SocketActivity()
            if watched.due_s > now_s:
                continue
            with contained("listeners", f"task {record.task.id}"):
                is_of_interest = reports_sockets(record.task) or self._ingress_address(record)
                if is_of_interest and watched.activity.calls_for_look(_counts_of(container, watched), now_s):
                    if not looks:
                        given = await asyncio.to_thread(self._given_addresses)
                    watched.looked_up.update(*(given.get(joined.address, ()) for joined in record.task.networks))
                    await self._look(record, container, watched)
                    looks += 1
            watched.due_s = now_s + pause_s(record.sockets, now_s - watched.news_s)
        return looks

    def _ingress_address(self, record: TaskRecord) -> str:
        for joined in record.task.networks:
            item = self._agent.assignments.items.get(f"network/{joined.network_id}")
            if item is not None and item.network.ingress:
                return joined.address
        return ""

    def _networks(self, record: TaskRecord) -> dict[str, NetworkAssignment]:
        items = (self._agent.assignments.items.get(f"network/{joined.network_id}") for joined in record.task.networks)
        return {item.network.network_id: item.network for item in items if item is not None}

    def _shares_network(self, record: TaskRecord) -> bool:
        task = record.task
        has_sidecar = any(other.task.shares_network_of == task.id for other in self._agent.records)
        is_on_host = any(attachment.target == "host" for attachment in task.spec.networks)
        return has_sidecar or is_on_host or bool(task.shares_network_of)

    async def _look(self, record: TaskRecord, container: Container, watched: _Watched) -> None:
        watched.reader.is_shared |= self._shares_network(record)
        reading = await _read_in(container, watched.reader.read)
        now_s = time.monotonic()
        if reading is None:
            watched.unreadable_since_s = watched.unreadable_since_s or now_s
            if now_s - watched.unreadable_since_s >= _UNREADABLE_AFTER_S and self._agent.engine_up:
                self._report(record, watched, record.image_port, decide=False)
            return
        watched.unreadable_since_s = None
        await self._lend(record, container, watched, reading)
        await self._limit_binds(record, container, watched)
        unreachable = reading.foreign_hosts - {borrowing.borrowed for borrowing in watched.borrowings}
        own = [listener for listener in reading.own_listeners if listener.host not in unreachable]
        if watched.listeners is None:  # after a restart of the daemon, these ports are not new
            with suppress(OSError):
                watched.history.note(own, (), now_s - age_s(container.pid))
        watched.history.note_queues(reading.queue_lengths, now_s)
        watched.history.note(own, reading.reached_ports, now_s)
        if reading.listeners != watched.listeners:
            watched.listeners = reading.listeners
            watched.changed_s = now_s
        port, ingress = record.image_port, self._ingress_address(record)
        if ingress and not _publishes_one_port(record):  # routes take that one, so a report would be a needless commit
            steady_s = now_s - watched.changed_s if record.state == TASK_STATE_RUNNING else 0.0
            port = image_port(port, container.exposed_ports, reading.listeners, steady_s)
        if ingress:  # before the report, which brings traffic
            await self._redirect(record, container, watched, reading.listeners)
        self._report(record, watched, port, decide=sockets_decide(container))

    def _report(self, record: TaskRecord, watched: _Watched, port: ImagePort, *, decide: bool) -> None:
        sockets = watched.history.sockets(decide=decide) if reports_sockets(record.task) else None
        if sockets is not None:
            sockets.looked_up.extend(sorted(watched.looked_up))
        if _runs_on(record) and (port, sockets) != (record.image_port, record.sockets):
            watched.news_s = time.monotonic()
            self._agent.post(PortsFound(record.task.id, port, sockets))

    async def _lend(self, record: TaskRecord, container: Container, watched: _Watched, reading: Reading) -> None:
        bound = {"tcp": reading.listeners, "udp": reading.udp_listeners}
        wanted = borrowings(record.task, self._networks(record), bound, reading.foreign_hosts)
        if wanted == watched.borrowings:
            return
        try:
            await in_network_of(container.pid, partial(write_borrowings, wanted))
        except (CommandError, OSError, UnavailableError) as error:
            log.warning("a task cannot listen on its service's name", task_id=record.task.id, error=str(error))
        else:
            watched.borrowings = wanted

    async def _limit_binds(self, record: TaskRecord, container: Container, watched: _Watched) -> None:
        if not (record.task.binds_own_names and borrowing_sysctls(record.task)):
            return
        wanted = {borrowing.borrowed for borrowing in watched.borrowings}
        if not watched.sets_routes:
            members = self._agent.assignments.grouped().members
            for network_id, network in self._networks(record).items():
                wanted |= addresses_of_names(record.task, network, members.get(network_id, {}))
        if wanted == watched.allowed:
            return
        watched.reader.lent = wanted | watched.reader.lent  # also if it fails halfway
        try:
            await in_network_of(container.pid, partial(allow_only, wanted))
        except (CommandError, OSError, UnavailableError) as error:
            log.warning("a task cannot bind to its service's name", task_id=record.task.id, error=str(error))
        else:
            watched.allowed = watched.reader.lent = wanted

    async def _redirect(
        self, record: TaskRecord, container: Container, watched: _Watched, listeners: list[Listener]
    ) -> None:
        ingress = self._ingress_address(record)
        others = [joined.address for joined in record.task.networks if joined.address not in ("", ingress)]
        if (wanted := redirections(listeners, ingress, others)) != watched.redirections:
            try:
                await in_network_of(container.pid, partial(write_redirections, wanted))
            except (CommandError, UnavailableError) as error:
                log.warning("a task is reached at only one of its addresses", task_id=record.task.id, error=str(error))
            else:
                watched.redirections = wanted


def _counts_of(container: Container, watched: _Watched) -> tuple[bytes, ...]:
    with suppress(OSError):
        if watched.unreadable_since_s is None:
            return socket_counts(container.pid)
    return ()


def _runs_on(record: TaskRecord) -> bool:
    return record.running and record.wanted and not (record.ended or record.process_ended)


def pause_s(sockets: Sockets | None, steady_s: float) -> float:
    """Return the time until the next look at a task whose report has been the same for so long."""
    usual_s = steady_s * _PAUSE_PER_STEADY_S
    if sockets is None or not sockets.decide or steady_s >= LISTEN_TIMEOUT_S:
        return min(usual_s, _MAX_PAUSE_S)
    if sockets.ports == sockets.closed_ports:
        return steady_s * _PAUSE_PER_AWAITED_S
    return min(usual_s, LISTEN_TIMEOUT_S * _PAUSE_PER_AWAITED_S)  # a further port is still seen in time


def _publishes_one_port(record: TaskRecord) -> bool:
    return len(published_ports(record.task)) == 1
