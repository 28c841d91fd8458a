"""How fast a volume moves, against `tar` over the same link.

Measured   `swarm-cli volume move` of a volume without tasks, from its start to its exit; how much the workers grow
Volume     --size-mb of random data: nine tenths in one file, the rest in files of 100 kB
Links      1 Gbit/s; and the testbed's own, where the processors are the limit
Peer       `tar -c` into a plain TCP connection, `tar -x` and `sync`: nothing is encrypted, checked or deleted, and no
           command starts. It goes first, so the move finds the files in the page cache
"""

import os
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from bench.arena import hosts_up, parser
from bench.figures import Figure, Limit, Report
from testbed.host import Host
from testbed.swarm import Swarm

_GIGABIT = ["tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1gbit", "burst", "1m", "limit", "2m"]
_RECEIVE = """
import socket, subprocess
server = socket.create_server(("", 7777))
print(flush=True)
script = "mkdir /var/lib/docker/peer && cd /var/lib/docker/peer && tar -xBb 512 && sync -f ."
subprocess.run(script, shell=True, check=True, stdin=server.accept()[0])
"""


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=2, size_mb=1000).parse_args(argv)
    report, grown_mb = Report("volumes"), []
    with hosts_up(options.testbed, 3) as arena:
        swarm = Swarm(arena.hosts, managers=1)
        swarm.form()
        source, target = workers = arena.hosts[1:]
        _make_volume(swarm, source, options.size_mb)
        at_rest = {host: _memory_mb(host) for host in workers}
        for link in ("no limit", "1 Gbit/s"):
            for host in () if link == "no limit" else workers:
                host.run(_GIGABIT)
            ours, peer = [], []
            for _ in range(options.rounds):
                peer.append(options.size_mb / _tar(source, target))
                taken_s, more_mb = _move(swarm, target, at_rest)
                ours.append(options.size_mb / taken_s)
                grown_mb.append(more_mb)
                source, target = target, source
            what = f"volume move of {options.size_mb} MB, {link}"
            report.figures.append(Figure(what, "MB/s", ours, peer, "tar", [Limit("ratio", least=0.6)]))
    report.figures.append(Figure("a worker grows by", "MB", grown_mb, limits=[Limit("median", most=40)]))
    report.print()
    return 1 if report.failed else 0


def _make_volume(swarm: Swarm, host: Host, size_mb: int) -> None:
    swarm.cli("volume", "create", "data")
    swarm.cli("volume", "move", "data", host.name)
    host.run(["docker", "volume", "create", "data"])
    folder = host.folder / "docker" / "volumes" / "data" / "_data"
    with (folder / "large").open("wb") as large:
        for number in range(size_mb):
            large.write(os.urandom(900_000))
            (folder / str(number)).write_bytes(os.urandom(100_000))
    os.sync()


def _move(swarm: Swarm, target: Host, at_rest: dict[Host, float]) -> tuple[float, float]:
    """The seconds of a move, and the most that a worker had above its memory at rest."""

    def timed() -> float:
        began = time.monotonic()
        swarm.cli("volume", "move", "--timeout", "0", "data", target.name, timeout_s=600)
        return time.monotonic() - began

    more_mb = 0.0
    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(timed)
        while not moving.done():
            more_mb = max(more_mb, *(_memory_mb(host) - rest_mb for host, rest_mb in at_rest.items()))
            time.sleep(1)
    return moving.result(), more_mb


def _memory_mb(host: Host) -> float:
    return host.memory_bytes()["swarm-worker"] / 1e6


def _tar(source: Host, target: Host) -> float:
    receive = target.exec_argv([sys.executable, "-c", _RECEIVE])
    with subprocess.Popen(receive, env=target.environment(), stdout=subprocess.PIPE) as receiver:
        assert receiver.stdout and receiver.stdout.readline()
        began = time.monotonic()
        source.run(
            ["bash", "-c", f"tar -cb 512 -C /var/lib/docker/volumes/data/_data . >/dev/tcp/{target.address}/7777"]
        )
    taken_s = time.monotonic() - began
    assert receiver.returncode == 0
    target.run(["rm", "-r", "/var/lib/docker/peer"])
    return taken_s


if __name__ == "__main__":
    sys.exit(main())
