"""A world with folders and a backup target, and the judge of what `ok` has promised."""

from dataclasses import dataclass

from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.objects_pb2 import Node, Restoration
from swarm_manager.core.backups.checks import Inspection
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.state import diff
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.store.event_log import Batch, EventRing
from swarm_worker.core import effects, events

from tests.data_safety.host import Files, Host
from tests.data_safety.oracle import require
from tests.data_safety.world import HOSTS, World

FOLDER = "/srv/db"
FIRST_ROW = "first"  # data without it are not those that the user cares for


@dataclass(frozen=True)
class Stored:
    """A snapshot in the target. Ids rise with time."""

    id: str
    repository: str
    rows: frozenset[str]
    is_genuine: bool  # it has what the service had at that moment


class Target:
    """The repositories, as managers use them, and the latest copy of the state."""

    def __init__(self):
        self.snapshots = {}
        self.state = None
        self.is_down = False  # for nodes

    def node_repository(self, target, path):
        return ResticRepository(path=path)

    async def ensure_repository(self, *_):
        """Repositories are always there, and never locked."""

    require_repository = remove_locks_of = ensure_repository

    async def has_snapshot(self, target, path, snapshot_id):
        return snapshot_id in self.snapshots

    async def check_repository(self, *_):
        return Inspection()

    async def forget_snapshots(self, target, path, snapshot_ids):
        for snapshot_id in snapshot_ids:
            self.snapshots.pop(snapshot_id, None)


class BackupOracle:
    """Knows the service's data by the disks and the target alone."""

    def __init__(self, target):
        self._target = target
        self.undisturbed = set()  # as in `Oracle`; no rule here asks
        self.promised = ""  # the snapshot that was last shown as ok
        self.rightful = []  # the files that the service was last seen with, and those restored or moved since

    def is_genuine(self, files):
        return files in self.rightful and FIRST_ROW in files.rows

    def note_ok(self, snapshot_id):
        stored = self._target.snapshots.get(snapshot_id)
        require(stored, "ok is there", f"{snapshot_id} is shown as ok, but is not in the target")
        require(stored.is_genuine, "ok is the data", f"{snapshot_id} is shown as ok with {sorted(stored.rows)}")
        self.promised = max(self.promised, snapshot_id)

    def acceptable(self):
        """Return the contents that keep the promise: of that snapshot, or of a later one with the right data."""
        snapshots = self._target.snapshots.values()
        return [stored.rows for stored in snapshots if stored.is_genuine and stored.id >= self.promised]

    def check_kept(self):
        if self.promised:
            require(self.acceptable(), "ok is kept", f"{self.promised} was deleted, and no good backup replaces it")

    def note_moved(self, volume, source, target):
        self.rightful.append(target.disk.get(volume))

    def note_assigned(self, host, tasks):
        """Starts are judged by `Oracle`, in sequences without backups."""


class FolderHost(Host):
    """A folder is a name on its disk, too."""

    def __init__(self, name, world):
        self._world = world
        super().__init__(name, lambda host, process: None)

    def moves(self):
        if self._world.now_ns >= self._world.busy_until_ns:
            yield from super().moves()

    def _answer(self, call):
        if isinstance(call, effects.Prepare) and FOLDER not in (*self.disk, *call.task.folders_to_make):
            for mount in call.task.spec.container.mounts:
                if mount.source == FOLDER and not (mount.bind_create_on_only_node and call.task.on_only_node):
                    return events.StepRefused(call.task.id, events.Step.PREPARE, f"{FOLDER} does not exist")
        return super()._answer(call)


class BackupWorld(World):
    def __init__(self):
        self.target = Target()
        self.busy_until_ns = 0  # engines do nothing before
        self.changed_ns = 0
        self.ring = EventRing()
        self.prepares_folder = False  # a set-up tool makes it on each new machine
        super().__init__()
        self.oracle = BackupOracle(self.target)

    def new_host(self, name):
        host = FolderHost(name, self)
        if self.prepares_folder:
            host.disk[FOLDER] = Files()
        return host

    def submit(self, entry):
        self.changed_ns = self.now_ns
        before = self.snapshot
        outcome = super().submit(entry)
        after = self.snapshot
        self.ring.publish([Batch(after.index, self.now_ns, diff.events(before, after, entry), after)])
        return outcome

    def replace_machine(self, name):
        self.hosts[name] = self.new_host(name)
        self.join(self.hosts[name])

    def restore_state(self):
        """Replace all machines, and go on from the target's copy of the state, as `restore --from` does."""
        state = self.target.state
        self.cut_off.update(self.workers)
        self.now_ns += 60 * SECOND_NS
        restoration = Restoration(
            epoch=self.snapshot.cluster.restoration.epoch + 1,
            restored_at=self.now,
            taken_at=timestamp(state.clock_ns),
            nodes_due=timestamp(self.now_ns + 300 * SECOND_NS),
        )
        manager = Node(id=f"manager{restoration.epoch}")
        self.restart_from(reset_cluster(state, ClusterReset(manager, self.snapshot.index + 1, restoration)))
        for name in HOSTS:
            self.replace_machine(name)
