"""No slot falls back onto a copy that a later release has converted, unless its old release still runs there.

A release's tag says which of its programs convert the volume when they start, and which crash: `3-web+migrate-web`.
"""

import random
from contextlib import suppress
from dataclasses import replace

import pytest
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest
from swarm_api.types_pb2 import Mount
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.core.state.objects import is_live
from swarm_manager.errors import ManagerError
from swarm_worker.core import effects, events

from tests.data_safety.oracle import Violation, require
from tests.data_safety.release_run import ReleaseRun, spec_of
from tests.data_safety.release_world import ReleaseHost, ReleaseWorld, release_of, role_of
from tests.data_safety.run import parse, seeded_run
from tests.sampling import sampled

VOLUME = "s_media"
SEEDS = 12


def number_of(task):
    return int(release_of(task).partition("-")[0])


def is_named(task, part):
    program = "run" if task.spec.one_off else role_of(task)
    return program in release_of(task).split("-")[part].split("+")


class ConvertingHost(ReleaseHost):
    def moves(self):
        yield from super().moves()
        for process in self.running():
            if process.task.spec.one_off or is_named(process.task, 2):
                yield lambda process=process: self.end(process, int(not process.task.spec.one_off))

    def _answer(self, call):
        if isinstance(call, effects.Prepare) and call.task.spec.one_off:
            self._answers.append(events.UserConnected(call.task.id))
        return super()._answer(call)


class BlindHost(ConvertingHost):
    def _answer(self, call):
        answer = super()._answer(call)
        return replace(answer, unchanged_mounts=("/data",)) if isinstance(call, effects.Compare) else answer


class ConvertingWorld(ReleaseWorld):
    host_class = ConvertingHost

    def new_host(self, name):
        return self.host_class(name, self._check_start, self.migrated)

    def submit(self, entry):
        known = self.snapshot
        outcome = super().submit(entry)
        for task in (self.snapshot.tasks.get(change.id) for change in entry.changes):
            if task is not None and task.falls_back and task.id not in known.tasks:
                self._check_fallback(known, task)
        return outcome

    def _check_start(self, host, process):
        if is_named(process.task, 1):
            host.disk[VOLUME].rows.add(f"{number_of(process.task)} {process.task.id}")

    def _check_stop(self, before, new):
        """The order of stops is not judged here."""

    def _check_fallback(self, known, task):
        """The leader is judged by what it knew of the old release's processes, but not of the files."""
        for host in (host for host in self.hosts.values() if VOLUME in host.disk):
            later = [row for row in host.disk[VOLUME].rows if int(row.split()[0]) > number_of(task)]
            started = (process.task for process in host.processes.values() if process.container.pid)
            unended = (one for one in started if one.id in known.tasks and is_live(known.tasks[one.id]))
            runs_there = any(number_of(one) == number_of(task) for one in unended)
            require(runs_there or not later, "converted data", f"{release_of(task)} returns after {later}")


class ConvertingRun(ReleaseRun):
    new_world = ConvertingWorld

    def take(self, step):
        verb, *words = step.command.split()
        with suppress(ManagerError):
            getattr(self, verb)(*(self.world.hosts.get(word, word) for word in words))
        self.world.settle() if step.moves is None else self.world.advance(step.moves)

    def begin(self, replicas, others):
        self._replicas, self._others = replicas, others.split("+")
        self.release("none", "none")

    def release(self, converting, crashing):
        self._releases += 1
        tag = f"{self._releases}-{converting}-{crashing}"
        web = self._spec("web", tag, replicas=self._replicas)
        specs = [web]
        if "run" in converting:
            job = one_off_spec(web, RunStart())
            job.annotations.name = f"s_web_run_{self._releases:06}"
            self._manager.request(CreateServiceRequest(spec=job))
            self.world.settle()
        if "worker" in self._others:
            specs.append(self._spec("worker", tag, replicas="1"))
        if "migrate" in self._others:
            specs.append(self._spec("migrate", tag, replicas="1", restart="none"))
            web.depends_on.add(service="s_migrate", condition="CONDITION_COMPLETED")
        self._manager.request(DeployStackRequest(name="s", services=specs))

    def restart_daemon(self, host):
        host.restart_daemon()

    def _spec(self, role, tag, **options):
        spec = spec_of(role, tag, "replicated", parallelism="1", constraint="node.hostname==n1", **options)
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=VOLUME, target="/data")
        return spec


def serving_after(story, seed=0):
    with seeded_run(seed, ConvertingRun) as run:
        for step in parse(story):
            run.take(step)
        run.world.settle()
        return sorted(release for release in run.world.serving().values() if release.endswith("-none"))


@pytest.mark.parametrize(
    ("story", "serving"),
    [
        ("begin 1 migrate+worker; release none web+worker", ["1-none-none"]),
        ("begin 2 none; release web web", ["1-none-none"] * 2),
        ("begin 1 migrate; release migrate web", []),
        ("begin 1 none; release run web", []),
    ],
)
def test_what_serves_after_a_crash(story, serving):
    assert serving_after(story) == serving


@pytest.mark.parametrize("converting", ["web", "migrate", "run"])
def test_the_oracle_notices_a_node_that_overlooks_a_change(monkeypatch, converting):
    monkeypatch.setattr(ConvertingWorld, "host_class", BlindHost)
    with pytest.raises(Violation, match="converted data"):
        serving_after(f"begin 1 migrate; release {converting} web")


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=2))
def test_random_releases(seed):
    draw = random.Random(seed)
    steps = [f"begin {draw.choice('112')} {draw.choice(['none', 'migrate', 'worker', 'migrate+worker'])}"]
    for _ in range(3):
        converting = draw.choice(["none", "none", "web", "worker", "migrate", "run"])
        crashing = draw.choice(["web", "web", "web+worker", "worker", "none"])
        steps.append(f"release {converting} {crashing} +{draw.randrange(150)}")
        steps.append(draw.choice(["restart_daemon n1", "reboot n1", "failover 1", "crash worker 1"]))
    serving_after("; ".join(steps), seed)
