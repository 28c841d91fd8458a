"""What commands say and do while a disruption budget is spent."""

import pytest


def running(cluster):
    return list(filter(cluster.snapshot.is_ready, cluster.snapshot.tasks.values()))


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
