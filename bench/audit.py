"""What the audit log costs a write: configs created with it and without, on one manager each, in turns.

Ours       a manager on loopback, its journal on a real disk. CLIENTS clients of the Python API create configs of 1 KB.
Floor      the same, started in such a way that it knows no caller, so that no change is recorded
Rows       creates a second, and the manager's CPU time for one; --rounds turns of --load-s seconds each
"""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_api.specs_pb2 import ConfigSpec

from bench.arena import parser
from bench.figures import Figure, Limit, Report
from bench.fleet import client_of
from testbed.process import cpu_seconds
from tests.integration.manager.processes import ManagerProcess, api_ports

CLIENTS = 8
_DATA = bytes(range(256)) * 4
_UNAUDITED = "from swarm_manager.control import writes; writes.calling = lambda: None; "
_RUN = "import sys; from swarm_manager.main import main; sys.exit(main())"


class UnauditedManager(ManagerProcess):
    """A manager that records no changes."""

    def start(self) -> None:
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen([sys.executable, "-c", _UNAUDITED + _RUN, "run", *self.flags], stderr=log)


def main(argv: Sequence[str] | None = None) -> int:
    options_of = parser(__doc__, rounds=20)
    options_of.add_argument("--load-s", type=float, default=1.0, help="default: 1")
    options = options_of.parse_args(argv)
    per_s: dict[str, list[float]] = {"with": [], "without": []}
    cpu_ms: dict[str, list[float]] = {"with": [], "without": []}
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        ports = api_ports(2)
        managers = {
            "with": stack.enter_context(_leading(ManagerProcess(Path(folder) / "with", ports[0]))),
            "without": stack.enter_context(_leading(UnauditedManager(Path(folder) / "without", ports[1]))),
        }
        names = (f"config-{number}" for number in itertools.count())
        for turn in range(options.rounds + 1):
            for which, manager in sorted(managers.items(), reverse=turn % 2 == 1):  # each is first as often
                created, spent_s = _load(manager, names, options.load_s)
                if turn:  # the first one warms up
                    per_s[which].append(created / options.load_s)
                    cpu_ms[which].append(spent_s / created * 1000)
    report = Report("audit")
    report.figures += [
        Figure(
            f"configs created, {CLIENTS} clients",
            "/s",
            per_s["with"],
            per_s["without"],
            "without",
            [Limit("ratio", least=0.95)],
        ),
        Figure(
            "manager's CPU time for one", "ms", cpu_ms["with"], cpu_ms["without"], "without", [Limit("ratio", 1.05)]
        ),
    ]
    report.print()
    return 1 if report.failed else 0


@contextlib.contextmanager
def _leading(manager: ManagerProcess) -> Iterator[ManagerProcess]:
    manager.init()
    manager.start()
    try:
        manager.wait_until_serving()
        yield manager
    finally:
        manager.stop()


def _load(manager: ManagerProcess, names: Iterator[str], load_s: float) -> tuple[int, float]:
    """How many configs were created, and how many seconds of CPU time the manager spent."""
    assert manager.process is not None
    before = cpu_seconds(manager.process.pid)
    end = time.monotonic() + load_s

    def create(client_number: int) -> int:
        with client_of([manager]) as client:
            for count in itertools.count():
                if time.monotonic() >= end:
                    return count
                spec = ConfigSpec(data=_DATA)
                spec.annotations.name = f"{client_number}-{next(names)}"
                client.configs.create(spec)
        raise AssertionError("unreachable")

    with ThreadPoolExecutor(CLIENTS) as pool:
        created = sum(pool.map(create, range(CLIENTS)))
    return created, cpu_seconds(manager.process.pid) - before


if __name__ == "__main__":
    sys.exit(main())
