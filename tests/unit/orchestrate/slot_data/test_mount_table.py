"""Each kind of mount, written or not, meets each event. The cells are those of docs/reference/volumes.md."""

from typing import NamedTuple

import pytest
from swarm_api.objects_pb2 import Config
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, TASK_STATE_FAILED, Mount
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.status import merge_reports, node_seen

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


def volume(source="", **fields):
    return Mount(type=Mount.TYPE_VOLUME, source=source, target="/d", **fields)


def bind(source, **fields):
    return Mount(type=Mount.TYPE_BIND, source=source, target="/d", **fields)


class Row(NamedTuple):
    """A mount, and how its replicas differ from stateless ones."""

    mount: Mount | None
    is_written: bool = False
    stays: bool = False  # through a drain and a lost node
    waits_for_engine: bool = False
    keeps_bad_release: bool = False
    is_taken_over: bool = False  # by the replacement, so a node that returns soon does not keep its task
    new_replica_joins: bool = False
    keeps_lowest_slots: bool = False


NFS = {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/share"}
PROJECT_FOLDER = volume(project_folder="shop_d-0123abcd")
LOGS = bind("/var/log/app", bind_any_node=True)
DATA = {"stays": True, "waits_for_engine": True, "keeps_bad_release": True, "keeps_lowest_slots": True}
ROWS = {
    "no mount": Row(None),
    "tmpfs": Row(Mount(type=Mount.TYPE_TMPFS, target="/d")),
    "volume": Row(volume("data"), new_replica_joins=True, **DATA),
    "volume of each slot": Row(volume("data-{{.Task.Slot}}"), **DATA),
    "volume of each task": Row(volume("data-{{.Task.ID}}")),
    "read-only volume": Row(
        volume("data", read_only=True), new_replica_joins=True, **DATA | {"keeps_bad_release": False}
    ),
    "anonymous volume": Row(volume()),
    "written anonymous volume": Row(volume(), is_written=True, **DATA),
    "file server": Row(volume("share", volume_driver_opts=NFS), waits_for_engine=True),
    "plugin": Row(volume("far", volume_driver="cloud"), waits_for_engine=True),
    "empty project folder": Row(volume("shop_d-0123abcd"), new_replica_joins=True, **DATA),
    "project folder": Row(PROJECT_FOLDER, new_replica_joins=True),
    "written project folder": Row(PROJECT_FOLDER, is_written=True, new_replica_joins=True, **DATA),
    # No node sees a deletion, or a write to a file server. So all but a move allow for one.
    "node folder": Row(bind("/srv/app"), is_taken_over=True, **DATA | {"stays": False}),
    "written node folder": Row(bind("/srv/app"), is_written=True, **DATA),
    "read-only node folder": Row(bind("/srv/app", read_only=True)),
    "any node's folder": Row(LOGS, waits_for_engine=True),
    "any node's written folder": Row(LOGS, is_written=True, waits_for_engine=True),
    "program": Row(bind("/usr/bin/docker")),
    "updated program": Row(bind("/usr/bin/docker"), is_written=True),
    "system path": Row(bind("/run/app")),
}


@pytest.fixture(params=ROWS)
def row(request):
    return ROWS[request.param]


@pytest.fixture(params=[1, 3])
def replicas(request):
    return request.param


def running_on_n1(row, replicas, **fields):
    """Return a cluster whose replicas all run on n1, while n2 is free."""
    cluster, spec = SimulatedCluster("n1"), service_spec("web", replicas=replicas)
    spec.MergeFrom(ServiceSpec(**fields))
    spec.task.container.mounts.extend([row.mount] if row.mount else [])
    if row.mount == PROJECT_FOLDER:
        cluster.put(Config(id="files", spec={"annotations": {"name": "files"}}))
        spec.task.container.configs.add(config_id="files", config_name="files", target={"name": "/d"}, archive_part=1)
    cluster.create(spec)
    cluster.run(20)
    for task in cluster.running("web") if row.is_written else ():
        write(cluster, task, row.mount)
    cluster.add_node("n2")
    cluster.run(20)
    return cluster


def write(cluster, task, mount):
    news = report(task.id, task.status.state)
    if mount == volume():
        news.status.container.anonymous_volumes.add(name=str(task.slot) * 64, target="/d", has_data=True)
    else:
        news.status.container.written_binds.append("/d")
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))


def fewest_during_drain(cluster):
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    counts = []
    for _ in range(15):
        cluster.plan()
        cluster.step_workers()
        counts.append(len(cluster.running("web")))
    cluster.run(60)
    return min(counts)


def test_a_drain(row, replicas):
    cluster = running_on_n1(row, replicas)
    fewest = fewest_during_drain(cluster)
    assert cluster.nodes_of("web") == ([] if row.stays else ["n2"] * replicas)
    assert fewest == (0 if row.stays or replicas == 1 else replicas)


@pytest.mark.parametrize(
    ("mount", "replicas", "fewest"),
    [(bind("/mnt/db"), 1, 0), (bind("/mnt/db-{{.Task.Slot}}"), 3, 0), (bind("/mnt/uploads"), 3, 3), (LOGS, 1, 1)],
)
def test_a_move_adds_no_writer_to_a_folder_that_may_be_on_a_file_server(mount, replicas, fewest):
    cluster = running_on_n1(Row(mount), replicas, update={"order": "ORDER_START_FIRST"})
    assert fewest_during_drain(cluster) == fewest


@pytest.mark.parametrize("fields", [{"hostname": "db-{{.Task.Slot}}"}, {"env": ["DIR=/d/{{.Task.Slot}}"]}])
def test_nor_do_replicas_overlap_that_know_their_slot(fields):
    cluster = running_on_n1(ROWS["node folder"], 3, task={"container": fields})
    assert fewest_during_drain(cluster) == 0


def test_a_lost_node(row, replicas):
    cluster = running_on_n1(row, replicas)
    cluster.lose("n1")
    cluster.run(60)
    assert cluster.nodes_of("web") == ([] if row.stays else ["n2"] * replicas)


def test_a_node_that_returns_before_the_replacements_work(row, replicas):
    cluster = running_on_n1(row, replicas)
    originals = {task.id for task in cluster.running("web")}
    cluster.workers["n2"].stuck.add("app:1")
    cluster.lose("n1")
    cluster.run(5)
    cluster.connect("n1")
    cluster.run(5)
    assert {task.id for task in cluster.running("web")} == (set() if row.is_taken_over else originals)


def test_a_silent_engine(row, replicas):
    cluster = running_on_n1(row, replicas)
    description = copy_of(cluster.snapshot.nodes["n1"].description)
    description.engine_error = "Docker does not answer."
    cluster.workers["n1"].hangs = True
    cluster.commit(node_seen(cluster.snapshot, "n1", description, "", cluster.now))
    cluster.run(60)
    serving = [task.node_id for task in cluster.tasks("web") if is_serving(task)]
    assert serving == ["n1" if row.waits_for_engine else "n2"] * replicas


def test_a_bad_release(row, replicas):
    cluster = running_on_n1(row, replicas)
    for worker in cluster.workers.values():
        worker.broken_images["app:2"] = TASK_STATE_FAILED
    cluster.update("web", image="app:2")
    cluster.run(15)
    images = [task.spec.container.image for task in cluster.running("web")]
    has_own_copy = replicas == 1 or row in (ROWS["volume of each slot"], ROWS["written anonymous volume"])
    assert images == ["app:1"] * (replicas - (row.keeps_bad_release and has_own_copy))


def test_a_bad_release_that_changes_nothing(row):
    cluster = running_on_n1(row, 1)
    for worker in cluster.workers.values():
        worker.broken_images["app:2"] = TASK_STATE_FAILED
        worker.harmless.add("app:2")
    cluster.update("web", image="app:2")
    cluster.run(15)
    assert [task.spec.container.image for task in cluster.running("web")] == ["app:1"]


def test_scaling(row, replicas):
    cluster = running_on_n1(row, replicas)
    cluster.update("web", replicas=replicas + 1)
    cluster.run(20)
    assert cluster.running("web")[-1].node_id == ("n1" if row.new_replica_joins else "n2")
    cluster.end_task(cluster.running("web")[0])
    cluster.update("web", replicas=replicas)
    cluster.run(20)
    lowest = 1 if row.keeps_lowest_slots else 2  # otherwise the slot that was down has gone
    assert [task.slot for task in cluster.running("web")] == list(range(lowest, lowest + replicas))
