"""Servers that have left their routes: HAProxy keeps them until their last request has ended."""

import csv
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

import structlog
from swarm_api.addresses import join_address

from swarm_worker.core.proxy.plan import Server
from swarm_worker.net.errors import CommandError
from swarm_worker.proxy.aborting import abort_connections
from swarm_worker.proxy.process import ProxyProcess

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class Leftovers:
    """What a sweep could not remove."""

    exist: bool = False
    busy_tasks: frozenset[str] = frozenset()  # those that still have requests


def sweep(haproxy: ProxyProcess, wanted: Mapping[str, Mapping[str, Server]], lost_tasks: Collection[str]) -> Leftovers:
    """Delete idle servers that are not among the `wanted` ones of their backend, and find the busy ones.

    Requests to `lost_tasks` are ended: no answer will come from a machine that is gone.
    """
    processes = haproxy.processes()
    busy: set[str] = set()
    is_clean = True
    for pid in (processes.current, *processes.old):
        for backend, server, address, is_connected in _unwanted_servers(haproxy, pid, wanted):
            if is_connected and _has_requests(haproxy, pid, backend, server):
                busy.add(server)
                if server in lost_tasks:
                    _end_requests(pid, address, wanted)
            elif pid == processes.current and backend in wanted:  # refused while it has idle connections
                is_clean &= "deleted" in haproxy.ask(pid, f"del server {backend}/{server}")
    return Leftovers(bool(busy) or not is_clean, frozenset(busy))


def _end_requests(pid: int, address: str, wanted: Mapping[str, Mapping[str, Server]]) -> None:
    if any(server.address == address for servers in wanted.values() for server in servers.values()):
        return  # another task has the address now, and resets the old connections itself
    try:
        abort_connections(pid, address)
    except (CommandError, OSError) as error:
        log.warning("requests to a lost task wait for their timeout", address=address, error=str(error))


def _unwanted_servers(
    haproxy: ProxyProcess, pid: int, wanted: Mapping[str, Mapping[str, Server]]
) -> Iterator[tuple[str, str, str, bool]]:
    """Yield each server's backend, name and address, and whether it has connections in use. `show stat` costs more."""
    names = {f"{backend}/{server}" for backend, servers in wanted.items() for server in servers}
    lines = haproxy.ask(pid, "show servers conn").removeprefix("# ").splitlines()
    for row in csv.DictReader((line for line in lines if line.partition(" ")[0] not in names), delimiter=" "):
        if row.get("used_cur"):
            backend, _, server = row["bkname/svname"].partition("/")
            yield backend, server, join_address(row["addr"], int(row["port"])), row["used_cur"] != "0"


def _has_requests(haproxy: ProxyProcess, pid: int, backend: str, server: str) -> bool:
    rows = csv.DictReader(haproxy.ask(pid, f"show stat {backend} 4 -1").splitlines())  # 4: only servers
    return any(row.get("svname") == server and row["scur"] != "0" for row in rows)
