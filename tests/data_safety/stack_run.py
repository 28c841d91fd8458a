"""Plays deploys of two to four services, of which any may change, fail, lack its image, be renamed or move.

The wait, the listing and the history never contradict each other, and a good release repairs whatever came before.
What they say is also compared with what runs (`evidence.py`).
"""

from contextlib import suppress
from dataclasses import dataclass

from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    CreateServiceRequest,
    DeployStackRequest,
    RollbackStackRequest,
    UpdateServiceRequest,
)
from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.kinds import SERVICE, name_of
from swarm_api.types_pb2 import Mount
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.errors import ManagerError
from swarm_manager.leader.revision_judge import with_outcome

from tests.data_safety.answers import answers_of, check_agreement
from tests.data_safety.evidence import check_ports, check_report, check_traffic
from tests.data_safety.oracle import require
from tests.data_safety.release_run import ReleaseRun, spec_of
from tests.data_safety.release_world import release_of
from tests.data_safety.stack_world import (
    CHECK_INTERVAL_S,
    LOOKS_UP,
    NEEDS_RUN,
    UNCALLED,
    PinningManager,
    StackWorld,
    image_of,
    service_of,
)
from tests.scenarios.script import apply_options

FIRST_EPISODE = "stack {shape} {link} {replicas} {setting} {first} {trait}"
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
    "deploy all=good; stack-rollback; crash {one}",
    "deploy all=good",
    "deploy all=good {one}=needs-run; run {one}",
    "migrate-late {one}",
    "deploy 0=republished+{kind}; close-ports",
    "lose-port {one}",
    "scale {count}",
    "reboot {host}",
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
    "trait": ("plain", "plain", "checked", UNCALLED),
}
_ONE_SHOTS = ("migrate", "job")
_MAY_RUN_ONE_SHOTS = ("deploy", "migrate-late", "lose-port", "restart", "recover")
_OBSERVED_S = 75  # longer than a slow program takes to listen
_REPAIR_S = 900
_CRASH_S = 20  # enough for a release to crash and fall back


@dataclass
class Member:
    """A service as the compose file has it."""

    role: str
    name: str
    release: str = ""
    network: str = "s_default"
    port: int = 8080

    @property
    def image(self):
        return f"{self.role}/{'migrate' if self.role in _ONE_SHOTS else 'web'}:{self.release}"

    def change(self, how, number):
        if how == "renamed":
            self.name = f"{self.name.partition('-')[0]}-{number}"
        elif how == "republished":
            self.port = 8080 + number
        elif how == "moved":
            self.network = f"s_net{number}"
        elif self.role in _ONE_SHOTS and how not in ("good", "slow", "unpushed"):
            self.release = f"{number}-unmigrated"
        else:
            self.release = f"{number}-{how}"


class StackRun(ReleaseRun):
    new_world = StackWorld
    new_manager = PinningManager

    def __init__(self, loop):
        super().__init__(loop)
        self._commands = 0
        self._was_observed = False  # the previous step had time to take effect
        self._before = {}  # the image of each service, if this step deploys to a stack that works
        self._spared = []  # the processes that the plan of that deploy leaves alone
        self._skipped = {}  # the ids of the tasks of each one-shot, when a rollback changed it

    def take(self, step):
        self._before, self._spared = {}, []
        verb, *words = step.command.split()
        if verb in _MAY_RUN_ONE_SHOTS:
            self._skipped = {}
        with suppress(ManagerError):
            getattr(self, verb.replace("-", "_"))(*(self.world.hosts.get(word, word) for word in words))
        self._was_observed = step.moves is None or verb == "stack"
        if self._was_observed:
            self._observe(_OBSERVED_S)
        else:
            self.world.advance(step.moves)

    def _observe(self, seconds):
        for _ in self.world.moments(seconds):
            answers = answers_of(self.world)
            check_agreement(answers)
            check_ports(self.world, answers.listing)
            check_traffic(self.world)
            check_report(self.world, answers.wait, self._before)
            for name, known in self._skipped.items():
                require(self._task_ids(name) <= known, "runs once", f"{name} has got a task after a rollback")
            for process in self._spared:
                require(process.runs, "restarts are planned", f"the plan did not name {service_of(process)}")

    def _task_ids(self, name):
        return {task.id for task in self.world.snapshot.tasks.values() if task.service_annotations.name == name}

    def _working_images(self):
        """Return the image of each server if the whole file runs and is good, so that no earlier step interferes."""
        images = {f"s_{member.name}": member.image for member in self._members if member.role not in _ONE_SHOTS}
        running, targets = self.world.running(), self.world.traffic_targets()
        is_whole = {(service_of(process), image_of(process)) for process in running} == set(images.items())
        is_good = all(member.release.endswith("good") for member in self._members)
        serves = all(process.task.id in targets for process in running)
        return images if is_whole and is_good and serves and self._was_observed and self._is_undisturbed() else {}

    def _record_outcomes(self, moment):
        view = self.world.snapshot
        if any(with_outcome(view, stack, self.world.now_ns) for stack in view.stacks.values()):
            check_agreement(answers_of(self.world))
            super()._record_outcomes(moment)
        self._judged_at = moment

    # Commands

    def stack(self, shape, link, replicas, setting, first="good", trait="plain"):
        self._members = [Member(role, f"{role}{place}") for place, role in enumerate(shape.split(","))]
        self._link, self._replicas, self._trait = link, replicas, trait
        self._options = {"parallelism": "1"} | dict(option.split("=") for option in setting.split(","))
        self.deploy("all=good", f"0={first}")

    def deploy(self, *changes):
        before = self._working_images()
        self._releases += 1
        for place, _, hows in (change.partition("=") for change in changes):
            for member in self._members if place == "all" else [self._member(place)]:
                for how in hows.split("+"):
                    member.change(how, self._releases)
        for member in self._members:
            if not member.release.endswith("unpushed"):
                self.world.push(member.image)
        networks = [{"annotations": {"name": name}} for name in sorted({member.network for member in self._members})]
        specs = list(map(self._spec, range(len(self._members))))
        file = {"name": "s", "services": specs, "networks": networks, "prune": True}
        if before:
            plan = self._manager.request(DeployStackRequest(**file, dry_run=True))
            named = {change.name for change in plan.changes if change.tasks or change.action == change.ACTION_REMOVED}
            self._spared = [process for process in self.world.running() if service_of(process) not in named]
        self._manager.request(DeployStackRequest(**file))
        self._before = before

    def run(self, place):
        if service := self.world.snapshot.named(SERVICE, f"s_{self._member(place).name}"):
            self._commands += 1
            spec = one_off_spec(service.spec, RunStart())
            spec.annotations.name = f"{service.spec.annotations.name}_run_{self._commands:06}"  # not a random one
            self._manager.request(CreateServiceRequest(spec=spec))

    def migrate_late(self, place):
        """A release crashes until a `run` has migrated its database. Then the same file is deployed again."""
        member = self._member(place)
        self.deploy(f"{place}={NEEDS_RUN}")
        has_defaults = not self._options.keys() & {"on_failure", "update_canary"}
        falls_back = self._before and has_defaults and member.role not in ("db", *_ONE_SHOTS)
        self._observe(_CRASH_S)
        self.run(place)
        if falls_back:
            self._observe(_CRASH_S)
            images = self._listening_images(member)
            require(images == {self._before[f"s_{member.name}"]}, "waits for a deploy", f"{images} listen after a run")
            self.deploy()
            self._observe(_OBSERVED_S)
            images = self._listening_images(member)
            require(images == {member.image}, "goes on", f"{images} listen after the second deploy")

    def _listening_images(self, member):
        return {image_of(process) for process in self.world.listeners() if service_of(process) == f"s_{member.name}"}

    def lose_port(self, place):
        """Deploy a release that never listens, and wait until its time is up."""
        self.deploy(f"{place}=deaf")
        self._observe(int(LISTEN_TIMEOUT_S))

    def close_ports(self):
        """`--publish-rm` for each port that is open, although no service asks for it any more."""
        services = list(self.world.snapshot.services.values())
        asked = {port.published_port for service in services for port in service.spec.endpoint.ports}
        if old := self.world.published_ports() - asked:
            ports = [{"published_port": port, "target_port": 80} for port in sorted(old)]
            command = UpdateServiceRequest.COMMAND_CLOSE_PORTS
            for key in sorted(service.id for service in services if service.spec.endpoint.ports):
                self._manager.request(UpdateServiceRequest(id=key, command=command, close_ports=ports))
            self.world.wait(1)
            require(not old & self.world.published_ports(), "closes at once", f"one of {old} is still open")

    def scale(self, replicas):
        if self._replicas != "global":
            super().scale(self._member(0).name, replicas)

    def push(self):
        for member in self._members:
            self.world.push(member.image)
        self.look()

    def look(self):
        self._manager.look_for_images()

    def stack_rollback(self):
        before = {name_of(service): service.spec.task.container for service in self.world.snapshot.services.values()}
        self._manager.request(RollbackStackRequest(id="s"))
        for service in self.world.snapshot.services.values():
            name, container = name_of(service), service.spec.task.container
            if "/migrate:" in container.image and not service.spec.task.one_off and before.get(name) != container:
                self._skipped[name] = self._task_ids(name)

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
        for host in self.world.hosts.values():
            host.served.clear()  # data count as new after a stop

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
            running = {release_of(process.task) for process in world.running()}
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
        spec.task.container.args.extend(["80", self._link, self._trait])
        if self._trait == "checked" and member.role not in _ONE_SHOTS:
            spec.task.container.healthcheck.test[:] = ["CMD", "listens"]
            spec.task.container.healthcheck.interval.FromSeconds(CHECK_INTERVAL_S)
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
            spec.endpoint.ports.add(published_port=member.port, target_port=80)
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
