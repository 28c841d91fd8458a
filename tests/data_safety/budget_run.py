"""Disturbs three members with a budget of one, in several ways at once. The machines tell who serves."""

from functools import partial

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.control_pb2 import UpdateServiceRequest
from swarm_api.kinds import name_of
from swarm_api.node_backups_pb2 import StoreSnapshotRequest
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN

from tests.data_safety.backup_run import BackupRun
from tests.data_safety.oracle import require
from tests.data_safety.remedies import with_availability

FIRST_EPISODE = "members {mode} {parallelism} {consistency}"
EPISODES = (
    "update",
    "update; roll-back",
    "update; back-up",
    "update; failover {count}",
    "restart",
    "restart-task {host}",
    "restart-task n2; restart-task n3",
    "back-up",
    "back-up; restart",
    "back-up; failover {count}",
    "drain {host}; update; activate {host}",
    "drain n2; drain n3; activate n2; activate n3",
    "cut {host}; update; heal {host}",
    "cut {host}; back-up; heal {host}",
)
WORDS = {"mode": ("replicated", "replicated", "global"), "parallelism": "0012", "consistency": ("stop", "pause")}


class BudgetRun(BackupRun):
    def members(self, mode, parallelism, consistency):
        world, spec = self.world, self._spec
        self._paused = set()
        world.put(BackupTarget(id="offsite", spec={"annotations": {"name": "offsite"}}))
        world.oracle.is_genuine = lambda files: True  # other runs judge the data
        self._add_mount("volume")
        spec.task.container.mounts[0].per_replica = True
        spec.max_unavailable = 1
        spec.replicated.replicas = 3
        getattr(spec, mode).SetInParent()
        spec.update.parallelism = spec.rollback.parallelism = int(parallelism)
        policy = BackupPolicy(schedule="@yearly", consistency=f"CONSISTENCY_{consistency.upper()}")
        spec.backups.add(path="/data", policy=policy)
        self.up()
        self._rest()
        world.leader_work = partial(self._check_members, world.leader_work)
        nodes = self._manager._nodes
        nodes.StoreSnapshot = partial(self._store_in_pause, nodes.StoreSnapshot)

    def update(self):
        self._spec.task.container.image += "1"
        self.up()

    def roll_back(self):
        self._ask(UpdateServiceRequest(id=self._spec.annotations.name, rollback=True))

    def restart(self, *task_ids):
        self._ask(UpdateServiceRequest(id=self._spec.annotations.name, command="COMMAND_RESTART", task_ids=task_ids))

    def restart_task(self, host):
        for process in host.running():
            self.restart(process.task.id)

    def drain(self, host):
        self._ask(with_availability(self.world.snapshot.nodes[host.node_id], NODE_AVAILABILITY_DRAIN))

    def cut(self, host):
        """No budget foresees a fault, so one comes only while all is well."""
        self._rest()
        if len(self._serving()) == 3:
            super().cut(host)

    def recover(self):
        """What has waited must finish by itself once all machines are back."""
        for host in self.world.hosts.values():
            self.heal(host)
            self.activate(host)
        self._rest()
        wanted = self.world.service(self._spec.annotations.name).spec.task.container.image
        images = [task.spec.container.image for task in self._serving()]
        require(images == [wanted] * 3, "waits no longer", f"{images} serve in place of {wanted}")
        for series in self.world.snapshot.backup_series.values():
            require(not series.HasField("run"), "waits no longer", f"a backup of {name_of(series)} still waits")

    def _settle(self):
        self._rest()

    def _serving(self):
        processes = (process for host in self._connected() for process in host.running() if not process.is_stopping)
        return [process.task for process in processes if process.task.id not in self._paused]

    def _check_members(self, leader_work):
        """The world asks for the leader's work before each of its moves."""
        serving = len(self._serving())
        require(serving >= 2, "within budget", f"only {serving} of 3 members serve")
        return leader_work()

    async def _store_in_pause(self, store, host, raw):
        paused = set(StoreSnapshotRequest.FromString(raw).pause_task_ids)
        self._paused |= paused
        try:
            answers = [answer async for answer in store(host, raw)]
        finally:
            self._paused -= paused
        for answer in answers:
            yield answer
