"""Whether the checkout is slower or larger than an earlier commit: `scripts/bench --against COMMIT [NAME...]`.

Versions   the checkout as it is on disk and the commit, each built as a wheel and compiled. Daemons, client and
           simulated workers are the version's own
Same       the benchmark's code, Python and the dependencies, which are the checkout's. The daemons of 0.7 need the
           system's Python: name an environment of it in RAFTSWARM_VENV
Turns      each benchmark runs --turns times for each version, on fresh hosts, and who begins alternates
Figures    the median of the turns' medians, the largest sample, and the ratio of the checkout to the commit. `WORSE`
           and `better` mark a difference of over a tenth that every turn shows
Exit code  1 if a turn of either version failed; a slow result is not a failure
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from swarm_api.releases import VERSION

from bench.comparison import JsonReport, compare, table
from testbed import releases
from testbed.errors import TestbedError
from testbed.layout import CHECKOUT
from testbed.process import run

# The main figures, each in a form that takes a minute or two.
MAIN = {
    "failover": "--rounds 5 --daemon-rounds 5 --peer-rounds 1",
    "leader_gap": "--rounds 8 --services 50",
    "raft": "--rows api",
    "workers": "--rest-s 10 --until replace",
    "create": "--rounds 5",
    "footprint": "",
}
_HARNESS = ("bench", "testbed", "tests", "examples")
# Simulated workers are made of the worker's inner classes, which differ between versions. The checkout's fit those of
# 0.6.0, whose own simulated workers wait for no other node.
_FAKE_WORKERS = "bench/fake_workers.py"
_SIMULATION = "swarm_worker/simulation"  # what they are made of; 0.6.0 lacks it
_RELEASE_0_6 = "9bdf0f84"
_USAGE_ERROR = 2


@dataclass(frozen=True)
class Version:
    """A built version, and the folder in which its benchmarks run."""

    label: str
    product: Path
    harness: Path


def run_all() -> int:
    parser = _parser()
    options = parser.parse_args()
    if options.turns < 1:
        parser.error("--turns must be at least 1")
    commit = _short_id(options.commit)
    if commit is None:
        parser.error(f"{options.commit!r} is no commit of this clone: name one from `git log`, or fetch the history")
    if options.arguments and not options.name:
        parser.error(f"name the benchmark that {options.arguments[0]} is meant for")
    failed = []
    with tempfile.TemporaryDirectory(prefix="against-") as folder:
        checkout = _build_checkout(Path(folder, "checkout"))
        earlier = _build_commit(commit, Path(folder, "commit"))
        for name in options.name or MAIN:
            arguments = [*MAIN.get(name, "").split(), *options.arguments]
            failed += _take_turns(name, arguments, checkout, earlier, options.turns)
    if failed:
        print(f"bench: failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="bench",
        usage="%(prog)s --against COMMIT [--turns N] [NAME...]",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--against", dest="commit", required=True)
    parser.add_argument("--turns", type=int, default=2, help="default: 2")
    parser.add_argument("--name", action="append", help=f"a benchmark (default: {', '.join(MAIN)})")
    parser.add_argument("arguments", nargs="*", help="passed to the benchmarks")
    return parser


def _short_id(name: str) -> str | None:
    argv = ["git", "-C", str(CHECKOUT), "rev-parse", "--verify", "--short=8", "--end-of-options", name + "^{commit}"]
    found = run(argv, check=False)
    return None if found.returncode else found.stdout.strip()


def _build_checkout(folder: Path) -> Version:
    folder.mkdir()
    build = releases.relabelled(VERSION, folder)
    return Version("the checkout", build.folder, _copy_harness(folder / "harness"))


def _build_commit(commit: str, folder: Path) -> Version:
    folder.mkdir()
    build = releases.of_commit(commit, folder)
    harness = _copy_harness(folder / "harness")
    if (folder / _FAKE_WORKERS).exists() and not _has_fake_workers_of_0_6(commit):
        shutil.copy(folder / _FAKE_WORKERS, harness / _FAKE_WORKERS)
    if not (build.folder / _SIMULATION).exists():
        shutil.copytree(CHECKOUT / "worker" / _SIMULATION, build.folder / _SIMULATION)
    return Version(commit, build.folder, harness)


def _has_fake_workers_of_0_6(commit: str) -> bool:
    argv = ["git", "-C", str(CHECKOUT), "diff", "--quiet", _RELEASE_0_6, commit, "--", _FAKE_WORKERS]
    return run(argv, check=False).returncode == 0


def _copy_harness(folder: Path) -> Path:
    for name in _HARNESS:
        shutil.copytree(CHECKOUT / name, folder / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(CHECKOUT / "requirements.lock", folder)  # the hosts' Python has only these libraries
    return folder


def _take_turns(name: str, arguments: Sequence[str], checkout: Version, earlier: Version, turns: int) -> list[str]:
    """Run one benchmark for both versions, and print the comparison. Return the names of the turns that failed."""
    reports: dict[Version, list[JsonReport]] = {checkout: [], earlier: []}
    failed = []
    order = [checkout, earlier]
    for turn in range(1, turns + 1):
        for version in order:
            title = f"{name} of {version.label}, turn {turn}"
            print(f"-- {title}", file=sys.stderr, flush=True)
            exit_code, output = _run_turn(version, name, arguments)
            if exit_code == _USAGE_ERROR:  # it has said why, and would in every turn
                sys.exit(exit_code)
            reports[version] += [json.loads(line) for line in output.splitlines() if line.startswith('{"bench"')]
            if exit_code:
                print(output, end="", file=sys.stderr)
                failed.append(title)
        order.reverse()
    rows = compare(reports[checkout], reports[earlier])
    print(f"== {' '.join([name, *arguments])}")
    print(table(rows, earlier.label))
    figures = [row.as_dict() for row in rows]
    print(json.dumps({"bench": name, "against": earlier.label, "figures": figures, "failed": failed}), flush=True)
    return failed


def _run_turn(version: Version, name: str, arguments: Sequence[str]) -> tuple[int, str]:
    """Run a benchmark once, and return its exit code and output. The hosts inherit PYTHONPATH."""
    environment = os.environ | {"PYTHONPATH": str(version.product)}
    argv = [sys.executable, "-m", "bench", name, *arguments]
    with subprocess.Popen(argv, cwd=version.harness, env=environment, stdout=subprocess.PIPE, text=True) as child:
        try:
            output, _ = child.communicate()
        except KeyboardInterrupt:
            child.communicate()  # it got the signal too, and needs its files to remove its hosts
            raise
    return child.returncode, output


if __name__ == "__main__":
    try:
        sys.exit(run_all())
    except TestbedError as error:
        sys.exit(f"bench: {error}")
