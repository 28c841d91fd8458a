"""A task starts with the data that its slot had, or waits and says why. Both cores run on real files."""

import shutil
from pathlib import Path

import pytest
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Node, Task, Volume, VolumeMove
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    PATH_KIND_LOCAL,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    FoundData,
    Mount,
    RestartPolicy,
)
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.backups.restarts import awaited_task
from swarm_manager.core.data.copies import adopt
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.mounts.folder_places import folder_record
from swarm_manager.core.node_changes.impact import scratch_warnings
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.volumes.data_search import answered, questions, searched
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of
from swarm_worker.core import effects, events
from swarm_worker.core.events import Container, Phase, Step
from swarm_worker.core.machine import Machine
from swarm_worker.volumes.file_systems import is_temporary
from swarm_worker.volumes.identity import identify_folder, identify_volume

from tests.unit.core.simulated import FakeWorker, SimulatedCluster, service_spec
from tests.unit.orchestrate.slots.test_silent_engines import set_engine


class Worker(FakeWorker):
    """The worker's core over an engine that makes whatever is missing.  Each start adds a file to the data."""

    def __init__(self, node_id: str, disk: Path) -> None:
        super().__init__(node_id)
        self.disk, self.core = disk, Machine()
        self.wipes_on_create = False
        self.is_temporary = False
        self.core.handle(events.EngineUp(()))
        self.core.handle(events.NetworksApplied(0, frozenset()))

    def files(self, name: str) -> Path:
        return self.disk / (name[1:] if name.startswith("/") else f"volumes/{name}/_data")

    def identify(self, name: str, prefix: str = "") -> FoundData:
        if not self.files(name).exists():
            return FoundData(name=name, is_temporary=self.is_temporary)
        path = str(self.files(name))
        found = identify_folder(path) if name.startswith("/") else identify_volume(name, path, "cluster", prefix)
        found.name, found.is_temporary = name, self.is_temporary
        if name.startswith("/"):
            found.path_kind = PATH_KIND_LOCAL
        return found

    def step(self) -> list[TaskReport]:
        reports = []
        due = [] if self.hangs else self.core.handle(events.TasksAssigned({t.id: t for t in self.tasks()}, 0))
        while due:
            if isinstance(effect := due.pop(0), effects.Report):
                reports.append(TaskReport(task_id=effect.task_id, status=effect.status))
            elif event := self._carry_out(effect):
                due += self.core.handle(event)
        return reports

    def _carry_out(self, effect: effects.Effect) -> events.Event | None:
        match effect:
            case effects.Identify(key, expected):
                return events.DataFound(key, tuple(self.identify(e.name, e.id if e.is_new else "") for e in expected))
            case effects.Prepare(task):
                if self.wipes_on_create:
                    shutil.rmtree(self.disk)
                self._mounted(task).mkdir(parents=True, exist_ok=True)
                return events.StepDone(task.id, Step.PREPARE, Container(task.id, task.id, Phase.CREATED))
            case effects.Start(key):
                (self._mounted(self.core.records[key].task) / key).touch()
                return events.StepDone(key, Step.START, Container(key, key, Phase.RUNNING))
            case effects.Inspect(key):
                return events.StepDone(key, Step.INSPECT, self.core.records[key].container)
            case effects.Signal(key):
                return events.ContainerExited(key, key, 0)
            case effects.Remove(key):
                return events.StepDone(key, Step.REMOVE)
        return None

    def _mounted(self, task: Task) -> Path:
        return self.files([*local_volumes(task, Node(id=self.node_id)), "/srv/db"][0])


class Machines(SimulatedCluster):
    """Begins with the node n1, and runs the service db."""

    def __init__(self, root: Path) -> None:
        super().__init__()
        self.root = root
        self.n1 = self.join("n1")

    def join(self, node_id: str, disk: str = "") -> Worker:
        self.add_node(node_id)
        worker = self.workers[node_id] = Worker(node_id, self.root / (disk or node_id))
        self.settle()
        return worker

    def settle(self) -> None:
        self.run(30)
        for node_id, names in questions(self.snapshot).items():
            worker = self.workers[node_id]
            assert isinstance(worker, Worker)
            self.put(*answered(self.snapshot, node_id, map(worker.identify, names)))
            self.put(*filter(None, [searched(self.snapshot, node_id)]))
        self.run(30)

    def up(self, source: str = "data", mode: str = "replicated") -> None:
        spec = service_spec("db")
        getattr(spec, mode).SetInParent()
        if mode == "replicated_job":
            spec.replicated_job.total_completions = 1
        spec.task.restart.MergeFrom(RestartPolicy(max_attempts=1))
        mount = spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=source, target="/data")
        if source.startswith("/"):
            mount.type, mount.bind_create_on_only_node = Mount.TYPE_BIND, True
            record = folder_record(self.snapshot, source, {"db": frozenset({"n1"})}, self.now)
            record.id = "folder"
            self.put(record)
        self.create(spec)
        self.settle()

    def down(self) -> None:
        self.remove("db")
        self.settle()

    def volume(self) -> Volume:
        (volume,) = self.snapshot.volumes.values()
        return copy_of(volume)

    def alerts(self) -> set[str]:
        picture = next_picture(Picture(), Moment(self.snapshot, now_ns=self.now_ns))
        return {alert.kind for alert in conditions(picture).values() if alert.subject == "db"}

    def release(self, image: str) -> bool:
        """Update the service, and say whether the new task runs."""
        self.update("db", image=image)
        self.settle()
        return [task.spec.container.image for task in self.running("db")] == [image]

    def complaint(self) -> str:
        found = progress(self.snapshot, "s-db", self.now_ns)
        assert found.verdict == found.VERDICT_FAILED and found.without_data == 1
        assert not {task.status.state for task in self.tasks("db")} & {TASK_STATE_FAILED, TASK_STATE_REJECTED}
        return found.reason


@pytest.fixture
def cluster(tmp_path: Path) -> Machines:
    return Machines(tmp_path)


KINDS = [("data", mode) for mode in ("replicated", "global", "replicated_job", "global_job")]
KINDS += [("data-{{.Task.Slot}}", "replicated"), ("/srv/db", "replicated")]


@pytest.mark.parametrize(("source", "mode"), KINDS)
def test_a_task_waits_for_vanished_data_until_they_are_back(cluster: Machines, source: str, mode: str) -> None:
    cluster.up(source, mode)
    cluster.down()
    away = cluster.n1.disk.rename(cluster.root / "away")
    cluster.up(source, mode)
    assert "has vanished from node n1" in cluster.complaint()
    assert not cluster.n1.disk.exists()
    cluster.n1.files(cluster.volume().spec.annotations.name).mkdir(parents=True)
    cluster.settle()
    assert cluster.complaint()
    shutil.rmtree(cluster.n1.disk)
    away.rename(cluster.n1.disk)
    cluster.settle()
    assert cluster.nodes_of("db") == ["n1"]


def test_a_volume_that_vanishes_after_the_first_look_is_noticed(cluster: Machines) -> None:
    cluster.up()
    cluster.n1.wipes_on_create = True
    cluster.update("db", image="app:2")
    cluster.settle()
    assert cluster.complaint() and not any(cluster.n1.files("data").iterdir())


@pytest.mark.parametrize(("source", "runs"), [("data", False), ("/srv/db", True)])
def test_only_a_folder_may_be_made_again_with_other_files(cluster: Machines, source: str, runs: bool) -> None:
    cluster.up(source)
    cluster.down()
    shutil.rmtree(cluster.n1.disk)
    (cluster.n1.files(source) / "other").mkdir(parents=True)
    cluster.up(source)
    assert bool(cluster.running("db")) == runs


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize(("source", "mode"), KINDS)
def test_a_machine_that_joins_again_has_its_data(cluster: Machines, source: str, mode: str, is_removed: bool) -> None:
    cluster.up(source, mode)
    (cluster.remove_node if is_removed else cluster.lose)("n1")
    cluster.join("n2", disk="n1")
    assert cluster.nodes_of("db") == [copy.node_id for copy in cluster.volume().data] == ["n2"]


@pytest.mark.parametrize("source", ["data", "data-{{.Node.ID}}", "/srv/db"])
def test_another_machine_does_not_stand_in_for_a_removed_node(cluster: Machines, source: str) -> None:
    cluster.up(source)
    cluster.remove_node("n1")
    cluster.join("n2")
    assert "was on node n1, which was removed" in cluster.complaint()


def test_a_machine_that_joins_again_also_has_its_empty_folder(cluster: Machines) -> None:
    cluster.up("/srv/db")
    next(cluster.n1.files("/srv/db").iterdir()).unlink()
    cluster.lose("n1")
    cluster.join("n2", disk="n1")
    assert cluster.nodes_of("db") == ["n2"]


def test_a_client_waits_until_a_new_node_has_been_asked(cluster: Machines) -> None:
    cluster.up()
    cluster.remove_node("n1")
    cluster.add_node("n2")
    cluster.run(60)
    found = progress(cluster.snapshot, "s-db", cluster.now_ns)
    assert found.verdict == found.VERDICT_WAITING
    cluster.put(searched(cluster.snapshot, "n2"))
    assert cluster.complaint()


def test_a_volume_that_is_named_after_the_former_node_is_not_passed_over(cluster: Machines) -> None:
    cluster.up("data-{{.Node.ID}}")
    cluster.remove_node("n1")
    cluster.join("n2", disk="n1")
    assert "data-n1 is named after" in cluster.complaint()


def test_a_global_service_starts_empty_on_a_further_machine_but_not_on_a_reinstalled_one(cluster: Machines) -> None:
    cluster.up(mode="global")
    cluster.join("n2")
    assert cluster.nodes_of("db") == ["n1", "n2"]
    volume = cluster.volume()
    volume.data[0].node_name = "n3"  # here the hostname is always the id
    cluster.put(volume)
    cluster.remove_node("n1")
    cluster.join("n3")
    assert "volume rm --force --node n1 data" in cluster.complaint()


def test_a_clone_takes_nothing_from_a_node_that_lived_next_to_it(cluster: Machines) -> None:
    cluster.up()
    shutil.copytree(cluster.n1.disk, cluster.root / "n2", symlinks=True)
    claim = [cluster.join("n2").identify("data")]
    assert not answered(cluster.snapshot, "n2", claim)
    cluster.lose("n1")
    assert not answered(cluster.snapshot, "n2", claim)


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_task_that_never_started_ties_nothing_to_its_node(cluster: Machines, is_removed: bool) -> None:
    cluster.n1.hangs = True
    cluster.up()
    (cluster.remove_node if is_removed else cluster.lose)("n1")
    cluster.join("n2")
    assert cluster.nodes_of("db") == [copy.node_id for copy in cluster.volume().data] == ["n2"]


def test_a_copy_that_was_given_up_is_used_only_on_request(cluster: Machines) -> None:
    cluster.up()
    cluster.down()
    cluster.commit([Change(kind=VOLUME.number, id=cluster.volume().id, delete=True)])
    cluster.up()
    assert "gave up" in cluster.complaint()
    adopt((volume := cluster.volume()).data[0], "n1")
    cluster.put(volume)
    cluster.settle()
    assert len(list(cluster.n1.files("data").iterdir())) == 2


def test_a_further_replica_avoids_the_node_whose_copy_is_missing(cluster: Machines) -> None:
    cluster.up()
    cluster.down()
    shutil.rmtree(cluster.n1.disk)
    cluster.up()
    spec = copy_of(cluster.service("db").spec)
    spec.replicated.replicas = 2
    spec.task.container.mounts[0].per_replica = True
    cluster.set_spec("db", spec)
    cluster.settle()
    cluster.join("n2")
    assert [(task.slot, task.node_id) for task in cluster.running("db")] == [(2, "n2")]


def test_a_volume_that_0_2_has_stored_gets_an_id_without_a_task(tmp_path: Path) -> None:
    cluster = Machines(tmp_path)
    cluster.up()
    cluster.down()
    stored = copy_of(cluster.volume())
    stored.data[0].ClearField("id")
    stored.data[0].ClearField("state")
    cluster.put(stored)
    cluster.settle()
    shutil.rmtree(cluster.n1.disk)
    cluster.n1.files("data").mkdir(parents=True)
    cluster.up()
    assert "has vanished" in cluster.complaint()


def test_a_replaced_folder_is_a_problem_until_the_original_is_back(tmp_path: Path) -> None:
    cluster = Machines(tmp_path)
    cluster.up("/srv/db")
    assert not cluster.alerts()
    away = cluster.n1.disk.rename(tmp_path / "away")
    shutil.copytree(away, cluster.n1.disk)
    for image in ("app:2", "app:3"):
        assert cluster.release(image)
        assert cluster.alerts() == {"folder_replaced"}
    shutil.rmtree(cluster.n1.disk)
    away.rename(cluster.n1.disk)
    assert cluster.release("app:4")
    assert not cluster.alerts()


@pytest.mark.parametrize("is_made_again", [False, True])
@pytest.mark.parametrize("was_temporary", [False, True])
def test_no_task_waits_for_an_emptied_scratch_folder(tmp_path: Path, was_temporary: bool, is_made_again: bool) -> None:
    cluster = Machines(tmp_path)
    cluster.n1.is_temporary = was_temporary
    cluster.up("/srv/db")
    cluster.n1.disk.rename(tmp_path / "away")
    cluster.n1.is_temporary = True
    if is_made_again:
        cluster.n1.files("/srv/db").mkdir(parents=True)
    assert cluster.release("app:2") == was_temporary
    assert bool(cluster.alerts()) != was_temporary


@pytest.mark.parametrize("is_temporary", [False, True])
@pytest.mark.parametrize("event", ["lose", "drain", "hang"])
def test_a_scratch_folder_holds_no_replica_on_its_node(tmp_path: Path, event: str, is_temporary: bool) -> None:
    cluster = Machines(tmp_path)
    cluster.n1.is_temporary = is_temporary
    cluster.up("/srv/db")
    cluster.join("n2")
    if event == "lose":
        cluster.lose("n1")
    elif event == "drain":
        cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    else:
        set_engine(cluster, "Docker does not answer.")
    cluster.run(60)
    elsewhere = [list(task.folders_to_make) for task in cluster.running("db") if task.node_id == "n2"]
    assert elsewhere == ([["/srv/db"]] if is_temporary else [])
    assert any(cluster.n1.files("/srv/db").iterdir())
    assert [copy.node_id for copy in cluster.volume().data] == (["n2"] if is_temporary else ["n1"])


def test_a_database_stays_with_its_scratch_folder_until_a_boot_empties_it(tmp_path: Path) -> None:
    cluster = Machines(tmp_path)
    cluster.n1.is_temporary = True
    cluster.up("/srv/db")
    assert cluster.release("postgres:15")
    cluster.n1.disk.rename(tmp_path / "away")
    assert cluster.release("postgres:16")
    cluster.join("n2")
    cluster.lose("n1")
    cluster.run(60)
    assert "n2" not in cluster.nodes_of("db")


@pytest.mark.parametrize("is_temporary", [False, True])
def test_a_drain_names_the_scratch_folder_that_it_leaves_behind(tmp_path: Path, is_temporary: bool) -> None:
    cluster = Machines(tmp_path)
    cluster.n1.is_temporary = is_temporary
    cluster.up("/srv/db")
    cluster.join("n2")
    drained = copy_of(cluster.snapshot.nodes["n1"])
    drained.spec.availability = NODE_AVAILABILITY_DRAIN
    said = scratch_warnings(cluster.snapshot, {"n1": drained})
    assert [text.partition(",")[0] for text in said] == (["Folder /srv/db counts as scratch"] if is_temporary else [])


def test_replicas_with_a_scratch_folder_start_first_in_a_drain(tmp_path: Path) -> None:
    cluster = Machines(tmp_path)
    cluster.n1.is_temporary = True
    cluster.up("/srv/db")
    cluster.update("db", replicas=2)
    cluster.settle()
    assert cluster.nodes_of("db") == ["n1", "n1"]
    cluster.join("n2")
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.plan_until_done()
    assert [task.desired_state for task in cluster.running("db")] == [TASK_STATE_RUNNING] * 2
    cluster.run(60)
    assert cluster.nodes_of("db") == ["n2", "n2"]


def test_a_restore_awaits_a_task_that_has_failed(cluster: Machines) -> None:
    cluster.up()
    restore = BackupRestore(volume="data", node_id="n1")
    assert awaited_task(cluster.snapshot, restore) is None
    (task,) = cluster.running("db")
    cluster.end_task(task, TASK_STATE_FAILED)
    assert awaited_task(cluster.snapshot, restore).id == task.id


def test_which_paths_a_boot_may_empty() -> None:
    table = "/dev/a / ext4 rw 0 0\n/dev/b /tmp/disk ext4 rw 0 0\nnone /mnt/ram tmpfs rw 0 0\n"
    paths = ["/tmp/a", "/mnt/ram/a", "/tmp/disk/a", "/var/tmp/a", "/tmpfiles", "/srv"]
    assert [path for path in paths if is_temporary(path, table)] == ["/tmp/a", "/mnt/ram/a"]


def test_a_move_raises_no_alert_while_its_nodes_are_up(cluster: Machines) -> None:
    cluster.up()
    cluster.join("n2")
    volume = cluster.volume()
    volume.move.CopyFrom(VolumeMove(id="m", phase=VolumeMove.PHASE_COPYING, source_node_id="n1", target_node_id="n2"))
    cluster.put(volume)
    cluster.run(400)
    assert not cluster.running("db")
    assert not cluster.alerts()
    cluster.lose("n2")
    assert cluster.alerts() == {"no_node"}
