"""Which commands keep a replica's container, and how a user reaches one that does not run."""

import json
from contextvars import copy_context
from pathlib import Path

import pytest
from swarm_api.types_pb2 import TASK_STATE_FAILED
from swarm_manager.control.container_reads import find_container
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.cli.test_containers import Container
from tests.unit.core.simulated import WorkerWithContainers
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long


@pytest.fixture
def play(cluster, swarm, tmp_path, monkeypatch):
    """Deploys two replicas. Runs commands, and returns the containers that run after them."""
    worker = WorkerWithContainers("n1")
    worker.sent, worker.assignments = cluster.core.workers["n1"].sent, cluster.core.workers["n1"].assignments
    cluster.core.workers["n1"] = worker
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(
        "{name: shop, services: {web: {image: 'web:1', restart: always, deploy: {replicas: 2}}}}"
    )

    def play(commands):
        for command in commands.split(";"):
            done = swarm(*command.split())
            assert done.code == 0, done.err
        return [task.status.container.container_id for task in cluster.running("shop_web")]

    play("up")
    return play


@pytest.mark.parametrize("commands", ["restart", "compose restart", "stop; start", "kill; start", "stop; up"])
def test_these_keep_the_containers(play, cluster, commands):
    before, tasks = play("ps"), cluster.running("shop_web")
    assert play(commands) == before
    assert {task.id for task in tasks}.isdisjoint(task.id for task in cluster.running("shop_web"))


@pytest.mark.parametrize(
    "commands",
    [
        "up --force-recreate",
        "stop; up --force-recreate",
        "service restart shop_web",
        "service update --force shop_web",
        "down; up",
        "stop; scale web=0; scale web=2",
    ],
)
def test_these_give_new_ones_which_are_kept_in_turn(play, commands):
    before = play("ps")
    after = play(commands)
    assert len(set(after) - set(before)) == 2
    assert play("restart") == after


def test_nothing_is_kept_before_the_upgrade_is_finalized(play, cluster):
    before = play("ps")
    earlier = copy_of(cluster.cluster)
    earlier.version = "0.7"
    cluster.put(earlier)
    assert set(play("compose restart")).isdisjoint(before)
    play("compose stop")
    assert cluster.tasks("shop_web") == []


def test_the_containers_of_a_stopped_service_are_listed_and_take_copies(play, cluster, swarm, tmp_path):
    before = play("restart")
    play("stop")
    rows = map(json.loads, swarm("compose", "ps", "-a", "--format", "json").out.splitlines())
    assert [(row["ID"], row["State"]) for row in rows] == [(one, "exited") for one in before]
    (tmp_path / "root").mkdir()
    cluster.nodes.call = Container(tmp_path / "root").call
    play("cp compose.yaml web:/; cp web:/compose.yaml back")
    assert Path("back").read_text() == Path("compose.yaml").read_text()


def test_a_containers_id_means_its_latest_task(play, cluster):
    container, _ = play("restart")
    context = copy_context()
    context.run(set_caller, LOCAL_ADMIN)
    assert context.run(find_container, cluster.snapshot, container).id == cluster.running("shop_web")[0].id


def test_a_user_is_told_which_task_has_a_container_that_was_set_aside(play, cluster, swarm):
    cluster.end_image("web:1", TASK_STATE_FAILED)
    on_loop(cluster.core.end_task, cluster.running("shop_web")[0])
    cluster.run(600)
    (old,) = (task for task in cluster.tasks("shop_web") if task.set_aside)
    advice = f"'swarm-cli cp {old.id}:PATH .' gets its files"
    assert advice in swarm("service", "ps", "shop_web").out
    now = cluster.core.now.ToJsonString()
    cluster.run(1)
    assert advice in swarm("events", "--since", "1d", "--until", now, "-f", "event=set-aside").out
