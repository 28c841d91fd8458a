"""The repairs that the manager names for problems."""

import pytest
from swarm_api.overview_pb2 import Repair
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_REJECTED
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.overview.problems import shown_problems
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.test_backup_restores import shop as shop
from tests.unit.core.test_access import having


def repairs(cluster, kind, role="admin"):
    cluster.run(30)
    picture = next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.core.now_ns))
    shown = shown_problems(picture.findings, having(role)).problems
    [problem] = (problem for problem in shown if problem.kind == kind)
    return [(repair.action, repair.target) for repair in problem.repairs]


def test_all_problems_of_a_lost_node_offer_its_restore_until_that_is_done(shop, cluster):
    shop.start()
    series = copy_of(shop.series)
    series.last.error = "The target is full."
    cluster.put(series)
    assert repairs(cluster, "backup_failed") == [(Repair.ACTION_BACK_UP, "shop_data")]
    cluster.lose_node("n2")
    for kind in ("node_down", "no_node", "backup_failed"):
        assert repairs(cluster, kind) == [(Repair.ACTION_RESTORE_NODE, "n2")]
    assert shop.restore("--from-node", "n2").code == 0
    assert repairs(cluster, "node_down") == []


def test_a_restore_is_offered_only_to_those_whose_data_it_brings_back(shop, cluster):
    shop.start()
    cluster.lose_node("n2")
    assert repairs(cluster, "node_down", "deployer@shop") == [(Repair.ACTION_RESTORE_NODE, "n2")]
    assert repairs(cluster, "node_down", "deployer@blog") == []


def test_only_the_drained_node_with_the_data_is_to_be_activated(shop, cluster, swarm):
    shop.start()
    for node in ("n3", "n2"):
        swarm("node", "update", "--availability", "drain", node)
    assert repairs(cluster, "no_node") == [(Repair.ACTION_ACTIVATE_NODE, "n2")]


def test_a_paused_update_goes_back_or_on(cluster, swarm):
    cluster.end_image("app:2", TASK_STATE_FAILED)
    swarm("service", "create", "-d", "--name", "web", "--replicas", "2", "app:1")
    cluster.run(30)
    swarm("service", "update", "-d", "--image", "app:2", "web")
    expected = [(Repair.ACTION_ROLL_BACK_SERVICE, "web"), (Repair.ACTION_RESUME_UPDATE, "web")]
    assert repairs(cluster, "update_paused") == expected


def test_a_failed_migration_is_offered_to_run_again_only_if_it_can(cluster, swarm):
    cluster.end_image("app:1", TASK_STATE_COMPLETE)
    cluster.end_image("app:2", TASK_STATE_FAILED)
    swarm("service", "create", "-d", "--name", "migrate", "--restart-condition", "none", "app:1")
    cluster.run(30)
    swarm("service", "update", "-d", "--image", "app:2", "migrate")
    assert repairs(cluster, "task_failed") == [(Repair.ACTION_ROLL_BACK_SERVICE, "migrate")]
    swarm("service", "resume", "-d", "migrate")
    assert (Repair.ACTION_RUN_AGAIN, "migrate") in repairs(cluster, "task_failed")
    assert swarm("service", "restart", "-d", "migrate").code == 0


def test_a_failed_deploy_goes_back_as_a_whole(cluster, swarm, tmp_path):
    cluster.end_image("app:2", TASK_STATE_FAILED)
    file = tmp_path / "compose.yaml"
    for image in ("app:1", "app:2"):
        file.write_text(f"services: {{web: {{image: '{image}', deploy: {{replicas: 2}}}}}}")
        swarm("stack", "deploy", "-d", "-c", str(file), "wiki")
        cluster.run(30)
    assert repairs(cluster, "update_paused")[0] == (Repair.ACTION_ROLL_BACK_STACK, "wiki")


@pytest.mark.parametrize(
    ("flags", "end", "kind", "repair"),
    [
        ("", TASK_STATE_REJECTED, "task_failing", (Repair.ACTION_SET_REGISTRY_LOGINS, "")),
        ("--restart-condition none", TASK_STATE_FAILED, "task_failed", (Repair.ACTION_RUN_AGAIN, "app")),
        (
            "--restart-condition none --mode replicated-job",
            TASK_STATE_FAILED,
            "job_failed",
            (Repair.ACTION_RUN_AGAIN, "app"),
        ),
    ],
)
def test_a_service_that_never_worked_has_no_way_back(cluster, swarm, flags, end, kind, repair):
    cluster.end_image("app:1", end)
    swarm("service", "create", "-d", "--name", "app", *flags.split(), "app:1")
    assert repairs(cluster, kind) == [repair]
