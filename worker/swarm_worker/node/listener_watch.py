"""Watches where the node's tasks in the ingress network listen, and acts as `core/listeners.py` says.

The kernel has no event for a new listener. So a task is looked at often after its start or a change, and then ever
more seldom.
"""

import asyncio
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from ipaddress import IPv6Address

import structlog
from swarm_api.addresses import split_address
from swarm_api.types_pb2 import TASK_STATE_RUNNING, PortConfig

from swarm_worker.core.events import Container, ImagePortFound
from swarm_worker.core.listeners import Listener, image_port, redirections
from swarm_worker.core.record import TaskRecord
from swarm_worker.net.errors import CommandError
from swarm_worker.net.firewall.task_redirections import write_redirections
from swarm_worker.net.kernel.host import tcp_listeners
from swarm_worker.procfs import is_in_container
from swarm_worker.rpc.namespaces import in_network_of
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.runtime import UnavailableError

_MIN_PAUSE_S, _MAX_PAUSE_S = 0.2, 30.0
_PAUSE_PER_STEADY_S = 0.05
_MAX_LISTENERS = 100
_ENGINES_RESOLVER = "127.0.0.11"
#: Others, such as gVisor, may keep their sockets out of this kernel.
_PLAIN_RUNTIMES = frozenset({"", "runc", "io.containerd.runc.v2", "crun", "nvidia", "sysbox-runc"})

log = structlog.get_logger(__name__)


async def listeners_of(container: Container) -> list[Listener] | None:
    """Return where a container listens, the lowest port first, or None if that cannot be read."""
    try:
        if container.runtime not in _PLAIN_RUNTIMES or not is_in_container(container.pid, container.id):
            return None
        addresses = await in_network_of(container.pid, tcp_listeners)
    except (OSError, UnavailableError):
        return None
    found = (Listener(_unmapped(host), port) for host, port in map(split_address, addresses))
    own = (listener for listener in found if listener.host != _ENGINES_RESOLVER)
    return sorted(own, key=lambda listener: listener.port)[:_MAX_LISTENERS]


def _unmapped(host: str) -> str:
    """Java binds IPv4 addresses with sockets of IPv6."""
    return str(IPv6Address(host).ipv4_mapped or host) if ":" in host else host


@dataclass(slots=True)
class _Watched:
    """What the last look at a task found."""

    changed_s: float
    due_s: float = 0.0
    listeners: list[Listener] = field(default_factory=list)
    redirections: dict[Listener, str] = field(default_factory=dict)


class ListenerWatch:
    """The watch of one node."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._watched: dict[tuple[str, int, int], _Watched] = {}  # by task, state and process: a change starts again

    async def run(self) -> None:
        """Watch until cancelled."""
        changed = self._agent.subscribe()
        while True:
            changed.clear()
            await self._look_at_due_tasks()
            await asyncio.sleep(_MIN_PAUSE_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(self._until_due_s()):
                    await changed.wait()

    def _until_due_s(self) -> float | None:
        return min((watched.due_s - time.monotonic() for watched in self._watched.values()), default=None)

    async def _look_at_due_tasks(self) -> None:
        before, self._watched = self._watched, {}
        for record in self._agent.records:
            if record.ended or not record.wanted or not (ingress := self._ingress_address(record)):
                continue
            now_s, container = time.monotonic(), record.container
            key = record.task.id, record.state, container.pid if container else 0
            watched = self._watched[key] = before.get(key) or _Watched(changed_s=now_s)
            if watched.due_s > now_s:
                continue
            if container and record.running:
                await self._look(record, container, watched, ingress)
            watched.due_s = now_s + min((now_s - watched.changed_s) * _PAUSE_PER_STEADY_S, _MAX_PAUSE_S)

    def _ingress_address(self, record: TaskRecord) -> str:
        for joined in record.task.networks:
            item = self._agent.assignments.items.get(f"network/{joined.network_id}")
            if item is not None and item.network.ingress:
                return joined.address
        return ""

    async def _look(self, record: TaskRecord, container: Container, watched: _Watched, ingress: str) -> None:
        listeners = await listeners_of(container)
        if listeners is None:
            return
        if listeners != watched.listeners:
            watched.listeners = listeners
            watched.changed_s = time.monotonic()
        if not _publishes_one_port(record):  # routes take that one, so a report would be a needless commit
            steady_s = time.monotonic() - watched.changed_s if record.state == TASK_STATE_RUNNING else 0.0
            port = image_port(record.image_port, container.exposed_ports, listeners, steady_s)
            if port != record.image_port:
                self._agent.post(ImagePortFound(record.task.id, port))
        others = [joined.address for joined in record.task.networks if joined.address not in ("", ingress)]
        if (wanted := redirections(listeners, ingress, others)) != watched.redirections:
            try:
                await in_network_of(container.pid, partial(write_redirections, wanted))
            except (CommandError, UnavailableError) as error:
                log.warning("a task is reached at only one of its addresses", task_id=record.task.id, error=str(error))
            else:
                watched.redirections = wanted


def _publishes_one_port(record: TaskRecord) -> bool:
    ports = record.task.endpoint.ports
    return len({port.target_port for port in ports if port.protocol == PortConfig.PROTOCOL_TCP}) == 1
