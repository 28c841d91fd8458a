"""Which containers serve, and since and until when: by the kernel and the engines, never by what is under test."""

from __future__ import annotations

import contextlib
import os
import select
import threading
import time
from dataclasses import dataclass, replace
from datetime import datetime
from http.client import HTTPException
from math import inf
from pathlib import Path

from swarm_api.naming import INGRESS_NETWORK, SERVICE_NAME_LABEL
from swarm_worker.libc import open_process

from testbed.engine import EngineError
from testbed.host import Host
from testbed.process import ProcessRef
from tests.network_faults.judge import Change, Life

LISTENS = "/run/nginx.pid"  # in a container, once its program listens
_POLL_INTERVAL_S = 0.05


@dataclass
class Container:
    life: Life
    process: ProcessRef
    resolver: str

    def end(self, change: Change) -> None:
        """From now on it does not serve, even if it runs. Only the first end counts."""
        if self.life.until == inf:
            self.life = replace(self.life, until=time.monotonic(), end=change)

    def resume(self) -> None:
        """Take back its end if it still runs."""
        if self.process.alive():
            self.life = replace(self.life, until=inf, end=Change.STOPPED)


class Containers:
    """All containers that ever served. `find` runs in one thread for each host, and `follow` in another."""

    def __init__(self) -> None:
        self._all: list[Container] = []
        self._ends = select.epoll()
        self._by_pidfd: dict[int, Container] = {}

    def lives(self, since: float) -> list[Life]:
        """Of those that served at some time from `since` on; earlier starts and ends explain nothing any more."""
        lives = (container.life for container in self._all if container.life.until >= since)
        return [replace(life, since=-inf) if life.since < since else life for life in lives]

    def serving(self, service: str = "", host: str = "") -> list[Container]:
        """Those that serve now; of any service and on any host, unless one is named."""
        alive = (container for container in self._all if container.life.until == inf)
        return [c for c in alive if service in ("", c.life.service) and host in ("", c.life.host)]

    def find(self, host: Host, stopped: threading.Event) -> None:
        """Notice the containers that begin to serve on a host. Each start of a container is a life of its own."""
        known: dict[str, ProcessRef] = {}
        not_before: dict[str, float] = {}
        looked_at = -inf
        while not stopped.wait(_POLL_INTERVAL_S):
            looked_before, looked_at = looked_at, time.monotonic()
            known = {container_id: process for container_id, process in known.items() if process.alive()}
            unknown = host.cgroup.container_ids() - known.keys()
            not_before = {container_id: not_before.get(container_id, looked_before) for container_id in unknown}
            for container_id in unknown:
                with contextlib.suppress(OSError, HTTPException, EngineError):  # it does not listen, or has no engine
                    if added := self._add(host, container_id, not_before):
                        known[container_id] = added.process

    def follow(self, stopped: threading.Event) -> None:
        """Notice the end of their processes."""
        while not stopped.is_set():
            for pidfd, _ in self._ends.poll(_POLL_INTERVAL_S):
                self._by_pidfd.pop(pidfd).end(Change.STOPPED)
                self._ends.unregister(pidfd)
                os.close(pidfd)

    def close(self) -> None:
        self._ends.close()
        for pidfd in self._by_pidfd:
            os.close(pidfd)

    def _add(self, host: Host, container_id: str, not_before: dict[str, float]) -> Container | None:
        """Add a container if it serves; `not_before` follows for as long as its health check says that it does not."""
        processes = filter(None, map(ProcessRef.of, host.cgroup.container_pids(container_id)))
        first = min(processes, key=lambda process: (process.start_ticks, process.pid), default=None)
        if first is None:
            return None
        listens_since = Path(f"/proc/{first.pid}/root{LISTENS}").stat().st_mtime
        asked_at = time.monotonic()
        found = host.engine.request("GET", f"/containers/{container_id}/json", timeout_s=5)
        if listens_since <= datetime.fromisoformat(found["State"]["FinishedAt"]).timestamp():
            return None  # its previous run has left the file
        if found["State"].get("Health", {"Status": "healthy"})["Status"] != "healthy":
            not_before[container_id] = asked_at
            return None
        networks = found["NetworkSettings"]["Networks"]
        (address,) = (net["IPAddress"] for name, net in networks.items() if INGRESS_NETWORK not in name)
        name, service = found["Config"]["Hostname"], found["Config"]["Labels"][SERVICE_NAME_LABEL]
        resolver = Path(f"/proc/{first.pid}/root/etc/resolv.conf").read_text().partition("nameserver")[2].split()[0]
        life = Life(name, service, host.name, address, not_before[container_id], time.monotonic())
        pidfd = open_process(first.pid)
        container = Container(life, first, resolver)
        self._by_pidfd[pidfd] = container
        self._all.append(container)
        self._ends.register(pidfd, select.EPOLLIN)
        return container
