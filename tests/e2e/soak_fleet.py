"""Forty nodes with real engines: `scripts/soak fleet`. `SOAK_NODES` gives another number.

The cluster has ten nodes first, and then all. At both sizes it spreads a built image, runs five containers on each
node, is called from every node, rests, and is updated. What a worker costs is compared between the two. Then the leader
loses its power, and after it five workers at once.

All nodes share a few cores, so times say little. CPU time, bytes and the kernel's entries do not depend on that.
"""

import os
import statistics
import time

import pytest

from testbed.cluster import in_parallel
from testbed.process import cpu_seconds, wait_until
from testbed.swarm import Swarm
from tests.e2e.hour import readings

FEW, MANY = 10, int(os.environ.get("SOAK_NODES") or 40)
PER_NODE = 5
LOST = 5
PORT = 8080
REST_S = 30
DEADLINE_S = 1800
#: A node knows every other node and task, so costs that begin like these grow with the cluster. No others should.
PER_PEER = ("neighbours", "forwarding entries", "firewall elements", "update:")
PROJECT = """
name: fleet
services:
  web:
    build: .
    init: true
    ports: ["{port}:80"]
    deploy:
      update_config: {{parallelism: {parallelism}, monitor: 1s}}
"""
DOCKERFILE = """
FROM busybox:local
RUN mkdir /site && echo {release} >/site/index.html
LABEL release={release}
CMD ["httpd", "-f", "-h", "/site"]
"""


class Fleet:
    def __init__(self, testbed, folder):
        self.testbed, self.folder = testbed, folder
        self.swarm = Swarm(testbed.renew(3, ["busybox:local"]))
        self.swarm.form()

    def grow(self, nodes):
        """Every node gets the base image, because any of them may be the one that builds."""
        while (count := len(self.swarm.hosts)) < nodes:
            self.swarm = Swarm(self.testbed.up(min(count + FEW, nodes), images=["busybox:local"]))
            self.swarm.form()

    def deploy(self, release):
        """An update has as many waves at each size."""
        (self.folder / "compose.yaml").write_text(PROJECT.format(port=PORT, parallelism=len(self.swarm.hosts)))
        (self.folder / "Dockerfile").write_text(DOCKERFILE.format(release=release))
        scale = f"web={PER_NODE * len(self.swarm.hosts)}"
        words = ("up", "-f", self.folder / "compose.yaml", "--build", "--scale", scale, "--timeout", f"{DEADLINE_S}s")
        self.swarm.cli(*words, timeout_s=2 * DEADLINE_S)
        assert self.running(release) == PER_NODE * len(self.swarm.hosts)

    def leader(self):
        """A machine that is this busy may not answer at the first try."""
        self.swarm.wait(self.swarm.leader, "a leader", DEADLINE_S)
        return self.swarm.leader()

    def running(self, release):
        hosts = [host for host in self.swarm.hosts if host.powered()]
        return sum(len(host.engine.containers(label=f"release={release}")) for host in hosts)

    def call_from_every_node(self, release):
        """By the published port, and by the service's name from a container if the node has one."""
        for host in (host for host in self.swarm.hosts if host.powered()):
            published = host.run(["curl", "-fsS", "-m", "20", "--noproxy", "*", f"http://{host.address}:{PORT}/"])
            assert published.stdout.strip() == release
            for container in host.engine.containers(label=f"release={release}")[:1]:
                named = host.run(["docker", "exec", container["Id"], "timeout", "20", "wget", "-qO-", "http://web/"])
                assert named.stdout.strip() == release

    def cost_of(self, work):
        """Return the CPU time and the traffic of the middle worker, and of the leader."""
        hosts = [self.leader(), *self.swarm.hosts[3:]]
        before = [used(host) for host in hosts]
        work()
        spent = [
            [now - then for now, then in zip(used(host), began, strict=True)]
            for host, began in zip(hosts, before, strict=True)
        ]
        (leader_ms, leader_kb), *workers = spent
        return {
            "CPU ms": statistics.median(cpu_ms for cpu_ms, _ in workers),
            "kB sent": statistics.median(sent_kb for _, sent_kb in workers),
            "leader's CPU ms per node": leader_ms / len(self.swarm.hosts),
            "leader's kB per node": leader_kb / len(self.swarm.hosts),
        }

    def play(self, nodes):
        """Return what a worker costs in a cluster of this size."""
        timed(f"{nodes} nodes have joined", lambda: self.grow(nodes))
        if self.running(f"b{FEW}"):
            self.swarm.cli("down", "-f", self.folder / "compose.yaml", timeout_s=DEADLINE_S)
        timed(f"{PER_NODE * nodes} containers run a built image", lambda: self.deploy(f"a{nodes}"))
        timed("every node has called the service", lambda: self.call_from_every_node(f"a{nodes}"))
        update = self.cost_of(lambda: timed("all are updated", lambda: self.deploy(f"b{nodes}")))
        self.call_from_every_node(f"b{nodes}")
        time.sleep(REST_S)
        rest = self.cost_of(lambda: time.sleep(REST_S))
        held = [readings.read_without_engine(host) for host in self.swarm.hosts[3:FEW]]
        return {
            **{f"update: {name}": amount for name, amount in update.items()},
            **{f"rest: {name}": amount for name, amount in rest.items()},
            **{name: statistics.median(figures.get(name, 0) for figures in held) for name in held[0]},
        }

    def cut_power(self, hosts, release, containers):
        survivors = {
            listed["Id"]
            for host in self.swarm.hosts
            if host.powered() and host not in hosts
            for listed in host.engine.containers()
        }
        in_parallel(lambda host: host.power_off(), hosts)
        wait_until(lambda: self.running(release) >= containers, "the replacements", DEADLINE_S, period_s=1)
        running = {listed["Id"] for host in self.swarm.hosts if host.powered() for listed in host.engine.containers()}
        assert survivors <= running


def used(host):
    pids = [
        pid
        for name, own in readings.daemons(host).items()
        if name.startswith(("worker", "manager", "resolver"))
        for pid in own
    ]
    return 1000 * sum(map(cpu_seconds, pids)), host.sent_bytes() / 1000


def timed(what, work):
    began = time.monotonic()
    work()
    print(f"{time.strftime('%X')} After {time.monotonic() - began:.0f} s, {what}.", flush=True)


@pytest.mark.timeout(7200)
def test_a_fleet_works_and_a_node_costs_no_more_than_its_share(testbed, tmp_path):
    fleet = Fleet(testbed, tmp_path)
    few, many = fleet.play(FEW), fleet.play(MANY)
    print(f"{'a worker, among':<36}{FEW:>12}{MANY:>12}   ratio")
    for name in few:
        print(f"{name:<36}{few[name]:>12,.0f}{many[name]:>12,.0f}{many[name] / max(few[name], 1):>8.2f}")

    release, containers = f"b{MANY}", PER_NODE * MANY
    timed("the leader's tasks run elsewhere", lambda: fleet.cut_power([fleet.leader()], release, containers))
    timed(f"those of {LOST} workers do", lambda: fleet.cut_power(fleet.swarm.hosts[-LOST:], release, containers))
    fleet.swarm.wait_running("fleet", containers, DEADLINE_S)
    fleet.call_from_every_node(release)

    for name in few:
        allowed = 1.5 * (MANY / FEW if name.startswith(PER_PEER) else 1)
        assert many[name] <= allowed * few[name] + 10, f"{name} grew from {few[name]:,.0f} to {many[name]:,.0f}"
