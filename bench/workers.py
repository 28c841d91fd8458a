"""How three managers fare with many workers: real managers with real disks, workers that only pretend to run.

Services   as compose gives them: every three share a network, and the first of these publishes a port. In every third
           network the second has a route. With --plain they have none of that
Measured   join      seconds and the leader's CPU until all workers have a session
           create    seconds until all tasks (--services services of --replicas each) are known to run, and
                     the leader's CPU until all workers have learnt of them, and the sessions lost
           rest      CPU of each manager as a share of one core, over --rest-s seconds, with every worker's heartbeat
                     once a second (beyond 500 workers: 500 a second together); and its resident memory
           replace   the leader's CPU, beyond that at rest, for a task with a published port that is restarted
           lost      seconds until all tasks run again after the worker with the most tasks fell silent (it is
                     given up after three heartbeats' time)
           scale     seconds until one service has twice its replicas
           failover  seconds from kill -9 of the leader to the next accepted create, and until all workers have
                     a session again; then, after --watch-s seconds more, the nodes that were down at any moment since
                     the kill, and the tasks that were replaced; and the new leader's memory
Fails      on an election, a false alarm or a moved task in any phase but lost and failover (bench/calm.py), and on
           a node that was down or a task that moved after the failover
Short      --until replace --rest-s 10, or --at-once --until join
Clock      starts right before the request or the fault; stops when the last worker has the leader's word that its
           report is committed
Fake       a worker's engine: tasks take 0.1 s to start. Sessions, certificates and reports are a worker's own (see
           bench/fake_workers.py), in --processes processes that share the machine's cores with the managers
Disk       the managers' journals are in --folder, and every commit is synced
"""

from __future__ import annotations

import argparse
import contextlib
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarm_api.client.client import Client, replicated
from swarm_api.client.errors import ClientError
from swarm_api.specs_pb2 import NetworkSpec, ServiceSpec
from swarm_api.types_pb2 import Annotations

from bench.calm import judged
from bench.figures import Check, Figure, Limit, Report
from bench.fleet import PROCESSES, Fleet, client_of, managers_up, pid_of, placed_tasks, ready_since
from bench.side import BenchError
from testbed.process import cpu_seconds, resident_bytes
from tests.integration.manager.processes import ManagerProcess

JOIN_S, CREATE_S, SETTLE_S = 360.0, 240.0, 5.0
QUIET_S = 4.0  # longer than the leader of 500 nodes holds back news
REPLACED_TASKS = 5
SERVICES_OF_NETWORK, SERVICES_OF_ROUTE = 3, 9
CREATE_LIMIT = (Limit("worst", 60.0),)
CPU_LIMIT = (Limit("worst", 50.0),)
MEMORY_LIMIT = (Limit("worst", 700.0),)
PHASES = ("join", "create", "rest", "replace", "lost", "scale", "failover")
NONE = (Limit("worst", 0.0),)


@dataclass(frozen=True)
class Spent:
    """Processor seconds of each manager and of all at one moment."""

    at_s: float
    of: dict[int, float]

    @staticmethod
    def now(managers: Sequence[ManagerProcess]) -> Spent:
        return Spent(time.monotonic(), {pid: cpu_seconds(pid) for pid in map(pid_of, managers)})


class Scale:
    """One run: the cluster under measurement and what was found."""

    def __init__(self, managers: list[ManagerProcess], fleet: Fleet, options: argparse.Namespace) -> None:
        self.report = Report("workers")
        self._managers = managers
        self._fleet = fleet
        self._options = options
        self._client: Client = client_of(managers)
        self._tasks = options.services * options.replicas
        self._share_at_rest = 0.0  # of a core, that the leader uses

    def run(self) -> None:
        """Everything in turn; the workers end with it."""
        try:
            self._measure()
        finally:
            self._fleet.stop()

    def _measure(self) -> None:
        steps = (self._join, self._create, self._rest, self._replace, self._lose, self._scale, self._fail_over)
        for step in steps[: PHASES.index(self._options.until) + 1]:
            if step in (self._lose, self._fail_over):  # these cause what the judge looks for
                step()
                continue
            phase = PHASES[steps.index(step)]
            replaced = REPLACED_TASKS if phase == "replace" else 0
            with judged(self._managers, phase, self.report.checks, replaced=replaced, is_watched=phase != "rest"):
                step()

    def _join(self) -> None:
        workers, began_ns = self._options.workers, time.time_ns()
        leader = pid_of(self._leader())
        spent_s = cpu_seconds(leader)
        at_ns = self._fleet.wait(lambda now: now.sessions == workers, f"{workers} workers' sessions", JOIN_S)
        self._took(f"{workers} workers join", began_ns, at_ns)
        self._add("join: CPU seconds of the leader", "s", [cpu_seconds(leader) - spent_s])

    def _create(self) -> None:
        leader, before, began_ns = self._leader(), Spent.now(self._managers), time.time_ns()
        opened = self._fleet.now().opened
        for number in range(self._options.services):
            self._client.services.create(self._prepare_service(number))
        accepted_ns = time.time_ns()
        at_ns = self._wait_running(self._tasks)
        self._took(f"{self._options.services} services created", began_ns, accepted_ns)
        self._took(f"create to {self._tasks} tasks running", began_ns, at_ns, CREATE_LIMIT)
        self._wait_until_quiet()
        after = Spent.now(self._managers)
        used_s = after.of[pid_of(leader)] - before.of[pid_of(leader)]
        self._add("create: CPU seconds of the leader", "s", [used_s])
        self._add("create: sessions lost", "", [self._sessions_lost(opened)], NONE)

    def _prepare_service(self, number: int) -> ServiceSpec:
        """Return the spec of a service, and create its network if it is the first there."""
        name, network = f"s{number}", f"n{number // SERVICES_OF_NETWORK}"
        if self._options.plain:
            return replicated(name, "app:1", replicas=self._options.replicas)
        routes = [f"{name}.test:80"] if number % SERVICES_OF_ROUTE == 1 else []
        spec = replicated(name, "app:1", replicas=self._options.replicas, routes=routes)
        spec.task.networks.add(target=network)
        if number % SERVICES_OF_NETWORK == 0:
            self._client.networks.create(NetworkSpec(annotations=Annotations(name=network)))
            spec.endpoint.ports.add(target_port=80)
        return spec

    def _rest(self) -> None:
        time.sleep(SETTLE_S)
        leader, before = self._leader(), Spent.now(self._managers)
        time.sleep(self._options.rest_s)
        after = Spent.now(self._managers)
        share = {p: 100 * (after.of[p] - before.of[p]) / (after.at_s - before.at_s) for p in before.of}
        led = share.pop(pid_of(leader))
        self._share_at_rest = led / 100
        self._add("rest: CPU of the leader", "% of a core", [led], CPU_LIMIT)
        self._add("rest: CPU of the followers", "% of a core", list(share.values()))
        self._add("rest: memory of the leader", "MiB", [_memory_mib(leader)], MEMORY_LIMIT)
        followers = [_memory_mib(manager) for manager in self._managers if manager is not leader]
        self._add("rest: memory of the followers", "MiB", followers, MEMORY_LIMIT)

    def _replace(self) -> None:
        leader, opened = pid_of(self._leader()), self._fleet.now().opened
        used_s, took_s = [], []
        for task in self._client.tasks.list(service="s0")[:REPLACED_TASKS]:
            before, began_ns = Spent.now(self._managers), time.time_ns()
            took_s.append((self._restart(task.id) - began_ns) / 1e9)
            self._wait_until_quiet()
            after = Spent.now(self._managers)
            at_rest_s = self._share_at_rest * (after.at_s - before.at_s)
            used_s.append(after.of[leader] - before.of[leader] - at_rest_s)
        self._add("a task restarted, to its successor running", "s", took_s)
        self._add("replace: CPU seconds of the leader", "s", used_s)
        self._add("replace: sessions lost", "", [self._sessions_lost(opened)], NONE)

    def _restart(self, task_id: str) -> int:
        stopped = self._fleet.now().stopped
        self._client.services.restart("s0", [task_id])
        return self._fleet.wait(lambda now: now.stopped > stopped and now.running == self._tasks, "a restart", CREATE_S)

    def _lose(self) -> None:
        began_ns = time.time_ns()
        self._fleet.silence()
        self._fleet.wait(lambda now: now.running < self._tasks, "the loss of a worker", 10)
        self._took("a worker lost, to all tasks running", began_ns, self._wait_running(self._tasks))

    def _scale(self) -> None:
        began_ns = time.time_ns()
        more = self._options.replicas
        self._client.services.scale("s0", 2 * more)
        self._tasks += more
        self._took(f"a service scaled from {more} to {2 * more}", began_ns, self._wait_running(self._tasks))

    def _fail_over(self) -> None:
        doomed = self._leader()
        survivors = [manager for manager in self._managers if manager is not doomed]
        ready, placed = ready_since(self._client), placed_tasks(self._client)
        before, spent, began_ns = self._fleet.now(), Spent.now(survivors), time.time_ns()
        doomed.kill(signal.SIGKILL)
        refused = self._create_persistently("after")
        self._took("leader killed, to the next accepted create", began_ns, time.time_ns())
        self._say(f"{refused} refusals")
        self._tasks += 1
        try:
            self._took("leader killed, to all workers' new sessions", began_ns, self._fleet.wait_returned(before, 60))
            used, leader = Spent.now(survivors), pid_of(self._leader())
            self._add("failover: CPU seconds of the new leader", "s", [used.of[leader] - spent.of[leader]])
            time.sleep(self._options.watch_s)
        finally:
            after = self._fleet.now()
            self._add("failover: memory of the new leader", "MiB", [_memory_mib(self._leader())], MEMORY_LIMIT)
            self._add("failover: sessions opened", "", [after.opened - before.opened])
            self._add("failover: assignments sent", "", [after.assignments - before.assignments])
            self._add("failover: statuses reported", "", [after.reports - before.reports])
            down, moved = len(ready - ready_since(self._client)), len(placed - placed_tasks(self._client))
            seen = f"{down} nodes down, {moved} tasks moved"
            self.report.checks.append(Check("failover: the workers stay as they are", not (down or moved), seen))
        self._wait_running(self._tasks)
        lost = self._options.workers - len(ready)
        self.report.checks.append(Check("only the silent worker was down before", lost == 1, f"{lost} down"))

    # ------------------------------------------------------------------------------------------ means

    def _leader(self) -> ManagerProcess:
        leader_id = self._client.info().leader_id
        return next(manager for manager in self._managers if manager.node_id == leader_id)

    def _wait_running(self, tasks: int) -> int:
        return self._fleet.wait(lambda now: now.running == tasks, f"{tasks} running tasks", CREATE_S)

    def _wait_until_quiet(self) -> None:
        told = None
        while told != (told := self._fleet.now().assignments):
            time.sleep(QUIET_S)

    def _sessions_lost(self, opened_before: int) -> int:
        now = self._fleet.now()
        return now.opened - opened_before + now.joined - now.sessions

    def _create_persistently(self, name: str) -> int:
        for refused in range(1000):
            try:
                self._client.services.create(replicated(name, "app:1"))
            except ClientError:
                time.sleep(0.01)
            else:
                return refused
        raise BenchError("no create was accepted after the fail-over")

    def _took(self, what: str, began_ns: int, at_ns: int, limits: Sequence[Limit] = ()) -> None:
        self._add(what, "s", [(at_ns - began_ns) / 1e9], limits)

    def _add(self, what: str, unit: str, values: Sequence[float], limits: Sequence[Limit] = ()) -> None:
        self.report.figures.append(Figure(what, unit, values, limits=limits))
        self._say(f"{what}: {', '.join(f'{value:.2f}' for value in values)} {unit}")

    def _say(self, text: str) -> None:
        print(f"  {text}", file=sys.stderr, flush=True)


def _memory_mib(manager: ManagerProcess) -> float:
    return resident_bytes(pid_of(manager)) / 2**20


def main(argv: Sequence[str] | None = None) -> int:
    options = _parser().parse_args(argv)
    with _folder(options) as folder, managers_up(folder) as managers:
        fleet = Fleet(managers, options.workers, folder, options.processes, at_once=options.at_once)
        scale = Scale(managers, fleet, options)
        reached = _run(scale)
    scale.report.print()
    return 1 if scale.report.failed or not reached else 0


def _run(scale: Scale) -> bool:
    """Whether all could be measured; else it is said why not, and what was measured before stands."""
    try:
        scale.run()
    except (BenchError, ClientError) as error:
        print(f"bench workers: {error}", file=sys.stderr)
        return False
    return True


@contextlib.contextmanager
def _folder(options: argparse.Namespace) -> Iterator[Path]:
    if options.keep_logs is not None:
        options.keep_logs.mkdir(parents=True)
        yield options.keep_logs
        return
    with tempfile.TemporaryDirectory(prefix="workers-", dir=options.folder) as name:
        yield Path(name)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    numbers = {"workers": 500, "services": 300, "replicas": 10, "rest-s": 60, "watch-s": 30, "processes": PROCESSES}
    for name, number in numbers.items():
        parser.add_argument(f"--{name}", type=int, default=number, help=f"default: {number}")
    parser.add_argument("--plain", action="store_true", help="services without networks, ports and routes")
    parser.add_argument("--at-once", action="store_true", help="all workers join at the same moment")
    parser.add_argument("--until", choices=PHASES, default=PHASES[-1], help="the last phase (default: failover)")
    parser.add_argument("--folder", default="/var/tmp", help="on a real disk (default: /var/tmp)")
    parser.add_argument("--keep-logs", type=Path, help="put disks and logs into this folder, and leave them there")
    return parser


if __name__ == "__main__":
    sys.exit(main())
