"""A database with scheduled backups, through mistakes and the loss of nodes and of the cluster.

What was last shown as `ok` can be restored, and is what the service had.
"""

import re
import time
from contextlib import closing, contextmanager
from itertools import count
from unittest.mock import patch

from swarm_api.backup_restores_pb2 import RestoreBackupsRequest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.backups_pb2 import RunBackupsRequest
from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    DeleteVolumesRequest,
    DeployStackRequest,
    MoveVolumesRequest,
    RemoveNodeRequest,
    RemoveStackRequest,
)
from swarm_api.naming import STACK_LABEL
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.types_pb2 import Mount
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import AlreadyExistsError, NotFoundError, RefusedError

from tests.data_safety.backup_manager import BackupManager, WorldLoop
from tests.data_safety.backup_world import FIRST_ROW, FOLDER, BackupWorld
from tests.data_safety.host import Files
from tests.data_safety.oracle import require
from tests.data_safety.project import STACK
from tests.data_safety.run import Run
from tests.unit.core.simulated import service_spec

FIRST_EPISODE = "set-up {mount} {policy} {keep}"
EPISODES = (
    "write; wait {hours}",
    "write; back-up",
    "write; restore",
    "wipe; wait {hours}",
    "down-v; up; back-up",
    "down-v; up; write; wait {hours}",
    "down; up",
    "stop; wait {hours}; start",
    "switch-form",
    "volume-rm",
    "move {host}",
    "cut {host}; heal {host}",
    "cut {host}; restore; heal {host}",
    "reboot {host}",
    "failover {count}",
    "target-down; back-up; target-up",
    "lose-node {delay}",
    "lose-cluster",
    "lose-node {delay}; lose-cluster",
)
WORDS = {
    "mount": ("volume", "volume", "volume", "short", "long", "short-everywhere", "long-everywhere"),
    "policy": ("live", "stop", "dump", "dump", "default"),
    "keep": ("last", "daily"),
    "hours": ("1", "1", "30"),
    "delay": ("0", "20"),
}
_POLICIES = {
    "stop": {"consistency": BackupPolicy.CONSISTENCY_STOP},
    "dump": {"dump": {"command": ["dump"]}, "load": {"command": ["load"]}},
}
_KEEP = {"last": {"last": 1}, "daily": {"daily": 7, "weekly": 4}}
_REFUSALS = (RefusedError, NotFoundError, AlreadyExistsError)


class BackupRun(Run):
    def __init__(self, world, loop):
        self.world = world
        self._manager = BackupManager(world, loop)
        self._project = None
        self._spec = service_spec(f"{STACK}_db")
        self._rows = (f"row{number}" for number in count(1))
        self._is_damaged = False  # by the user, and not restored since
        self._is_deployed = True  # and was never stopped or removed, so that any copy of the state has it running
        self._wiped = []
        self._refusals = []

    @classmethod
    @contextmanager
    def started(cls):
        world = BackupWorld()
        clocks = {"time": lambda: world.now_ns / SECOND_NS, "time_ns": lambda: world.now_ns, "thread_time": lambda: 0}
        with closing(WorldLoop(world)) as loop, patch.multiple(time, monotonic=loop.time, **clocks):
            run = cls(world, loop)
            run._manager.lead()
            try:
                yield run
            finally:
                run._manager.resign()

    def notes(self):
        view = self.world.snapshot
        failures = [series.restore.message for series in view.backup_series.values()]
        waits = [task.status.err for task in view.unassigned.values()]
        return [f"the cluster said: {text}" for text in (*self._refusals[-2:], *failures, *waits) if text]

    # The application

    def set_up(self, mount, policy, keep):
        """Deploy the service, let it write, and wait for its first scheduled backup."""
        world = self.world
        world.put(BackupTarget(id="offsite", spec={"annotations": {"name": "offsite"}}))
        self._add_mount(mount)
        wanted = BackupPolicy(schedule="@hourly", keep=_KEEP[keep], **_POLICIES.get(policy, {}))
        if policy == "default":
            cluster = copy_of(world.snapshot.cluster)
            cluster.spec.backup.CopyFrom(wanted)
            world.put(cluster)
        else:
            self._spec.backups.add(path="/data", policy=wanted)
        self.up()
        self._rest()
        (files,) = self._in_use()
        files.rows.add(FIRST_ROW)
        world.oracle.rightful = [files]
        self.wait("1")
        self._rest()
        require(world.oracle.promised, "is scheduled", "no backup is shown as ok after an hour")

    def _add_mount(self, form):
        mounts = self._spec.task.container.mounts
        if form == "volume":
            self._name = f"{STACK}_data"
            mounts.add(type=Mount.TYPE_VOLUME, source=self._name, target="/data", volume_labels={STACK_LABEL: STACK})
            return
        self._name = FOLDER
        mounts.add(source=FOLDER, target="/data", bind_create_on_only_node=form.startswith("short"))
        self.world.prepares_folder = form.endswith("everywhere")
        for host in self.world.hosts.values():
            if self.world.prepares_folder or (form, host.name) == ("long", "n2"):
                host.disk[FOLDER] = Files()

    def write(self):
        for files in self._in_use():
            if files not in self._wiped:  # nothing could tell what grows back there from the real data
                files.rows.add(next(self._rows))

    def wipe(self):
        """The application deletes all its rows."""
        for files in self._in_use():
            files.rows.clear()
            self._wiped.append(files)
            self._is_damaged = True

    def wait(self, hours):
        self.world.now_ns += int(hours) * 3600 * SECOND_NS

    # Commands

    def up(self):
        self._ask(DeployStackRequest(name=STACK, services=[self._spec], allow_mount_changes=False))

    def switch_form(self):
        if self._name == FOLDER:
            self._spec.task.container.mounts[0].bind_create_on_only_node ^= True
            self.up()

    def down(self):
        self._is_deployed = False
        self._ask(RemoveStackRequest(id=STACK))

    def down_v(self):
        self._is_deployed = False
        if self._ask(RemoveStackRequest(id=STACK, remove_volumes=True)) and self._name != FOLDER:
            self._is_damaged = True

    def stop(self):
        self._is_deployed = False
        self._ask(ChangeServicesRequest(stack=STACK, action=ChangeServicesRequest.ACTION_STOP))

    def start(self):
        self._ask(ChangeServicesRequest(stack=STACK, action=ChangeServicesRequest.ACTION_START))

    def volume_rm(self):
        if self._name != FOLDER and self._ask(DeleteVolumesRequest(volumes=[self._name])):
            require(not self._is_deployed, "one owner", "volume rm takes the volume of a service that should run")
            self._is_damaged = True

    def move(self, host):
        """The model's mover knows no faults, so nothing else happens until the move has ended."""
        hosts = self.world.hosts.values()
        if all(map(self.world.is_connected, hosts)) and self._name not in host.disk and not self._is_damaged:
            self._ask(MoveVolumesRequest(volumes=[self._name], target=host.node_id))
            self._rest()

    def back_up(self):
        self._ask(RunBackupsRequest())

    def restore(self):
        self._ask(RestoreBackupsRequest(volume=self._name, last_good=True))

    def _ask(self, request):
        try:
            self._manager.request(request)
        except _REFUSALS as refusal:
            self._refusals.append(str(refusal))
            return False
        return True

    # Faults, and the manual's drills

    def target_down(self):
        self.world.target.is_down = True

    def target_up(self):
        self.world.target.is_down = False

    def failover(self, committed):
        self._manager.resign()
        super().failover(committed)
        self._manager.lead()

    def lose_node(self, delay_s):
        """The machine of the running task is destroyed. Engines take so many seconds to start the next task."""
        for host in [host for host in self._connected() if host.running()][:1]:
            self.cut(host)
            self.world.replace_machine(host.name)
            self._mend()
            self.world.busy_until_ns = self.world.now_ns + int(delay_s) * SECOND_NS
            self._drill(RestoreBackupsRequest(from_node=host.node_id, force=True, last_good=True))

    def lose_cluster(self):
        self._manager.resign()
        self.world.restore_state()
        self._manager.lead()
        self._mend()
        self._drill(RestoreBackupsRequest(all=True, last_good=True))

    def recover(self):
        self._mend()
        self._restore_by_name()
        self._check_restored()

    def _mend(self):
        self.target_up()
        for host in self.world.hosts.values():
            if host.is_cut:
                self.heal(host)
        self._rest()

    def _drill(self, request):
        """One command must do, unless the user has also stopped the service or deleted data."""
        self._ask(request)
        self._rest()
        for node in sorted(self.world.snapshot.nodes.values(), key=lambda node: node.id):
            if node.id in self.world.workers and self.world.host_of(node.id) is None:
                self._ask(RemoveNodeRequest(id=node.id, force=True))
        self._rest()
        if self._is_damaged or not self._is_deployed:
            self._restore_by_name()
        self._check_restored()

    def _restore_by_name(self):
        for command in (self.up, self.start, self._delete_given_up_copy, self.restore):
            command()
            self._rest()

    def _delete_given_up_copy(self):
        """Follow the advice of a task whose new volume finds its place taken."""
        for task in list(self.world.snapshot.unassigned.values()):
            for node in re.findall(r"delete it with 'swarm-cli volume rm --node (\S+)", task.status.err):
                self._ask(DeleteVolumesRequest(volumes=[self._name], node=node))

    # Checks

    def _connected(self):
        return filter(self.world.is_connected, self.world.hosts.values())

    def _in_use(self):
        return [host.disk[self._name] for host in self._connected() if host.running()]

    def _rest(self):
        self._manager.look_again()
        self.world.settle()

    def _settle(self):
        self._rest()
        for files in self._in_use():
            if self.world.oracle.is_genuine(files):
                self.world.oracle.rightful = [files]
            else:
                require(self._is_damaged, "never empty", f"the service runs with {sorted(files.rows)}, not its data")

    def _check_restored(self):
        found = [files.rows for files in self._in_use()]
        require(found, "ok comes back", "the service does not run after the restore")
        is_back = found[0] in self.world.oracle.acceptable()
        require(is_back, "ok comes back", f"the service has {sorted(found[0])} after the restore")
        self._is_damaged = False
