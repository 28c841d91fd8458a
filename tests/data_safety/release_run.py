"""Plays good and bad releases of an application with a migration, among the faults of `Run`."""

from contextlib import suppress

from swarm_api.control_pb2 import ChangeServicesRequest, DeployStackRequest, RollbackStackRequest, UpdateServiceRequest
from swarm_api.kinds import SERVICE
from swarm_api.specs_pb2 import SecretSpec, ServiceSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import ManagerError
from swarm_manager.leader.revision_judge import with_outcome

from tests.data_safety.manager import Manager
from tests.data_safety.oracle import require
from tests.data_safety.release_world import ReleaseWorld, role_of
from tests.data_safety.run import Run
from tests.scenarios.script import apply_options

FIRST_EPISODE = "begin {mode} {strategy} {migration} {extra}"
EPISODES = (
    "release {kind}",
    "release {kind}; crash web {slot}",
    "release {kind}; service-rollback {service}",
    "release {kind}; stack-rollback",
    "release unmigrated; service-rollback migrate",
    "release crashes; reboot {host}",
    "release crashes; crash web 2",
    "release good; crash web {slot}",
    "migrating; drain {host}; activate {host}; migrated",
    "migrating; release {kind}; migrated",
    "migrating; reboot {host}; migrated",
    "service-rollback {service}",
    "stack-rollback",
    "force {service}",
    "resume {service}",
    "scale web {slot}",
    "restart",
    "stop; start",
    "stop migrate; start",
    "crash web {slot}",
    "crash db 1",
    "drain {host}; activate {host}",
    "cut {host}; heal {host}",
    "reboot {host}",
    "failover {count}",
)
WORDS = {
    "mode": ("1", "2", "2", "3", "3", "global"),
    "strategy": ("order=stop-first", "order=start-first", "on_failure=rollback", "delay=3", "rebalance=yes"),
    "migration": ("service", "job", "rolls-back"),
    "extra": ("nothing", "nothing", "report"),
    "kind": ("good", "crashes", "unmigrated"),
    "service": ("web", "migrate", "migrate", "report"),
    "slot": "123",
}
#: After these, each slot must come back as it was.
_FAULTS = frozenset({"crash", "drain", "activate", "cut", "heal", "reboot", "failover"})


class ReleaseRun(Run):
    new_world = ReleaseWorld
    new_manager = Manager

    def __init__(self, loop):
        self.world = self.new_world()
        self._manager = self.new_manager(self.world, loop)
        self.world.leader_work = self._judge_revisions
        self._judged_at = None
        self._is_at_rest = False
        self._settings = ("2", "order=stop-first", "service", "nothing")
        self._releases = 0
        self._has_worked = False  # a revision before the latest one
        self._works = False

    def notes(self):
        return []

    def take(self, step):
        verb, *words = step.command.split()
        world = self.world
        if verb not in _FAULTS:
            world.kept = {}
        with suppress(ManagerError):
            getattr(self, verb.replace("-", "_"))(*(world.hosts.get(word, word) for word in words))
        if step.moves is not None:
            world.advance(step.moves)
            return
        world.settle()
        if verb in ("begin", "release") and self._is_undisturbed():
            self._note_result()

    # Commands

    def begin(self, *settings):
        self._settings = settings
        self.release("good")

    def release(self, kind):
        self._releases += 1
        self._has_worked |= self._works
        secret = SecretSpec(data=f"key {self._releases // 2}".encode())
        secret.annotations.name = "s_key"
        specs = self._specs(f"{self._releases}-{kind}")
        self._manager.request(DeployStackRequest(name="s", services=specs, secrets=[secret]))

    def migrating(self):
        """Deploy a good release, whose migration lasts until `migrated`."""
        for host in self.world.hosts.values():
            host.is_slow = True
        self.release("good")

    def migrated(self):
        for host in self.world.hosts.values():
            host.is_slow = False

    def stack_rollback(self):
        self._manager.request(RollbackStackRequest(id="s"))
        image = self.world.service("s_web").spec.task.container.image
        require(image.endswith("good") or not self._has_worked, "last that worked", f"a rollback goes to {image}")

    def service_rollback(self, role):
        self._manager.request(UpdateServiceRequest(id=f"s_{role}", rollback=True))

    def resume(self, role):
        self._manager.request(UpdateServiceRequest(id=f"s_{role}", command=UpdateServiceRequest.COMMAND_RESUME))

    def force(self, role):
        self._update(role, force="1")

    def scale(self, role, replicas):
        self._update(role, replicas=replicas)

    def restart(self):
        self._change(ChangeServicesRequest.ACTION_RESTART)

    def stop(self, *roles):
        self._change(ChangeServicesRequest.ACTION_STOP, *roles)

    def start(self):
        self._change(ChangeServicesRequest.ACTION_START)

    def crash(self, role, slot):
        for host in self.world.hosts.values():
            for process in host.running():
                if role_of(process.task) == role and str(process.task.slot or host.name[1]) == slot:
                    host.end(process, 3)

    # Checks

    def recover(self):
        """All machines return. What served must serve again, and a good release must reach all slots."""
        world = self.world
        self.migrated()
        for host in world.hosts.values():
            if host.is_cut:
                self.heal(host)
            self.activate(host)
        self._await(lambda serving: world.kept.items() <= serving.items(), "is healed", world.kept)
        world.kept = {}
        self.release("good")
        replicas = len(world.hosts) if self._settings[0] == "global" else int(self._settings[0])
        wanted = [f"{self._releases}-good"] * replicas
        self._await(lambda serving: list(serving.values()) == wanted, "repair", wanted)

    def _await(self, holds, rule, wanted):
        for _ in range(6):  # a slot that has crashed often waits for a minute
            self.world.settle()
            if holds(self.world.serving()):
                return
        require(False, rule, f"{self.world.serving()} serve in place of {wanted}")

    def _is_undisturbed(self):
        nodes = self.world.snapshot.nodes.values()
        is_active = all(node.spec.availability == NODE_AVAILABILITY_ACTIVE for node in nodes)
        return is_active and not any(host.is_cut for host in self.world.hosts.values())

    def _note_result(self):
        world = self.world
        web = world.service("s_web")
        serving = world.serving()
        self._works |= set(serving.values()) == {f"{self._releases}-good"} and self._releases == 1
        has_failed = web.update_status.state == web.update_status.STATE_PAUSED
        if has_failed or web.spec.task.container.image.endswith("unmigrated"):
            world.kept = serving

    def _judge_revisions(self):
        """Stand in for the leader's loop."""
        world = self.world
        moment = (world.snapshot.index, world.now_ns // 10**9)
        if moment != self._judged_at:
            yield lambda: self._record_outcomes(moment)

    def _record_outcomes(self, moment):
        self._judged_at = moment
        for stack in self.world.snapshot.stacks.values():
            if (changed := with_outcome(self.world.snapshot, stack, self.world.now_ns)) is not None:
                self.world.put(changed)

    def _update(self, role, **options):
        if service := self.world.snapshot.named(SERVICE, f"s_{role}"):
            spec = copy_of(service.spec)
            apply_options(spec, options)
            self._manager.request(UpdateServiceRequest(id=f"s_{role}", spec=spec))

    def _change(self, action, *roles):
        targets = [{"service": role} for role in roles]
        self._manager.request(ChangeServicesRequest(stack="s", action=action, targets=targets))

    def _specs(self, release):
        mode, strategy, migration, extra = self._settings
        after_migration = {"depends": "s_migrate:completed"}
        web = spec_of(
            "web", release, "global" if mode == "global" else "replicated", parallelism="1", **after_migration
        )
        apply_options(web, dict([strategy.split("=")]) | ({} if mode == "global" else {"replicas": mode}))
        web.task.container.secrets.add(secret_name="s_key").target.name = "key"
        kind = "replicated_job" if migration == "job" else "replicated"
        migrate = spec_of("migrate", release, kind, replicas="1", depends="s_db:healthy")
        if migration == "rolls-back":
            apply_options(migrate, {"on_failure": "rollback"})
        report = spec_of("report", release, "replicated_job", replicas="1", schedule="*_*_*_*_*", **after_migration)
        return [spec_of("db", "15", "replicated", replicas="1"), migrate, web, *([report] if extra == "report" else [])]


def spec_of(role, release, mode, **options):
    spec = ServiceSpec()
    spec.annotations.name = f"s_{role}"
    spec.task.container.image = f"{role}:{release}"
    getattr(spec, mode).SetInParent()
    apply_options(spec, options)
    return spec
