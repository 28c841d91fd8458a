"""What a user with a slow or long line to the managers gets.

Home line  40 ms and --kbit upwards: `up` with --megabytes of mounted files, the same `up` again, and one with a changed
           file; then a secret, a build, a copy and a restore. Floor: the bytes of the job at the line's rate
Far line   300 ms: the round trips of a command, from the time that the delay adds to it. Then, with 2 % loss each way,
           --commands everyday commands, four at a time
Checked    each command succeeds, long ones say how far they are, and the containers have the bytes that were sent
Hosts      three managers, and a host for each line
"""

from __future__ import annotations

import hashlib
import io
import random
import statistics
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path

from bench.arena import IMAGE, hosts_up, parser
from bench.figures import Check, Figure, Report
from testbed.distance import Line, make_far
from testbed.host import Host
from testbed.layout import Layout
from testbed.swarm import Swarm

_FAR_MS = 300
_EVERYDAY = ("ps", "service ls", "up -d", "logs", "exec -T web true", "node ls", "status")
_COUNTED = ("ps", "up -d", "exec -T web true")
_STREAM_BYTES = 2_000_000
_COMPOSE = f"""
services:
  web:
    image: {IMAGE}
    pull_policy: never
    init: true
    command: [httpd, -f, -h, /site]
    volumes: ["./site:/site:ro", "data:/data"]
volumes: {{data: {{}}}}
"""


@dataclass(frozen=True)
class Done:
    """A command that has ended."""

    result: subprocess.CompletedProcess[str]
    took_s: float
    sent_bytes: int


@dataclass(frozen=True)
class Laptop:
    """A host with a context, and the folder of its project."""

    host: Host
    home: Path
    project: Path

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        command = ["env", "-C", str(self.project), f"HOME={self.home}", "swarm-cli", *line.split()]
        return self.host.run(command, check=False, timeout_s=1800)

    def measure(self, line: str) -> Done:
        before_bytes = self.host.sent_bytes()
        began = time.monotonic()
        result = self.run(line)
        took_s = time.monotonic() - began
        print(f"  {line}: {took_s:.1f} s {_error_of(result)}", file=sys.stderr, flush=True)
        return Done(result, took_s, self.host.sent_bytes() - before_bytes)


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, megabytes=19, kbit=1000, commands=200).parse_args(argv)
    report = Report("far_client")
    with hosts_up(options.testbed) as arena, tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        swarm = Swarm(arena.hosts[:3])
        swarm.form()
        home = Path(folder)
        for words in ("create far --user admin", "use far"):
            arena.hosts[0].run(["env", f"HOME={home}", "swarm-cli", "context", *words.split()])
        at_home, abroad = (_laptop(host, home) for host in arena.hosts[3:])
        layout = arena.testbed.layout
        transfers = pool.submit(_transfer, layout, at_home, options.megabytes, options.kbit, report)
        _count_round_trips(layout, abroad, report)
        _work(layout, abroad, options.commands, report)
        transfers.result()
    report.print()
    return 1 if report.failed else 0


def _laptop(host: Host, home: Path) -> Laptop:
    project = home / f"site{host.index}"
    (project / "site").mkdir(parents=True)
    (project / "site/index.html").write_text("hello")
    (project / "compose.yaml").write_text(_COMPOSE)
    return Laptop(host, home, project)


def _transfer(layout: Layout, laptop: Laptop, megabytes: int, kbit: int, report: Report) -> None:
    def send(line: str, what: str, size_bytes: int) -> Done:
        done = laptop.measure(line)
        floor_s = 8 * size_bytes / (1000 * kbit)
        report.figures.append(Figure(what, "s", [done.took_s], [floor_s] if size_bytes else [], "the line"))
        report.figures.append(Figure(f"{what}: sent", "kB", [done.sent_bytes / 1000]))
        report.checks.append(Check(f"{what} succeeds", done.result.returncode == 0, _error_of(done.result)))
        return done

    def compare(path: str, sent: bytes) -> None:
        seen = laptop.run(f"exec -T web sha256sum {path}").stdout
        report.checks.append(Check(f"{path} has arrived", hashlib.sha256(sent).hexdigest() in seen, seen[:16]))

    chance = random.Random(1)
    pictures = [chance.randbytes(1_000_000) for _ in range(megabytes)]
    for number, picture in enumerate(pictures):
        (laptop.project / f"site/{number}.jpg").write_bytes(picture)
    make_far(layout, laptop.host.name, Line(40, jitter_ms=2, upload_mbit=kbit / 1000))
    first = send("up", f"up with {megabytes} MB", 1_000_000 * megabytes)
    report.checks.append(Check("it shows its progress", "Sent " in first.result.stderr, ""))
    send("up", "the same up again", 0)
    (laptop.project / "site/0.html").write_text("a new page, which moves all later files in their archive")
    send("up", "up with one more file", 0)
    compare(f"/site/{megabytes - 1}.jpg", pictures[-1])

    data = chance.randbytes(_STREAM_BYTES)
    _write_inputs(laptop.project, data)
    send("secret create key key", "a secret", 500_000)
    build = send("build -f built.yaml", "a build", len(data))
    report.checks.append(Check("it shows its progress", "of the context" in build.result.stderr, ""))
    send("cp image/data web:/data/copied", "a copy", len(data))
    compare("/data/copied", data)
    send("volume restore --node n1 restored data.tar.gz", "a restore", len(data))


def _error_of(result: subprocess.CompletedProcess[str]) -> str:
    return result.stderr.strip().rpartition("\n")[2] if result.returncode else ""


def _write_inputs(project: Path, data: bytes) -> None:
    (project / "key").write_bytes(data[:500_000])
    (project / "image").mkdir()
    (project / "image/data").write_bytes(data)
    (project / "image/Dockerfile").write_text(f"FROM {IMAGE}\nCOPY data /data\n")
    (project / "built.yaml").write_text("services: {built: {build: image}}\n")
    with tarfile.open(project / "data.tar.gz", "w:gz") as archive:
        entry = tarfile.TarInfo("data")
        entry.size = len(data)
        archive.addfile(entry, io.BytesIO(data))


def _count_round_trips(layout: Layout, laptop: Laptop, report: Report) -> None:
    def times_s() -> list[float]:
        return [min(laptop.measure(line).took_s for _ in range(3)) for line in _COUNTED]

    laptop.run("up").check_returncode()
    near_s = times_s()
    make_far(layout, laptop.host.name, Line(_FAR_MS))
    for line, near, far in zip(_COUNTED, near_s, times_s(), strict=True):
        report.figures.append(Figure(line, "round trips", [1000 * (far - near) / _FAR_MS]))


def _work(layout: Layout, laptop: Laptop, count: int, report: Report) -> None:
    def timed(line: str) -> tuple[float, str]:
        began = time.monotonic()
        result = laptop.run(line)
        has_failed = result.returncode != 0 and not (line == "status" and result.stdout)  # it may have found a problem
        return time.monotonic() - began, f"{line}: {result.stderr}" if has_failed else ""

    make_far(layout, laptop.host.name, Line(_FAR_MS, jitter_ms=10, loss_percent=2))
    with ThreadPoolExecutor(4) as pool:
        times_s, errors = zip(*pool.map(timed, islice(cycle(_EVERYDAY), count)), strict=True)
    failures = list(filter(None, errors))
    report.figures.append(Figure(f"a command at {_FAR_MS} ms with loss", "s", times_s))
    seen = f"{len(failures)} failed, median {statistics.median(times_s):.1f} s {failures[:3]}"
    report.checks.append(Check(f"{count} commands succeed", not failures, seen))


if __name__ == "__main__":
    sys.exit(main())
