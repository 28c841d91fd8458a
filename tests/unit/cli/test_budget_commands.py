"""What commands say and do while a disruption budget is spent."""

import time
from types import SimpleNamespace

import pytest
from swarm_manager.http.docker.translate.services import _update_json

from tests.unit.served_cluster import on_loop


def running(cluster):
    return list(filter(cluster.snapshot.is_ready, cluster.snapshot.tasks.values()))


def nodes_of(cluster, name):
    return sorted(task.node_id for task in cluster.running(name))


@pytest.fixture
def degraded(cluster, swarm):
    """The service db has a task on each of two nodes, and a third one without a node."""
    cluster.add_node("n2")
    flags = ("--replicas", "3", "--replicas-max-per-node", "1", "--max-unavailable", "1")
    assert not swarm("service", "create", "-d", "--name", "db", *flags, "postgres").code


def test_an_update_says_what_blocks_it_and_its_advice_works(cluster, swarm, degraded):
    waited = swarm("service", "update", "--env-add", "A=1", "--update-parallelism", "0", "--timeout", "1", "db")
    assert waited.code == 4
    assert "'swarm-cli service resume --ignore-budget db'" in waited.err
    for said in (waited.err, swarm("service", "ls").out, swarm("service", "ps", "db").err):
        assert "The budget of db allows 1 unavailable task" in said
    assert "The budget of db" in _update_json(cluster.service("db").update_status)["Message"]
    assert not any(task.spec.container.env for task in running(cluster))
    swarm("service", "resume", "-d", "--ignore-budget", "db")
    assert [list(task.spec.container.env) for task in running(cluster)] == [["A=1"]] * 2


def test_the_restart_of_a_task_is_refused_unless_forced(cluster, swarm, degraded):
    task = running(cluster)[0]
    assert "--ignore-budget" in swarm("task", "restart", "-d", task.id).err
    assert task in running(cluster)
    swarm("task", "restart", "-d", "--ignore-budget", task.id)
    assert task not in running(cluster)


def test_a_job_has_no_budget(cluster, swarm):
    refused = swarm("service", "create", "--name", "j", "--mode", "replicated-job", "--max-unavailable", "1", "app")
    assert refused.code and "no effect on a job" in refused.err


@pytest.mark.parametrize("value", ["0", "-1", "25%", "true", "[1]", "99999999999"])
def test_a_file_with_a_senseless_budget_is_refused(swarm, tmp_path, value):
    file = tmp_path / "compose.yaml"
    file.write_text(f"services: {{db: {{image: postgres, deploy: {{x-max-unavailable: {value}}}}}}}")
    refused = swarm("stack", "config", "-c", str(file))
    assert refused.code and "x-max-unavailable" in refused.err


def test_the_history_of_a_stack_names_the_budget_that_it_waits_for(cluster, swarm, tmp_path):
    file = tmp_path / "compose.yaml"
    deploy = "{replicas: 2, x-max-unavailable: 1, placement: {max_replicas_per_node: 1}}"
    for image in ("app:1", "app:2"):
        file.write_text(f"services: {{db: {{image: '{image}', deploy: {deploy}}}}}")
        swarm("stack", "deploy", "-d", "-c", str(file), "shop")
    assert "The update of shop_db waits. The budget of shop_db allows 1" in swarm("stack", "history", "shop").err
    swarm("service", "resume", "-d", "--ignore-budget", "shop_db")
    assert not swarm("stack", "history", "shop").err


@pytest.mark.parametrize(("ill", "cause"), [("web", "is not ready"), ("agent", "The budget of agent allows 1")])
def test_a_rebalance_says_what_blocks_it_and_can_be_forced(cluster, swarm, ill, cause):
    create = ("service", "create", "-d", "--replicas", "2", "--max-unavailable", "1")
    swarm(*create, "--name", "web", "app")
    swarm(*create, "--name", "agent", "--network", "service:web", "app")
    on_loop(lambda: cluster.core.set_ready(min(cluster.running(ill), key=lambda task: task.slot), is_ready=False))
    cluster.add_node("n2")
    waited = swarm("service", "rebalance", "web", "--timeout", "0.01")
    assert waited.code == 4
    assert cause in waited.err and "'swarm-cli service rebalance --ignore-budget web'" in waited.err
    assert nodes_of(cluster, "agent") == ["n1", "n1"]
    assert not swarm("service", "rebalance", "--ignore-budget", "web", "--timeout", "5").code
    assert nodes_of(cluster, "web") == nodes_of(cluster, "agent") == ["n1", "n2"]
    assert not cluster.service("web").rebalance_ignores_budget


@pytest.mark.parametrize("ill", ["web", "agent"])
@pytest.mark.parametrize("recovers", [False, True])
def test_a_blocked_rebalance_fails_if_it_expires(cluster, swarm, monkeypatch, ill, recovers):
    create = ("service", "create", "-d", "--replicas", "2", "--max-unavailable", "1")
    swarm(*create, "--name", "web", "app")
    swarm(*create, "--name", "agent", "--network", "service:web", "app")
    task = min(cluster.running(ill), key=lambda task: task.slot)
    on_loop(lambda: cluster.core.set_ready(task, is_ready=False))
    cluster.add_node("n2")

    def pass_an_hour(_):
        on_loop(lambda: cluster.core.set_ready(task, is_ready=recovers))
        cluster.run(3601)

    monkeypatch.setattr("swarm_api.client._polling.time", SimpleNamespace(monotonic=time.monotonic, sleep=pass_an_hour))
    done = swarm("service", "rebalance", "web")
    assert (done.code, "tasks left to move" in done.err) == ((0, False) if recovers else (4, True))
