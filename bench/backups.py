"""Backups to an S3 server (Garage, on a host of its own): their cost, and whether a lost database comes back.

speed         a volume of --megabytes files of 1 MB of random bytes, new in each of --rounds; then 1 % is rewritten
  Clock       around `swarm-cli backups run` and `backups restore --as`; the repositories exist before
  Peer        `restic backup` of the volume's folder, and `restic restore` with `sync`, on the same host and bucket
  Memory      the worker's peak during the restore, above what it had before the first round
stalls        --dumps dumps of 1 byte to 16 MB, half of them about as large as all buffers on their way, from tasks with
              and without a shell. The target is a folder that stalls for 0 to 8 s; --seed draws sizes and stalls
  Oracle      plain `restic dump` of each snapshot that the node reports as complete
dump, pause   --drills rounds of testbed/drill.py with that kind of backup; a blank machine joins after each
"""

import asyncio
import os
import shutil
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from bench import stalled_dumps
from bench.arena import parser
from bench.figures import Check, Figure, Limit, Report
from testbed.cluster import Testbed
from testbed.drill import METHODS, Drill, cluster_with_target
from testbed.host import Host
from testbed.images import catalogue
from testbed.images.catalogue import POSTGRES_IMAGE

_MB = 10**6
_PARTS = ("speed", "stalls", *METHODS)


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, rounds=3, megabytes=1000, drills=10, dumps=200, seed=1)
    arguments.add_argument("part", nargs="?", choices=_PARTS, help="default: all")
    options, report = arguments.parse_args(argv), Report("backups")
    parts = [options.part] if options.part else _PARTS
    with Testbed(f"bk{os.getpid()}") as testbed:
        for part in parts:
            if part == "speed":
                _speed(report, testbed, options.rounds, options.megabytes)
            elif part == "stalls":
                _stalls(report, options.dumps, options.seed)
            else:
                _drills(report, testbed, part, options.drills)
    report.print()
    return 1 if report.failed else 0


def _drills(report: Report, testbed: Testbed, method: str, count: int) -> None:
    drill, outcomes = Drill(testbed, cluster_with_target(testbed, 3, [POSTGRES_IMAGE])[0]), []
    drill.deploy(method)
    for number in range(1, count + 1):
        outcomes.append(outcome := drill.lose_machine())
        print(f"{method} {number}: {outcome.missing} of {outcome.owed} rows are missing", file=sys.stderr)
        drill.replace(outcome.lost)
    whole = sum(outcome.missing == 0 for outcome in outcomes)
    report.checks.append(Check(f"{method}: every row up to the last backup", whole == count, f"{whole} of {count}"))
    report.figures.append(Figure(f"{method}: the command, to the rows", "s", [each.restore_s for each in outcomes]))


def _stalls(report: Report, count: int, seed: int) -> None:
    with Testbed(f"st{os.getpid()}") as testbed:
        (host,) = testbed.up(1)
        catalogue.load([host], ["busybox:local"])
        outcomes = asyncio.run(stalled_dumps.outcomes(host, count, seed))
    same, different = outcomes.pop(stalled_dumps.SAME, 0), outcomes.pop(stalled_dumps.DIFFERENT, 0)
    for error, times in outcomes.items():
        print(f"{times} times: {error}", file=sys.stderr)
    report.checks.append(Check("no dump counts as good and differs", not different, f"{different} of {count} differ"))
    report.checks.append(Check("every dump is stored whole", same == count, f"{same} of {count}"))


def _speed(report: Report, testbed: Testbed, rounds: int, megabytes: int) -> None:
    swarm, server = cluster_with_target(testbed, 1, ["busybox:local"])
    host, restic = swarm.hosts[0], server.restic("by-hand")
    swarm.cli("service", "create", "--name=files", "--mount=src=data,dst=/data", "busybox:local", "sleep", "1d")
    volumes, by_hand = host.folder / "docker/volumes", host.folder / "by-hand"
    data, back_up = volumes / "data/_data", ["swarm-cli", "backups", "run", "data"]
    host.run(back_up)
    host.run([*restic, "init"])
    backups, restores, shares, memory = [], [], [], []
    worker = Path(f"/proc/{min(process.pid for process in host.processes() if process.name == 'swarm-worker')}")
    at_rest_mib = _memory_mib(worker, "VmRSS")
    for number in range(rounds):
        _write(data, range(megabytes))
        backups.append((_timed(host, back_up), _timed(host, [*restic, "backup", data])))
        (worker / "clear_refs").write_text("5")  # forgets the peak
        ours_s = _timed(host, ["swarm-cli", "backups", "restore", "data", f"--as=copy{number}", "--yes"])
        memory.append(_memory_mib(worker, "VmHWM") - at_rest_mib)
        peer_s = _timed(host, [*restic, "restore", "latest", "--target", by_hand], ["sync", "-f", by_hand])
        restores.append((ours_s, peer_s))
        host.run(["diff", "-r", data, volumes / f"copy{number}/_data"])
        shutil.rmtree(by_hand)
        _write(data, range(0, megabytes, 100))
        growth = []
        for command in (back_up, [*restic, "backup", str(data)]):
            before = server.stored_bytes()
            _timed(host, command)
            growth.append(100 * (server.stored_bytes() - before) / (megabytes * _MB))
        shares.append((growth[0], growth[1]))
        print(f"ours and restic: backup {backups[-1]}, restore {restores[-1]}, % {shares[-1]}", file=sys.stderr)
    for what, unit, pairs, limit in (
        (f"backup of {megabytes} MB", "s", backups, Limit("ratio", 1.3)),
        (f"restore of {megabytes} MB", "s", restores, Limit("ratio", 1.3)),
        ("stored after 1 % changed", "%", shares, Limit("worst", 5)),
    ):
        ours, peer = zip(*pairs, strict=True)
        report.figures.append(Figure(what, unit, ours, peer, "restic", [limit]))
    report.figures.append(Figure("restore: more memory of the worker", "MiB", memory, limits=[Limit("worst", 50)]))


def _memory_mib(process: Path, field: str) -> float:
    return int((process / "status").read_text().partition(f"{field}:")[2].split()[0]) / 1024


def _write(folder: Path, numbers: range) -> None:
    for number in numbers:
        (folder / f"{number:06}").write_bytes(os.urandom(_MB))


def _timed(host: Host, *commands: Sequence[str | Path]) -> float:
    host.run(["swarm-cli", "backup-target", "sync"])  # or the state's backup would slow the next command down
    os.sync()
    began = time.monotonic()
    for command in commands:
        host.run(command, timeout_s=900)
    return round(time.monotonic() - began, 2)


if __name__ == "__main__":
    sys.exit(main())
