"""The way into a container on another node, against Docker's own commands on that node.

Measured   `swarm-cli exec TASK true`, asked on a manager: milliseconds more than `docker exec` on the task's node
           `swarm-cli cp` of a file into a container and out of it, against `docker cp` there: MB/s
           a download through `port-forward`, against one from the task's published port: MB/s
Floor      of the download: the same way with gRPC alone (bench/bare_grpc.py)
Clock      the whole command, with the start of Python; of a download, what curl says
Hosts      three managers and a worker, which runs the task; the sides take turns
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bench import bare_grpc
from bench.arena import IMAGE, hosts_up, parser
from bench.figures import Figure, Limit, Report
from bench.raftswarm import Raftswarm
from testbed.host import Host
from testbed.process import wait_until

HOSTS = 4
PORT = 8080
_SERVE = "mkdir /www && head -c {size} /dev/urandom > /www/file && httpd -f -p 8080 -h /www"


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=5, megabytes=200).parse_args(argv)
    report = Report("into_containers")
    with hosts_up(options.testbed, HOSTS) as arena:
        Raftswarm(arena.hosts).form()
        here, there = arena.hosts[0], arena.hosts[-1]
        container = _serve(here, there, options.megabytes)
        report.figures += [
            _commands(here, there, container, options.rounds),
            *_copies(here, there, container, options.rounds, options.megabytes),
            *_downloads(here, there, options.rounds, options.megabytes),
        ]
    report.print()
    return 0


def _serve(here: Host, there: Host, megabytes: int) -> str:
    """Start the task `web` on a node; its container."""
    port = f"published={PORT},target={PORT},mode=host"
    command = ["service", "create", "-q", "--name", "web", "--constraint", f"node.hostname == {there.name}", "-p", port]
    here.run(["swarm-cli", *command, IMAGE, "sh", "-c", _SERVE.format(size=megabytes * 10**6)])
    wait_until(
        lambda: there.run(["curl", "-sfI", f"http://127.0.0.1:{PORT}/file"], check=False).returncode == 0, "web", 60
    )
    return there.run(["docker", "ps", "-q", "--filter", "name=web"]).stdout.strip()


def _taken_s(host: Host, *words: str) -> float:
    start = time.monotonic()
    host.run(list(words))
    return time.monotonic() - start


def _commands(here: Host, there: Host, container: str, rounds: int) -> Figure:
    more = []
    for _ in range(2 * rounds):
        ours_s = _taken_s(here, "swarm-cli", "exec", "web.1", "true")
        more.append((ours_s - _taken_s(there, "docker", "exec", container, "true")) * 1000)
    return Figure("exec TASK true, beyond docker exec", "ms", more, limits=(Limit("median", 150),))


def _copies(here: Host, there: Host, container: str, rounds: int, megabytes: int) -> Iterator[Figure]:
    file = str(here.folder / "home" / "copied")
    here.run(["swarm-cli", "cp", "web.1:/www/file", file])
    for what, source, target in (("into", file, "{}:/tmp/file"), ("out of", "{}:/www/file", file)):
        ours, peer = [], []
        for _ in range(rounds):
            ours.append(megabytes / _taken_s(here, "swarm-cli", "cp", source.format("web.1"), target.format("web.1")))
            peer.append(megabytes / _taken_s(there, "docker", "cp", source.format(container), target.format(container)))
        limits = (Limit("ratio", least=0.5),)
        yield Figure(f"cp of {megabytes} MB {what} a container", "MB/s", ours, peer, "docker cp", limits)


def _downloads(here: Host, there: Host, rounds: int, megabytes: int) -> Iterator[Figure]:
    ours, peer, floor = [], [], []
    with _forwarded(here) as port:
        for _ in range(rounds):
            ours.append(_speed(here, f"http://127.0.0.1:{port}/file"))
            peer.append(_speed(here, f"http://{there.address}:{PORT}/file"))
            floor.append(bare_grpc.megabytes_per_s(megabytes))
    yield Figure("download through port-forward", "MB/s", ours, peer, "direct", (Limit("ratio", least=0.4),))
    yield Figure("the same way with gRPC alone", "MB/s", floor, peer, "direct")


def _speed(host: Host, url: str) -> float:
    return float(host.run(["curl", "-sf", "-o", "/dev/null", "-w", "%{speed_download}", url]).stdout) / 1e6


@contextmanager
def _forwarded(host: Host) -> Iterator[str]:
    """The port of this host that leads to the task."""
    command = host.exec_argv(["swarm-cli", "port-forward", "web.1", f"0:{PORT}"])
    with subprocess.Popen(command, text=True, stdout=subprocess.PIPE, env=host.environment()) as forwarding:
        assert forwarding.stdout is not None
        found = re.match(r"127\.0\.0\.1:(\d+) ", forwarding.stdout.readline())
        assert found is not None
        yield found[1]
        forwarding.terminate()


if __name__ == "__main__":
    sys.exit(main())
