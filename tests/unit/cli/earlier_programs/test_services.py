"""Services keep the behaviour of the release that their cluster came from."""

import pytest
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.releases import VERSION, Release
from swarm_manager.core.data.keeping import pin_policies
from swarm_manager.core.dispatch.assignments import assignments_for
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports, node_seen

from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long


@pytest.fixture
def upgrade(cluster, swarm):
    """Return a function that creates `before` at a cluster version, finalizes, and creates `after`."""

    def upgrade(minor, *words):
        set_cluster_version(cluster, Release(0, minor))
        node = copy_of(cluster.node("n1"))
        node.description.raftswarm_version, node.description.version_is_running = VERSION, True
        cluster.put(node)
        assert swarm("service", "create", "-d", "--name", "before", *words).code == 0
        assert swarm("cluster", "finalize", "--yes").code == 0
        assert swarm("service", "create", "-d", "--name", "after", *words).code == 0

    return upgrade


def named_early(cluster):
    view = cluster.snapshot
    endpoints = [item.endpoint for item in assignments_for(view, "n1").values() if item.endpoint.unready]
    return {view.services[endpoint.service_id].spec.annotations.name for endpoint in endpoints}


@pytest.mark.parametrize(("minor", "names"), [(3, {"after"}), (4, {"before", "after"})])
def test_the_slot_names_of_0_3_wait_for_health(cluster, swarm, upgrade, minor, names):
    cluster.hang_image("db:1")
    swarm("network", "create", "back")
    upgrade(minor, "--network", "back", "db:1")
    assert named_early(cluster) == names
    assert swarm("service", "scale", "-d", "before=2").code == 0
    assert named_early(cluster) == names
    assert swarm("service", "update", "-d", "--health-cmd", "true", "--health-readiness", "before").code == 0
    assert named_early(cluster) == {"before", "after"}


@pytest.mark.parametrize("minor", [3, 4])
def test_only_a_later_service_stays_with_a_folder_that_it_writes(cluster, upgrade, minor):
    upgrade(minor, "--mount", "type=bind,src=/srv/db,dst=/d", "db:1")
    assert not pin_policies(cluster.snapshot, cluster.service("before"))["/srv/db"].once_written
    assert pin_policies(cluster.snapshot, cluster.service("after"))["/srv/db"].once_written


def shut_down(core, is_planned_in_time):
    """Report what the worker of n1 does when its machine shuts down."""
    description = copy_of(core.snapshot.nodes["n1"]).description
    description.shutting_down = True
    core.commit(node_seen(core.snapshot, "n1", description, "", core.now))
    core.cut_off.add("n1")
    status = {"state": "TASK_STATE_FAILED", "interrupted": True}
    reports = [TaskReport(task_id=task_id, status=status) for task_id in core.snapshot.tasks_on_node("n1")]
    core.commit(merge_reports(core.snapshot, "n1", reports, core.now))
    if is_planned_in_time:
        core.run()
    core.lose("n1")
    core.run(3600)


@pytest.mark.parametrize("is_planned_in_time", [True, False])
@pytest.mark.parametrize(("minor", "policy", "place"), [(3, "keep", "n1"), (3, "replace", "n2"), (4, "keep", "n2")])
def test_the_keep_of_0_3_holds_through_a_reboot(cluster, upgrade, minor, policy, place, is_planned_in_time):
    upgrade(minor, "--on-disconnect", policy, "db:1")
    cluster.add_node("n2")
    on_loop(shut_down, cluster.core, is_planned_in_time)
    on_loop(cluster.core.connect, "n1")
    cluster.run(60)
    assert [task.node_id for task in cluster.running("before")] == [place]
    assert [task.node_id for task in cluster.running("after")] == ["n2"]


def test_a_kept_task_moves_when_its_node_is_removed(cluster, upgrade):
    upgrade(3, "--on-disconnect", "keep", "db:1")
    cluster.add_node("n2")
    on_loop(shut_down, cluster.core, True)
    assert cluster.running("before") == []
    on_loop(cluster.core.remove_node, "n1")
    cluster.run(60)
    assert [task.node_id for task in cluster.running("before")] == ["n2"]
