"""Timeouts, exit codes, and what listings say of tasks that have ended."""

from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from swarm_api.objects_pb2 import ContainerStatus, TaskStatus, Volume
from swarm_api.states import problem_of
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_SHUTDOWN
from swarm_cli.main import cli
from swarm_cli.render.volumes import volume_users

from tests.unit.cli.compose_folder import ComposeFolder
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster, on_loop


def parameters(command: click.Command | None) -> Iterator[click.Parameter]:
    assert command is not None
    yield from command.params
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from parameters(command.get_command(context, name))


def test_every_timeout_takes_a_duration_and_a_number() -> None:
    timeouts = [option for option in parameters(cli) if any(flag.endswith("-timeout") for flag in option.opts)]
    assert timeouts
    for option in timeouts:
        assert option.type("1m20s") == option.type("80")
        for wrong in ("-1", "nan", "soon"):
            with pytest.raises(click.BadParameter):
                option.type(wrong)


def test_an_intended_stop_is_no_problem() -> None:
    killed = ContainerStatus(exit_code=143)
    assert problem_of(TaskStatus(state=TASK_STATE_SHUTDOWN, container=killed)) == ""
    assert problem_of(TaskStatus(state=TASK_STATE_FAILED, container=killed)) == "exit code 143"


def test_runs_use_a_volume_in_the_name_of_their_service() -> None:
    copy = Volume.NodeData(users=["shop_db/1", "shop_db_run_0a1b2c/1", "shop_job_run_ffffff/1", "dry_run_tool/1"])
    assert volume_users(Volume(data=[copy])) == {"shop_db", "shop_job", "dry_run_tool"}


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize("line", ["service scale web=99999999", "network create a/b"])
def test_bad_usage_exits_with_2(swarm: Run, line: str) -> None:
    assert swarm(*line.split()).code == 2


def test_ps_shows_the_error_of_a_crash_loop(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    ComposeFolder(tmp_path, cluster, swarm).deploy(web={"deploy": {"restart_policy": {"delay": "1h"}}})
    cluster.run(30)
    on_loop(cluster.core.end_task, cluster.running("shop_web")[0], TASK_STATE_FAILED)
    cluster.run(1)
    (failed,) = (task for task in cluster.tasks("shop_web") if task.status.state == TASK_STATE_FAILED)
    assert f"last try: {failed.status.err}".strip() in swarm("ps", "-p", "shop").out
    assert "last try" not in swarm("ps", "-p", "shop", "--all").out


def test_steps_run_in_order_on_the_node_of_the_data(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    web = {"volumes": ["data:/data"], "pre_start": [{"command": "one"}, {"command": "two"}]}
    folder, names, nodes = ComposeFolder(tmp_path, cluster, swarm), ["web-pre-start-1", "web-pre-start-2", "web"], set()
    assert folder.deploy(web=web).code == 0
    for name in names:
        cluster.run(30)
        (task,) = (task for other in names for task in cluster.running(f"shop_{other}"))
        assert task.service_annotations.name == f"shop_{name}"
        nodes.add(task.node_id)
        on_loop(cluster.core.end_task, task, TASK_STATE_COMPLETE)
    assert len(nodes) == 1
