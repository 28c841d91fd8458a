"""What the command line itself costs: the CPU time of everyday commands, on a manager's host.

Measured   user and system time of the command, with its output piped. The time that it takes to enter the host is
           measured with `true` in each round, and subtracted. The daemons' work is not counted
Project    six services, two of them with a task. It is deployed before, so a deploy finds nothing to change
Peer       Docker 28's client, with the same file on Docker Swarm 28 on the same three hosts; floor: `python -c pass`
Build      a folder of --files small files, three times; floor: `tar` and `sha256sum` read it once
Order      all commands in turn, --rounds times, so that what slows the machine down slows all
"""

from __future__ import annotations

import resource
import shlex
import sys
from collections.abc import Sequence

import yaml

from bench.arena import Arena, parser
from bench.deploys_site import sides_up
from bench.figures import Check, Figure, Limit, Report
from bench.side import COMMAND, STOP_SIGNAL
from testbed.host import Host

_STACK = "shop"
_UP = f"swarm-cli stack deploy --detach -c compose.yaml {_STACK}"
_DEPLOY = f"docker stack deploy --detach --resolve-image never -c compose.yaml peer-{_STACK}"
_BUILD_ROUNDS = 3
_AIM = (Limit("ratio", 2.5),)
# What is ours, what it is compared with, and its aim.
ROWS = (
    ("swarm-cli ps", f"docker stack ps peer-{_STACK}", _AIM),
    ("swarm-cli service ls", "docker service ls", _AIM),
    ("swarm-cli compose ps", "swarm-cli ps", (Limit("ratio", 1.1),)),
    (_UP, _DEPLOY, ()),
    ("swarm-cli up -d", _DEPLOY, _AIM),
    ("swarm-cli --help", "docker --help", ()),
    ("swarm-cli --help", f"{shlex.quote(sys.executable)} -c pass", ()),
)


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, rounds=15)
    arguments.add_argument("--files", type=int, default=30_000, help="files in the build's folder; 0 skips the build")
    options = arguments.parse_args(argv)
    report = Report("cli")
    times: dict[str, list[float]] = {line: [] for ours, theirs, _ in ROWS for line in (ours, theirs)}
    entering = []
    with sides_up(options.testbed) as (arena, _ours, peer):
        host = arena.hosts[0]
        _write_project(arena, host)
        for line in (_UP, _DEPLOY, *times):  # so that all find their files in memory, and Python its bytecode
            _run(host, line)
        for _ in range(options.rounds):
            entering.append(_cpu_ms(host, "true"))
            for line, samples in times.items():
                samples.append(_cpu_ms(host, line) - entering[-1])
        builds = [_build_figure(host, options.files)] if options.files else []
        client = _run(host, "docker --version").strip()
    report.figures += [Figure(ours, "ms", times[ours], times[theirs], theirs, aim) for ours, theirs, aim in ROWS]
    report.figures += builds
    report.figures.append(Figure("entering the host, which is subtracted", "ms", entering))
    report.checks.append(Check("the peer's client is of Docker 28", "version 28." in client, f"{client}; {peer.name}"))
    report.print()
    return int(report.failed)


def _write_project(arena: Arena, host: Host) -> None:
    """Write the compose file. Docker Swarm's virtual IPs need IPVS, which not every kernel has."""
    service = {"image": arena.image_id, "command": list(COMMAND), "stop_signal": STOP_SIGNAL}
    services = {
        f"s{number}": {**service, "deploy": {"replicas": int(number < 2), "endpoint_mode": "dnsrr"}}
        for number in range(6)
    }
    (host.folder / _STACK).mkdir()
    (host.folder / _STACK / "compose.yaml").write_text(yaml.safe_dump({"services": services}))


def _build_figure(host: Host, count: int) -> Figure:
    """Build a folder of small files, one of which is new in each round."""
    folder = host.folder / _STACK / "large"
    for number in range(count):
        file = folder / f"d{number // 100}" / f"f{number}.txt"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{number}\n" * 20)
    (folder / "Dockerfile").write_text("FROM scratch\nCOPY round /\n")
    (folder / "compose.yaml").write_text("services: {large: {build: .}}\n")
    ours, floor = [], []
    for number in range(_BUILD_ROUNDS):
        (folder / "round").write_text(str(number))
        ours.append(_cpu_ms(host, "swarm-cli compose -f large/compose.yaml build"))
        floor.append(_cpu_ms(host, "sh -c 'tar -c large | sha256sum'"))
    return Figure(f"swarm-cli compose build, {count:,} files", "ms", ours, floor, "tar | sha256sum")


def _run(host: Host, line: str) -> str:
    """Run a command line in the project's folder, and return its output."""
    return host.run(["env", "-C", host.folder / _STACK, *shlex.split(line)]).stdout


def _cpu_ms(host: Host, line: str) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    _run(host, line)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


if __name__ == "__main__":
    sys.exit(main())
