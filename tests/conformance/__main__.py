"""Run clients of Docker's API against an engine and against a cluster.

  scripts/conformance                             all clients on both, side by side
  scripts/conformance --client ansible
  scripts/conformance --side cluster -k volume    other options go to pytest, and choose docker-py's tests

docker-py's integration tests run on one host. Ansible, testcontainers and dockerode run on three, with Docker 28.
The exit code is 1 if a test fails against the cluster without a reason in tests/conformance/reasons.toml. Needs root.
"""

import argparse
import json
import os
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from bench.figures import aligned
from testbed.cluster import Testbed
from testbed.engine import SWARM_MODE_OPTIONS
from testbed.errors import TestbedError
from testbed.swarm import Swarm
from tests.conformance.real_clients import CLIENTS, run_client
from tests.conformance.suite import IMAGE, SOCKETS, Result, reason_for, run_suite, stand_in_for_hub

DOCKER_PY = "docker-py"


def main() -> int:
    parser = argparse.ArgumentParser(
        "scripts/conformance", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--side", choices=list(SOCKETS), help="run only against this")
    parser.add_argument("--client", choices=[DOCKER_PY, *CLIENTS], action="append", help="run only this; repeatable")
    parser.add_argument("--folder", type=Path, default=Path("dist/conformance"), help="for the logs (%(default)s)")
    options, arguments = parser.parse_known_args()
    options.folder.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the host is taken down
    sides = [options.side] if options.side else list(SOCKETS)
    chosen = options.client or ([DOCKER_PY] if arguments else [DOCKER_PY, *CLIENTS])
    results: dict[str, dict[str, Result]] = {side: {} for side in sides}
    try:
        for side in sides:
            if DOCKER_PY in chosen:
                results[side] |= _run(side, options.folder.resolve(), arguments)
            if others := [name for name in CLIENTS if name in chosen]:
                results[side] |= _run_clients(side, options.folder, others)
    except TestbedError as error:
        sys.exit(f"conformance: {error}")
    failed = {test: result for test, result in results.get("cluster", {}).items() if result.outcome == "failed"}
    reasons = Counter(map(reason_for, failed))
    lines = [*aligned(list(_rows(results))), ""]
    lines += [f"{count:3}  {reason}" for reason, count in reasons.most_common() if reason]
    lines += [f"FAILED {test}: {result.error[-300:]}" for test, result in failed.items() if not reason_for(test)]
    sys.stdout.write("\n".join([*lines, f"The logs are in {options.folder}.\n"]))
    return 1 if reasons[None] else 0


def _run(side: str, folder: Path, arguments: list[str]) -> dict[str, Result]:
    sys.stderr.write(f"testing the {side}: {folder / side}.log\n")
    with Testbed(f"conf-{os.getpid()}") as testbed:
        (host,) = testbed.up(1, SWARM_MODE_OPTIONS, [IMAGE])
        stand_in_for_hub(host)
        if side == "engine":
            return run_suite(host, side, folder, arguments)
        swarm = Swarm([host])
        swarm.form()
        swarm.cli("cluster", "update", "--policy", "privileged")  # an engine allows everything, too
        try:
            return run_suite(host, side, folder, arguments)
        finally:
            (folder / "node.log").write_text(swarm.describe(lines=100_000))


def _run_clients(side: str, folder: Path, names: list[str]) -> dict[str, Result]:
    sys.stderr.write(f"testing the {side} with {', '.join(names)}\n")
    results: dict[str, Result] = {}
    with Testbed(f"conf-{os.getpid()}") as testbed:
        hosts = testbed.up(3 if side == "cluster" else 1, images=[IMAGE], engine="28")
        if side == "cluster":
            swarm = Swarm(hosts, managers=1)
            swarm.form()
        for name in names:
            results |= run_client(name, hosts[0], side)
    (folder / f"{side}-clients.json").write_text(json.dumps(results, indent=2))
    return results


def _rows(results: dict[str, dict[str, Result]]) -> Iterator[list[str]]:
    """Yield the number of tests in each file, and how many of them passed on each side."""
    tests = {test for side in results.values() for test in side}
    passed = [{test for test in side if side[test].outcome == "passed"} for side in results.values()]
    yield ["FILE", "TESTS", *map(str.upper, results)]
    files = {test.partition("::")[0] for test in tests}
    rows = {file: {file} for file in sorted(files - CLIENTS.keys())}
    if rows:
        rows[f"all of {DOCKER_PY}"] = set(rows)
    rows |= {name: {name} for name in CLIENTS if name in files}
    for title, counted in rows.items():
        yield [title, *(str(sum(test.partition("::")[0] in counted for test in column)) for column in (tests, *passed))]


if __name__ == "__main__":
    sys.exit(main())
