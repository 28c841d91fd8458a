"""Routes in a task's own network namespace, by which it answers the clients of published ports.

Their addresses are in none of its networks, so the answers would follow its default route.  That may lead into a VPN,
and it gives a UDP or SCTP socket that listens on all addresses the wrong source: the client has called the task's
address in the ingress network.  So what comes from that address, or from such a port, leaves by the ingress network,
unless the task has a route of its own to the destination.

Nothing is removed again: open connections need it, and it goes with the container.
"""

import errno
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import NamedTuple

from swarm_worker.libc import enter_network_of
from swarm_worker.net.engine_networks import Attachment
from swarm_worker.net.errors import KernelError
from swarm_worker.net.families import family_of
from swarm_worker.net.kernel import policy_routes
from swarm_worker.net.kernel.host import PortKey
from swarm_worker.net.kernel.policy_routes import MAIN_TABLE, Rule
from swarm_worker.net.kernel.sysctl import loosen_source_checks
from swarm_worker.net.plan import NetworkPlan

#: Before the rules of VPN programs. The kernel may take two rules of one priority and table for the same.
_TO_LAN, _FROM_ADDRESS, _FROM_PORT = 80, 82, 84
_REFUSED_PORT = 65535  # the kernel takes no rule for it
#: The container has ended, has left the network, has turned IPv6 off, or has a network stack of its own.
_NO_INTERFACE = (errno.ENOENT, errno.ESRCH, errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENODEV, errno.EACCES)


class Routes(NamedTuple):
    """What a container needs in one IP version."""

    pid: int
    gateway: str
    rules: tuple[Rule, ...]


class TaskRoutes:
    """Gives the routes to each container that is behind a port which keeps the client's address."""

    def __init__(self) -> None:
        self._written: set[tuple[str, Routes]] = set()  # with the id of the container

    def apply(self, plan: NetworkPlan, containers: Iterable[Attachment], *, full: bool) -> None:
        """Write those that are new; with `full`, all. Raises KernelError."""
        wanted = {(one.container_id, routes) for one in containers for routes in routes_of(plan, one)}
        self._written = set() if full else self._written & wanted
        if missing := wanted - self._written:
            with ThreadPoolExecutor(1) as thread:  # of its own: it stays in the last namespace until it ends
                list(thread.map(_write, (routes for _, routes in missing)))
            self._written = wanted


def routes_of(plan: NetworkPlan, container: Attachment) -> Iterator[Routes]:
    """Yield what the container needs."""
    ingress = plan.ingress
    interface = container.interfaces.get(ingress.network_id) if ingress else None
    if ingress is None or interface is None or interface.address not in plan.answering_tasks:
        return
    ports = plan.answering_tasks[interface.address]
    lans = [macvlan.subnet for macvlan in plan.macvlans if macvlan.network_id in container.interfaces]
    yield Routes(container.pid, ingress.gateway, tuple(_rules(interface.address, ports, lans)))
    if interface.ipv6_address:
        yield Routes(container.pid, ingress.ipv6(ingress.gateway), tuple(_rules(interface.ipv6_address, ports)))


def _rules(address: str, ports: Iterable[PortKey], lans: Iterable[str] = ()) -> Iterator[Rule]:
    yield from (Rule(_TO_LAN, source=address, destination=lan) for lan in lans)
    answers = [Rule(_FROM_ADDRESS, source=address), *(Rule(_FROM_PORT, source_ports=span) for span in _spans(ports))]
    for rule in answers:
        yield replace(rule, priority=rule.priority - 1, table=MAIN_TABLE, skips_default_routes=True)
        yield rule


def _spans(ports: Iterable[PortKey]) -> list[tuple[str, int, int]]:
    """Return the protocol, the first and the last of each run of consecutive ports."""
    spans: list[tuple[str, int, int]] = []
    for protocol, port in sorted(ports):
        if port == _REFUSED_PORT:
            continue
        continues = spans and (spans[-1][0], spans[-1][2]) == (protocol, port - 1)
        first = spans.pop()[1] if continues else port
        spans.append((protocol, first, port))
    return spans


def _write(routes: Routes) -> None:
    try:
        enter_network_of(routes.pid)
        policy_routes.set_default_route(routes.gateway)
        policy_routes.add(family_of(routes.gateway), routes.rules)
        loosen_source_checks()
    except OSError as error:
        if error.errno not in _NO_INTERFACE:
            raise KernelError(f"A task did not get the routes for its published ports: {error.strerror}.") from error
