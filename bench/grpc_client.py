"""Whether a gRPC client by the manual survives the loss of its manager: the Node.js programs of examples/grpc.

Cluster    three managers, and a worker that runs the programs and the containers
Faults     --faults kills and power losses, and --cuts partitions from the other managers. Each hits the manager
           that `watch.js` uses. Managers are restarted as needed, so that it leads in about half of each kind
Load       `deploy.js` all the time, in two loops: one adds a service without replicas, the other updates a container
Checked    the watch printed each added service once; its lines are those that a manager replays which the fault did
           not hit; it never listed again; every deploy succeeded, and each added service was created by its deploy
Measured   seconds from the fault until the watch has a stream at another manager, and the time of each deploy that adds
           a service
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from swarm_api.client.errors import ClientError

from bench.arena import IMAGE, Arena, hosts_up, parser
from bench.figures import Check, Figure, Limit, Report
from bench.raftswarm import MANAGER, MANAGERS, Raftswarm
from bench.side import BenchError, managers, wait_healthy
from testbed import faults
from testbed.errors import NotReached
from testbed.host import Host
from testbed.process import wait_until

EXAMPLE = Path(__file__).parents[1] / "examples" / "grpc"
PACKAGES = Path(sys.prefix) / "grpc-clients" / "node_modules"  # filled by scripts/setup
KILL, POWER_LOSS, CUT = "kill", "power loss", "partition"
PATIENCE_S = 90.0
POLL_S = 0.05
RESTARTS = 40
ADDED = 'services: {s${NUMBER}: {image: "IMAGE", deploy: {replicas: 0}}}'
UPDATED = """services:
  web:
    image: IMAGE
    command: [sleep, "1000000"]
    stop_signal: SIGKILL
    environment: {RELEASE: "${NUMBER}"}
    deploy: {placement: {constraints: [node.role == worker]}}
"""


@dataclass(frozen=True)
class Deploy:
    """One run of deploy.js."""

    took_s: float
    result: subprocess.CompletedProcess[str]


class Example:
    """The example's programs on a host, and what they have printed."""

    def __init__(self, host: Host, token: str) -> None:
        self._host = host
        self._folder = host.folder / "example"
        shutil.copytree(EXAMPLE, self._folder, ignore=shutil.ignore_patterns("node_modules", "swarm"))
        (self._folder / "node_modules").symlink_to(PACKAGES)
        self._access = self._folder / "swarm"
        host.run(["swarm-cli", "token", "unpack", self._access], stdin=token)
        self._log = self._folder / "watch.log"
        self.deploys: dict[str, list[Deploy]] = {"added": [], "updated": []}
        host.spawn(["node", self._folder / "watch.js", self._access], self._log)
        wait_until(lambda: bool(self.watched_address()), "the start of the watch", PATIENCE_S, POLL_S)

    def notes(self, start: str) -> list[str]:
        """Return the last words of the watch's notes that start like this."""
        return [line.split()[-1].rstrip(".") for line in self._log.read_text().splitlines() if line.startswith(start)]

    def watched_address(self) -> str:
        """Return the IP address of the manager of the watch's latest stream."""
        addresses = self.notes("Watching at")
        return addresses[-1].partition(":")[0] if addresses else ""

    def events(self) -> list[str]:
        """Return the watch's lines about changes."""
        return [line for line in self._log.read_text().splitlines() if " ACTION_" in line]

    @contextlib.contextmanager
    def deploying(self) -> Iterator[None]:
        """Deploy both stacks again and again."""
        stopped = threading.Event()
        with ThreadPoolExecutor() as pool:
            loops = [pool.submit(self._deploy, *stack, stopped) for stack in (("added", ADDED), ("updated", UPDATED))]
            try:
                yield
            finally:
                stopped.set()
        for loop in loops:
            loop.result()

    def _deploy(self, stack: str, text: str, stopped: threading.Event) -> None:
        file = self._folder / f"{stack}.yaml"
        for number in itertools.takewhile(lambda _: not stopped.is_set(), itertools.count()):
            file.write_text(text.replace("IMAGE", IMAGE).replace("${NUMBER}", str(number)))
            began = time.monotonic()
            command: list[str | Path] = ["node", self._folder / "deploy.js", self._access, stack, file]
            result = self._host.run(command, check=False, timeout_s=400)
            self.deploys[stack].append(Deploy(time.monotonic() - began, result))


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, faults=10, cuts=2).parse_args(argv)
    if not PACKAGES.is_dir() or not shutil.which("node"):
        raise BenchError("Node.js or the example's packages are missing: run scripts/test once, which installs them")
    rounds = [((KILL, POWER_LOSS)[number % 2], number % 4 < 2) for number in range(options.faults)]
    rounds += [(CUT, number % 2 == 0) for number in range(options.cuts)]
    report = Report("grpc_client")
    moves_s: dict[str, list[float]] = defaultdict(list)
    with hosts_up(options.testbed, MANAGERS + 1) as arena:
        side = Raftswarm(arena.hosts)
        side.form()
        side.start_daemon_at_boot()
        example = Example(arena.hosts[-1], arena.hosts[0].run(["swarm-cli", "token", "create"]).stdout)
        replay = Replay(side, int(example.notes("Listed at")[0]))
        with example.deploying():
            while rounds:
                victim, hits_leader = _prepare(side, example, replay, {leads for _, leads in rounds})
                fault = next(fault for fault, leads in rounds if leads == hits_leader)
                rounds.remove((fault, hits_leader))
                what = f"{fault} of {'the leader' if hits_leader else 'a follower'}"
                moves_s[what].append(_round(arena, side, example, fault, victim))
                print(f"  {what}: moved on after {moves_s[what][-1]:.2f} s", file=sys.stderr, flush=True)
                replay.read(apart_from=victim)
        replay.read()
        _wait_at_most(lambda: set(replay.events) <= set(example.events()), 20)
        report.checks += _checks(example, replay)
    limits = (Limit("worst", 12),)
    report.figures += [Figure(f"{what}, to the next stream", "s", s, limits=limits) for what, s in moves_s.items()]
    report.figures.append(Figure("a deploy that adds a service", "s", [run.took_s for run in example.deploys["added"]]))
    report.print()
    return 1 if report.failed else 0


class Replay:
    """The changes of services, read afterwards from one manager's local socket, in the form of the watch's lines."""

    def __init__(self, side: Raftswarm, version: int) -> None:
        self._side = side
        self.version = version
        self.events: list[str] = []

    def read(self, apart_from: Host | None = None) -> None:
        """Read up to the present. A manager that has restarted since the last reading may have forgotten a part."""
        witness = next(host for host in managers(self._side) if host is not apart_from)
        with self._side.client([witness]) as client:
            end = client.services.list().version
            with contextlib.closing(client.watch(["service"], resume_from=self.version)) as watch:
                for message in watch.messages():
                    for event in message.events:
                        name = event.object.service.spec.annotations.name
                        self.events.append(f"{message.version} {event.Action.Name(event.action)} {name}")
                    self.version = message.version
                    if self.version >= end:
                        return


def _prepare(side: Raftswarm, example: Example, replay: Replay, wanted: set[bool]) -> tuple[Host, bool]:
    """Return the host of the watch's manager and whether it leads. Restart managers until that answer is wanted."""
    for _ in range(RESTARTS):
        _wait_for_news(example)
        watched = next(host for host in side.hosts if host.address == example.watched_address())
        leader = side.leader()
        if (watched is leader) in wanted:
            return watched, watched is leader
        # If only leaders were restarted, the watch and the leadership could move to the same manager every time.
        restarted = random.choice(managers(side))
        stopped = side.processes_of_manager(restarted)
        restarted.kill(MANAGER, signal.SIGTERM)
        _wait_for_restart(side, restarted, stopped)
        replay.read(apart_from=restarted)
    raise BenchError(f"the watch's manager did not get the wanted role in {RESTARTS} restarts of managers")


def _round(arena: Arena, side: Raftswarm, example: Example, fault: str, victim: Host) -> float:
    """Keep up a fault until the watch goes on elsewhere, and repair it. Return the seconds until its next stream."""
    streams = len(example.notes("Watching at"))
    doomed = side.processes_of_manager(victim)
    began = time.monotonic()
    if fault == KILL:
        for pid in doomed:
            os.kill(pid, signal.SIGKILL)
    elif fault == POWER_LOSS:
        victim.power_off()
    else:
        faults.partition(arena.testbed.switch, [[victim], [host for host in managers(side) if host is not victim]])
    wait_until(lambda: len(example.notes("Watching at")) > streams, "the watch's next stream", PATIENCE_S, POLL_S)
    took_s = time.monotonic() - began
    _wait_for_news(example)
    if fault == CUT:
        faults.heal(arena.testbed.switch)
        wait_healthy(side)
    else:
        arena.testbed.power_on(victim)
        _wait_for_restart(side, victim, doomed)
    return took_s


def _wait_for_news(example: Example) -> None:
    seen = len(example.events())
    wait_until(lambda: len(example.events()) > seen, "the watch's next event", PATIENCE_S, POLL_S)


def _wait_for_restart(side: Raftswarm, host: Host, old_pids: Sequence[int]) -> None:
    def is_back() -> bool:
        if not set(side.processes_of_manager(host)) - set(old_pids):
            return False
        with side.client([host]) as client, contextlib.suppress(ClientError):
            return bool(client.nodes.list())
        return False

    wait_until(is_back, f"the return of {host.name}'s manager", PATIENCE_S, 0.2)
    wait_healthy(side)


def _wait_at_most(probe: Callable[[], bool], limit_s: float) -> None:
    with contextlib.suppress(NotReached):
        wait_until(probe, "", limit_s, POLL_S)


def _checks(example: Example, replay: Replay) -> list[Check]:
    printed = [line for line in example.events() if int(line.split()[0]) <= replay.version]
    missed = (Counter(replay.events) - Counter(printed)).total()
    doubled = (Counter(printed) - Counter(replay.events)).total()
    added = example.deploys["added"]
    names = [f"added_s{number}" for number in range(len(added))]
    created = [line.split()[-1] for line in printed if " ACTION_CREATE added_" in line]
    answered = sum(f"{name} ACTION_CREATED" in run.result.stdout for name, run in zip(names, added, strict=True))
    runs = [*added, *example.deploys["updated"]]
    failures = [run.result.stderr.strip() for run in runs if run.result.returncode != 0]
    lists = len(example.notes("Listed at"))
    return [
        Check("no event missed", missed == 0, f"{missed} of {len(replay.events)}"),
        Check("no event doubled", doubled == 0, str(doubled)),
        Check("events in order", printed == replay.events, f"{len(printed)} lines"),
        Check("each added service seen once", created == names, f"{len(created)} of {len(names)}"),
        Check("each created by its own deploy", answered == len(names), f"{answered} of {len(names)}"),
        Check("no deploy failed", not failures, " ".join([f"{len(failures)} of {len(runs)}", *failures])),
        Check("the watch listed once", lists == 1, str(lists)),
    ]


if __name__ == "__main__":
    sys.exit(main())
