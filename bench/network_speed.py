"""How fast the ways to a container are, without encryption.  All servers are on n2.

Measured   one TCP stream (iperf3); requests over 16 open connections, and over a new one each (wrk, nginx);
           --sample-s seconds each, one way after the other.  Then the same three by processor time (network_cost.py)
Overlay    from a container on n1 to a task's address.  Peer: the same in Docker Swarm's overlay, in dnsrr mode
VIP        from that container to the virtual IP.  Peer: to the task's address
Mesh       from n3 to the published port of n2.  Peer: a port of `docker run -p` there
           from n3 to the published port of n1, which has no task.  Peer: a server in n2's own network
Both orchestrators are on the same hosts, so the packets of each pass the rules of both.
"""

from __future__ import annotations

import json
import re
import sys
from argparse import Namespace
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from bench.arena import TOOLS_IMAGE, Arena, hosts_up
from bench.containers import running_container
from bench.docker_swarm import DockerSwarm
from bench.figures import Figure, Limit, Report
from bench.network_cost import Ends, namespace_of, rates_of
from bench.raftswarm import Raftswarm
from bench.side import COMMAND, Side
from testbed.host import Host
from testbed.process import wait_until

_SERVE = ("sh", "-c", "iperf3 -s -p 81 > /dev/null & exec nginx -g 'daemon off;'")
_ROWS = (  # ours, the peer, the least ratio
    ("overlay", "Docker Swarm's overlay", 1.0),
    ("virtual IP", "overlay", 0.95),
    ("mesh, local task", "docker -p", 1.0),
    ("mesh, remote task", "direct", 0.6),
)


@dataclass(frozen=True)
class Way:
    """From a container to a server that has nginx on `port`, iperf3 on the next, and nothing on the third."""

    host: Host
    container: str
    server: tuple[Host, str]  # its container
    target: str
    port: int = 80

    def answers(self) -> bool:
        return bool(self._run("curl", "-s", "-m", "1", self._url, check=False))

    def gigabits_a_second(self, seconds: int) -> float:
        said = self._run("iperf3", "--json", "-c", self.target, "-p", str(self.port + 1), "-t", str(seconds))
        return float(json.loads(said)["end"]["sum_received"]["bits_per_second"]) / 1e9

    def thousand_requests_a_second(self, seconds: int, connection: str) -> float:
        said = self._run("wrk", "-t1", "-c16", f"-d{seconds}s", "-H", f"Connection: {connection}", self._url)
        if errors := re.search(r"(Socket errors|Non-2xx).*", said):
            print(f"  {self._url}: {errors[0]}", file=sys.stderr)
        return float(said.partition("Requests/sec:")[2].split()[0]) / 1000

    def ends(self) -> Ends:
        """The way to the third port, for a client and a server outside the containers."""
        is_name = not self.target[0].isdigit()
        address = self._run("dig", "+short", self.target).strip() if is_name else self.target
        return Ends(namespace_of(self.host, self.container), namespace_of(*self.server), (address, self.port + 2))

    @property
    def _url(self) -> str:
        return f"http://{self.target}:{self.port}/"

    def _run(self, *argv: str, check: bool = True) -> str:
        return self.host.run(["docker", "exec", self.container, *argv], check=check).stdout


_MEASURES: dict[tuple[str, str], Callable[[Way, int], float]] = {
    ("throughput", "Gbit/s"): Way.gigabits_a_second,
    ("requests", "1000/s"): partial(Way.thousand_requests_a_second, connection="keep-alive"),
    ("new connections", "1000/s"): partial(Way.thousand_requests_a_second, connection="close"),
}


def measure(options: Namespace, report: Report) -> None:
    with hosts_up(options.testbed, 3, image=TOOLS_IMAGE) as arena:
        ways = _ways(arena)
        for name, way in ways.items():
            wait_until(way.answers, f"an answer by {name}", 60, 0.2)
        for (what, unit), sample in _MEASURES.items():
            samples = defaultdict(list)
            for number in range(options.rounds):
                for name in reversed(ways) if number % 2 else ways:  # none is always first
                    samples[name].append(sample(ways[name], options.sample_s))
            report.figures += [
                Figure(f"{ours}: {what}", unit, samples[ours], samples[peer], peer, [Limit("ratio", least=least)])
                for ours, peer, least in _ROWS
            ]
        report.figures += _by_processor_time(ways)


def _by_processor_time(ways: dict[str, Way]) -> list[Figure]:
    return [
        Figure(f"{ours}: {what}, by processor time", "1000/s", rates[ours], rates[peer], peer)
        for what, rates in rates_of({name: way.ends() for name, way in ways.items()}).items()
        for ours, peer, _ in _ROWS
    ]


def _ways(arena: Arena) -> dict[str, Way]:
    """Start all servers and clients; each way is next to its peer."""
    n1, n2, n3 = arena.hosts
    ours, peer = Raftswarm(arena.hosts), DockerSwarm(arena.hosts)
    ours.form()
    peer.form()
    our_client, our_server = _deploy(arena, ours, "swarm-cli", "-p", "8080-8082:80-82")
    their_client, their_server = _deploy(arena, peer, "docker", "--endpoint-mode", "dnsrr")
    published = n2.run(["docker", "run", "-d", "-p", "9080-9082:80-82", arena.image_id, *_SERVE]).stdout.strip()
    direct = n2.run(["docker", "run", "-d", "--network", "host", arena.image_id, *_SERVE]).stdout.strip()
    outside = n3.run(["docker", "run", "-d", "--network", "host", arena.image_id, *COMMAND]).stdout.strip()
    return {
        "Docker Swarm's overlay": Way(n1, their_client, (n2, their_server), "server"),
        "overlay": Way(n1, our_client, (n2, our_server), "tasks.server"),
        "virtual IP": Way(n1, our_client, (n2, our_server), "server"),
        "docker -p": Way(n3, outside, (n2, published), n2.address, 9080),
        "mesh, local task": Way(n3, outside, (n2, our_server), n2.address, 8080),
        "direct": Way(n3, outside, (n2, direct), n2.address),
        "mesh, remote task": Way(n3, outside, (n2, our_server), n1.address, 8080),
    }


def _deploy(arena: Arena, side: Side, program: str, *server_options: str) -> tuple[str, str]:
    """Start a client on n1 and a server on n2, in one overlay network; their containers."""
    first, network = arena.hosts[0], f"of-{program}"
    side.create_overlay(network)
    for name, node, options, command in (
        ("server", "n2", server_options, _SERVE),
        ("client", "n1", ("--endpoint-mode", "dnsrr"), COMMAND),
    ):
        where = ("--network", network, "--constraint", f"node.hostname=={node}")
        first.run([program, "service", "create", "-d", "--name", name, *where, *options, arena.image_id, *command])
    label = side.service_label
    return running_container(first, f"{label}=client"), running_container(arena.hosts[1], f"{label}=server")
