"""Plays deploys of two to four services, of which any may change, fail, lack its image, be renamed or move.

The wait, the listing and the history never contradict each other, and a good release repairs whatever came before.
"""

from contextlib import suppress
from dataclasses import dataclass

from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    DeployStackRequest,
    RollbackStackRequest,
    UpdateServiceRequest,
)
from swarm_api.types_pb2 import Mount
from swarm_manager.errors import ManagerError
from swarm_manager.leader.revision_judge import with_outcome

from tests.data_safety.answers import answers_of, check_agreement
from tests.data_safety.oracle import require
from tests.data_safety.release_run import ReleaseRun, spec_of
from tests.data_safety.release_world import release_of
from tests.data_safety.stack_world import LOOKS_UP, PinningManager, StackWorld
from tests.scenarios.script import apply_options

FIRST_EPISODE = "stack {shape} {link} {replicas} {setting} {first}"
#: In `deploy 0=good 1=renamed+crashes`, a number is a place in the shape. Each service calls the next one.
EPISODES = (
    "deploy {one}={kind}",
    "deploy all=good {one}={kind}",
    "deploy all=good {one}={bad} {other}={kind}",
    "deploy all=good 1={bad}; deploy 0=good",
    "deploy all=good 1={bad}; service-rollback 1",
    "deploy all=good {one}=unpushed; push",
    "deploy all=good {one}=unpushed; service-rollback {one}",
    "deploy {one}=renamed+{kind}",
    "deploy all=good {one}=renamed+{bad}",
    "deploy all=moved {one}={kind}",
    "deploy all=good {one}=moved; deploy {one}=moved",
    "deploy {one}=moved",
    "deploy all={kind}; pause {one}; resume {one}",
    "deploy all=good {one}={bad}; stack-rollback",
    "deploy all=good",
    "restart {one}",
    "stop {one}; start",
    "crash {one}",
    "drain {host}; activate {host}",
    "cut {host}; heal {host}",
)
_BAD = ("crashes", "crashes", "deaf", "dies-early", "dies-late", "quits", "unpushed")
WORDS = {
    "shape": ("front,api", "front,db", "peer,peer", "front,api,db", "front,migrate,db", "front,api,job,db"),
    "link": ("started", "started", "healthy", "restart", "optional", "none", LOOKS_UP),
    "replicas": ("1", "1", "1", "2", "3", "global"),
    "setting": (
        *["order=stop-first"] * 4,
        "order=start-first",
        "order=start-first,max_replicas_per_node=1",
        "on_failure=rollback",
        "on_failure=continue",
        "parallelism=2,delay=3",
        "update_canary=1",
    ),
    "first": (*["good"] * 8, "dies-late", "crashes"),
    "one": "001123",
    "other": "012",
    "kind": ("good", "good", "good", "slow", *_BAD),
    "bad": _BAD,
}
_ONE_SHOTS = ("migrate", "job")
_OBSERVED_S = 75  # longer than a task may take to listen
_REPAIR_S = 900


@dataclass
class Member:
    """A service as the compose file has it."""

    role: str
    name: str
    release: str = ""
    network: str = "s_default"

    @property
    def image(self):
        return f"{self.role}/{'migrate' if self.role in _ONE_SHOTS else 'web'}:{self.release}"

    def change(self, how, number):
        if how == "renamed":
            self.name = f"{self.name.partition('-')[0]}-{number}"
        elif how == "moved":
            self.network = f"s_net{number}"
        elif self.role in _ONE_SHOTS and how not in ("good", "slow", "unpushed"):
            self.release = f"{number}-unmigrated"
        else:
            self.release = f"{number}-{how}"


class StackRun(ReleaseRun):
    new_world = StackWorld
    new_manager = PinningManager

    def take(self, step):
        verb, *words = step.command.split()
        with suppress(ManagerError):
            getattr(self, verb.replace("-", "_"))(*(self.world.hosts.get(word, word) for word in words))
        if step.moves is not None and verb != "stack":
            self.world.advance(step.moves)
            return
        for _ in self.world.moments(_OBSERVED_S):
            check_agreement(answers_of(self.world))

    def _record_outcomes(self, moment):
        view = self.world.snapshot
        if any(with_outcome(view, stack, self.world.now_ns) for stack in view.stacks.values()):
            check_agreement(answers_of(self.world))
            super()._record_outcomes(moment)
        self._judged_at = moment

    # Commands

    def stack(self, shape, link, replicas, setting, first="good"):
        self._members = [Member(role, f"{role}{place}") for place, role in enumerate(shape.split(","))]
        self._link, self._replicas = link, replicas
        self._options = {"parallelism": "1"} | dict(option.split("=") for option in setting.split(","))
        self.deploy("all=good", f"0={first}")

    def deploy(self, *changes):
        self._releases += 1
        for place, _, hows in (change.partition("=") for change in changes):
            for member in self._members if place == "all" else [self._member(place)]:
                for how in hows.split("+"):
                    member.change(how, self._releases)
        for member in self._members:
            if not member.release.endswith("unpushed"):
                self.world.push(member.image)
        networks = [{"annotations": {"name": name}} for name in sorted({member.network for member in self._members})]
        specs = map(self._spec, range(len(self._members)))
        self._manager.request(DeployStackRequest(name="s", services=specs, networks=networks, prune=True))

    def push(self):
        for member in self._members:
            self.world.push(member.image)
        self.look()

    def look(self):
        self._manager.look_for_images()

    def stack_rollback(self):
        self._manager.request(RollbackStackRequest(id="s"))

    def service_rollback(self, place):
        super().service_rollback(self._member(place).name)

    def pause(self, place):
        self._command(place, UpdateServiceRequest.COMMAND_PAUSE)

    def resume(self, place):
        self._command(place, UpdateServiceRequest.COMMAND_RESUME)

    def restart(self, place):
        self._change(ChangeServicesRequest.ACTION_RESTART, self._member(place).name)

    def stop(self, place):
        super().stop(self._member(place).name)

    def crash(self, place):
        for host in self.world.hosts.values():
            for process in host.running():
                if process.task.service_annotations.name == f"s_{self._member(place).name}":
                    host.end(process, 3)
                    return

    def recover(self):
        """All machines return. A good release must then replace all that runs."""
        world = self.world
        for host in world.hosts.values():
            if host.is_cut:
                self.heal(host)
            self.activate(host)
        world.wait(1)
        self.deploy("all=good")
        for _ in world.moments(_REPAIR_S):
            if "update_canary" in self._options:
                with suppress(ManagerError):
                    self._command("0", UpdateServiceRequest.COMMAND_PROMOTE)
            answers = answers_of(world)
            check_agreement(answers)
            waits = answers.wait.progress
            open_waits = {name: one.reason for name, one in waits.items() if one.verdict != one.VERDICT_CONVERGED}
            running = {release_of(process.task) for host in world.hosts.values() for process in host.running()}
            if not open_waits and running == {f"{self._releases}-good"}:
                return
        require(False, "repair", f"{sorted(running)} run after a good release: {open_waits}")

    def _member(self, place):
        return self._members[int(place) % len(self._members)]

    def _command(self, place, command):
        self._manager.request(UpdateServiceRequest(id=f"s_{self._member(place).name}", command=command))

    def _spec(self, place):
        member, called = self._members[place], self._members[place + 1 : place + 2]
        spec = self._front(member) if place == 0 else self._backend(member)
        spec.task.container.args.extend(["80", self._link])
        for network in sorted({member.network, *(other.network for other in called)}):
            spec.task.networks.add(target=network, aliases=[member.name, f"place{place}"])
        for other in called:
            self._add_dependency(spec, other)
        return spec

    def _front(self, member):
        mode = "global" if self._replicas == "global" else "replicated"
        spec = spec_of(member.name, "", mode, image=member.image, **self._options)
        if mode == "global":
            spec.task.placement.max_replicas = 0
        else:
            spec.replicated.replicas = int(self._replicas)
        if member.role == "front":
            spec.endpoint.ports.add(published_port=8080, target_port=80)
        return spec

    def _backend(self, member):
        mode = "replicated_job" if member.role == "job" else "replicated"
        spec = spec_of(member.name, "", mode, image=member.image, replicas="1")
        if member.role in _ONE_SHOTS:
            apply_options(spec, {"restart": "none"})
        if member.role != "job" and "on_failure" in self._options:
            apply_options(spec, self._options)
        if member.role == "db":
            spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="s_rows", target="/data")
        return spec

    def _add_dependency(self, spec, needed):
        if needed.role in _ONE_SHOTS:
            apply_options(spec, {"depends": f"s_{needed.name}:completed"})
        elif self._link not in ("none", LOOKS_UP):
            apply_options(spec, {"depends": f"s_{needed.name}:{'healthy' if self._link == 'healthy' else 'started'}"})
            spec.depends_on[0].restart = self._link == "restart"
            spec.depends_on[0].optional = self._link == "optional"
