"""What clients notice when endpoints die or are replaced, and when a node loses its rules.

Load       --pace requests a second, each over a new connection, from a container on n1 to a virtual IP whose tasks are
           on the other nodes; in a rolling update as many again to the published port of n1
Faults     the time from a fault to the start of the last request that failed or had to repeat its first packet: a
           container is killed; a worker's machine loses power; `nft flush ruleset` runs on n1
Rolling    requests that fail while four tasks are replaced, two at a time, stop first
Floor      the same load without a fault or an update.  Docker Swarm is no peer here: on a kernel without IPVS its
           virtual IPs and its mesh answer nothing
"""

from __future__ import annotations

import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from swarm_api.client.client import replicated
from swarm_api.types_pb2 import UpdateConfig

from bench.arena import TOOLS_IMAGE, Arena, hosts_up
from bench.containers import network_of, running_container
from bench.figures import Check, Figure, Limit, Report
from bench.raftswarm import Raftswarm
from bench.side import COMMAND, wait_healthy
from bench.website import PORT, update, wait_running, website
from testbed.load import Fared, Load

INSTALLED = "installed"  # the machine's own engine
_SERVICE, _NETWORK = "web", "bench"
_SETTLE_S = 1.0


class Site:
    """A cluster with a client on its first host, and the website on the others: `replicas` tasks, or one on each."""

    def __init__(self, arena: Arena, pace: int, replicas: int = 0) -> None:
        self.side = side = Raftswarm(arena.hosts)
        self._first, self._pace, self._tasks = arena.hosts[0], pace, replicas or len(arena.hosts) - 1
        side.form()
        side.start_daemon_at_boot()
        side.create_overlay(_NETWORK)
        web, idle = website(_SERVICE, arena.image_id, replicas), replicated("client", arena.image_id)
        if not replicas:
            getattr(web, "global").SetInParent()
        # busybox's server forks for each request and has a backlog of nine: at this pace it would lose some itself.
        web.task.container.command[:] = ["nginx", "-g", "daemon off;"]
        web.task.restart.delay.FromMilliseconds(100)
        idle.task.container.command.extend(COMMAND)
        with side.client() as client:
            for spec, relation in ((web, "!="), (idle, "==")):
                spec.task.networks.add(target=_NETWORK)
                spec.task.placement.constraints.append(f"node.hostname{relation}{self._first.name}")
                client.services.create(spec)
            self.wait_complete()
            addresses = {one.network_id: one.address for one in client.services.get(_SERVICE).endpoint.virtual_ips}
            self._virtual_ip = addresses[client.networks.get(_NETWORK).id]
        self._inside = network_of(self._first, running_container(self._first, f"{side.service_label}=client"))
        time.sleep(_SETTLE_S)

    def wait_complete(self) -> None:
        wait_healthy(self.side)
        wait_running(self.side, _SERVICE, self._tasks, timeout_s=90)

    def disturbed_s(self, fault: Callable[[], object], watch_s: float) -> float | None:
        """For how long after the fault requests did not get through; None if they still did not after `watch_s`."""
        with self._by_virtual_ip() as load:
            time.sleep(_SETTLE_S)
            began_s = time.time()
            fault()
            time.sleep(max(0.0, began_s + watch_s + _SETTLE_S - time.time()))
            lasted_s = load.stop()[self._first.name].last_disturbed_s - began_s
        return max(lasted_s, 0.0) if lasted_s < watch_s else None

    def fared(self, work: Callable[[], object]) -> dict[str, Fared]:
        """How the requests on both ways fared during some work."""
        with self._by_virtual_ip() as inside, Load([self._first], PORT, self._pace) as outside:
            time.sleep(_SETTLE_S)
            work()
            return {"virtual IP": inside.stop()[self._first.name], "mesh": outside.stop()[self._first.name]}

    def _by_virtual_ip(self) -> Load:
        return Load([self._first], 80, self._pace, self._virtual_ip, self._inside)


def measure_faults(options: Namespace, report: Report) -> None:
    killed, lost, floor = [], [], []
    with hosts_up(options.testbed, 4, image=TOOLS_IMAGE) as arena:
        site = Site(arena, options.pace)
        first, second, _, worker = arena.hosts
        for _number in range(options.rounds):
            floor.append(site.disturbed_s(lambda: None, 1))
            container = running_container(second, f"{site.side.service_label}={_SERVICE}")
            killed.append(site.disturbed_s(partial(second.engine.request, "POST", f"/containers/{container}/kill"), 2))
            site.wait_complete()
            lost.append(site.disturbed_s(worker.power_off, 6))
            arena.testbed.power_on(worker)
            site.wait_complete()
        # Last, because the engine's own rules do not come back.
        flushed = [site.disturbed_s(lambda: first.run(["nft", "flush ruleset"]), 3) for _ in range(options.rounds)]
    for what, samples, most_s in (
        ("container killed: until it gets no traffic", killed, 0.5),
        ("node powered off: until it gets no traffic", lost, 4),
        ("nftables flushed: until repaired", flushed, 2),
    ):
        report.figures.append(Figure(what, "s", samples, floor, "no fault", [Limit("worst", most_s)]))


def measure_rolling(options: Namespace, report: Report) -> None:
    for engine in options.engines:
        with hosts_up(options.testbed, 3, image=TOOLS_IMAGE, engine=None if engine == INSTALLED else engine) as arena:
            version = arena.hosts[0].engine.request("GET", "/version")["Version"].partition("+")[0]
            site = Site(arena, options.pace, replicas=4)
            floor = site.fared(partial(time.sleep, 2))
            updating = site.fared(partial(update, site.side, _SERVICE, UpdateConfig.ORDER_STOP_FIRST, 2))
        for way, fared in updating.items():
            what, failed, at_rest = f"rolling update, Docker {version}, {way}", len(fared.failures), floor[way]
            name, peer = f"{what}: failed of {fared.requests}", f"of {at_rest.requests} without an update"
            report.figures.append(Figure(name, "", [failed], [len(at_rest.failures)], peer, [Limit("worst", 0)]))
            seen = "; ".join([f"{failed} failed, {fared.late} late", *{reason for _, reason in fared.failures}])
            report.checks.append(Check(f"{what}: no request failed", not failed, seen))
