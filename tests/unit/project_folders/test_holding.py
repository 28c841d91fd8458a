"""Where the tasks of a project's folder run, before and after one of them writes there."""

import pytest
from swarm_api.spec.project_folders import first_volume
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN, Mount
from swarm_manager.core.data.project_folders import other_files_warnings, superseding_volume
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


@pytest.fixture
def cluster():
    return SimulatedCluster("n1", "n2", "n3", new_leaders=True)


def spec(name, *, replicas=1, read_only=False, files="v1", node=""):
    made = service_spec(name, replicas=replicas)
    container = made.task.container
    container.mounts.add(type=Mount.TYPE_VOLUME, target="/d", project_folder="shop_d-0123abcd", read_only=read_only)
    container.configs.add(config_name=files, target={"name": "/d"}, archive_part=1)
    if node:
        made.task.placement.constraints.append(f"node.id=={node}")
    return made


def start(cluster, *specs):
    for one in specs:
        cluster.create(one)
    cluster.run(60)


def write(cluster, task, state=None):
    news = report(task.id, state or task.status.state)
    news.status.container.written_binds.append("/d")
    cluster.workers[task.node_id].states[task.id] = news.status.state
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))


def place_of(task):
    """Return the node and the volume whose files the container has."""
    container = task.spec.container
    return task.node_id, container.mounts[-1].source or first_volume(container, container.mounts[0])


def places(cluster, *names):
    return {place_of(task) for name in names for task in cluster.running(name)}


def warnings(cluster, name):
    return list(progress(cluster.snapshot, cluster.service(name).id, cluster.now.ToNanoseconds()).folder_warnings)


def test_an_unwritten_folder_holds_nothing(cluster):
    start(cluster, spec("web", replicas=3))
    assert cluster.nodes_of("web") == ["n1"] * 3
    cluster.lose("n1")
    cluster.run(120)
    assert cluster.nodes_of("web") == ["n2"] * 3
    assert not cluster.snapshot.volumes


def test_services_that_may_write_begin_together_and_are_not_restarted(cluster):
    start(cluster, spec("web"), spec("worker"))
    before = [task.id for name in ("web", "worker") for task in cluster.running(name)]
    write(cluster, cluster.running("web")[0])
    cluster.run(60)
    assert len(places(cluster, "web", "worker")) == 1
    assert [task.id for name in ("web", "worker") for task in cluster.running(name)] == before


@pytest.mark.parametrize("order", [1, -1])
def test_a_reader_with_data_of_its_own_begins_with_the_writer(cluster, order):
    sidecar = spec("backup", read_only=True)
    sidecar.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="backups", target="/backups")
    start(cluster, *[spec("web"), sidecar][::order])
    assert cluster.nodes_of("backup") == cluster.nodes_of("web")


def test_readers_replicas_and_later_services_come_to_the_written_files(cluster):
    start(cluster, spec("web", replicas=3), spec("front", read_only=True, replicas=2))
    writer = cluster.running("web")[1]
    write(cluster, writer)
    cluster.run(120)
    cluster.set_spec("web", spec("web", replicas=4, files="v2"))
    start(cluster, spec("late", files="v3"))
    assert places(cluster, "web", "front", "late") == {place_of(writer)}
    assert len(cluster.running("web")) == 4
    assert warnings(cluster, "web") == []


def test_they_wait_for_the_node_that_has_them(cluster):
    start(cluster, spec("web"), spec("worker"))
    (writer,) = cluster.running("web")
    write(cluster, writer)
    cluster.run(10)
    cluster.lose(writer.node_id)
    cluster.run(120)
    assert places(cluster, "web", "worker") == set()
    cluster.connect(writer.node_id)
    cluster.run(120)
    assert places(cluster, "web", "worker") == {place_of(writer)}


def test_what_a_task_saves_as_it_stops_reaches_its_successor(cluster):
    start(cluster, spec("web"))
    (writer,) = cluster.running("web")
    cluster.set_spec("web", spec("web", files="v2"))
    while cluster.snapshot.tasks[writer.id].desired_state < TASK_STATE_SHUTDOWN:
        cluster.step_workers()
        cluster.plan_until_done()
    write(cluster, writer, TASK_STATE_SHUTDOWN)
    cluster.run(120)
    assert places(cluster, "web") == {place_of(writer)}
    assert cluster.running("web")[0].spec.container.configs[0].config_name == "v2"


def test_a_service_that_cannot_run_there_goes_on_and_is_warned(cluster):
    start(cluster, spec("web", node="n1"), spec("front", node="n2"))
    write(cluster, cluster.running("web")[0])
    cluster.run(60)
    assert cluster.nodes_of("front") == ["n2"]
    assert "front on n2 does not see" in warnings(cluster, "front")[0]


def test_replicas_that_have_both_written_keep_their_own_files(cluster):
    apart = spec("web", replicas=2)
    apart.task.placement.max_replicas = 1
    start(cluster, apart)
    before = places(cluster, "web")
    for task in cluster.running("web"):
        write(cluster, task)
    cluster.set_spec("web", spec("web", replicas=2, files="v2"))
    cluster.run(120)
    assert places(cluster, "web") == before
    assert len(warnings(cluster, "web")) == 1


def test_a_backup_of_another_volume_of_the_folder_would_reach_no_task(cluster):
    start(cluster, spec("web"))
    (writer,) = cluster.running("web")
    assert superseding_volume(cluster.snapshot, "shop_d-0123abcd.00000000") == ""
    write(cluster, writer)
    cluster.run(10)
    _, volume = place_of(writer)
    assert superseding_volume(cluster.snapshot, "shop_d-0123abcd.00000000") == volume
    assert superseding_volume(cluster.snapshot, volume) == ""


def test_a_change_of_one_service_is_said_to_reach_the_others(cluster):
    start(cluster, spec("web"), spec("worker"))
    write(cluster, cluster.running("web")[0])
    cluster.run(10)
    assert not list(other_files_warnings(cluster.snapshot, cluster.service("worker")))
    cluster.set_spec("worker", spec("worker", files="v0"))
    (warning,) = other_files_warnings(cluster.snapshot, cluster.service("worker"))
    assert "with web" in warning
