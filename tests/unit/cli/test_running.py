"""`service stop|start|restart|port|diff` and `task restart`."""

import copy
import json

import pytest
from swarm_api.types_pb2 import TaskState

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


@pytest.fixture
def web(cluster: ServedCluster, swarm: Run) -> ServedCluster:
    """A cluster with the service web, of three tasks."""
    assert swarm("service", "create", "--name", "web", "--replicas", "3", "-p", "8080:80", "nginx:1").code == 0
    return cluster


def ids(cluster: ServedCluster) -> set[str]:
    return {task.id for task in cluster.running("web")}


def test_a_stopped_global_service_is_listed_as_stopped(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "--name", "web", "--mode", "global", "nginx:1")
    swarm("service", "stop", "web")
    assert swarm("service", "ls", "--format", "{{.Replicas}}").out == "0/0 (stopped)\n"


def test_stop_and_start_return_to_the_number_of_tasks(web: ServedCluster, swarm: Run) -> None:
    assert swarm("service", "stop", "web").out == "web\n"
    assert not ids(web)
    assert swarm("service", "ls", "--format", "{{.Replicas}}").out == "0/0 (stopped)\n"
    swarm("service", "stop", "web")
    swarm("service", "update", "-d", "--image", "nginx:2", "web")
    done = swarm("service", "start", "web")
    assert (done.code, len(ids(web))) == (0, 3)
    assert swarm("service", "start", "web").code == 0, "it runs already"


def test_what_cannot_be_stopped_or_started_says_why(web: ServedCluster, swarm: Run) -> None:
    swarm("service", "scale", "-d", "web=0")
    assert "'swarm-cli service scale web=N'" in swarm("service", "start", "web").err
    swarm("service", "create", "-d", "--mode", "global-job", "--name", "agent", "nginx")
    assert "agent is a job, so it cannot be stopped" in swarm("service", "stop", "agent").err


def test_a_refusal_does_not_capitalize_the_name_of_a_service(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--mode", "replicated-job", "--name", "mail", "nginx")
    assert "mail is a job, whose tasks run once" in swarm("task", "restart", "mail.1").err


def test_stopping_a_schedule_suspends_it(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--mode", "replicated-job", "--schedule", "@daily", "--name", "tidy", "nginx")
    swarm("service", "stop", "tidy")
    assert cluster.service("tidy").spec.schedule.suspended
    assert swarm("service", "ls", "--format", "{{.Replicas}}").out == "scheduled\n"
    swarm("service", "start", "tidy")
    assert not cluster.service("tidy").spec.schedule.suspended


def test_restart_replaces_all_tasks_and_makes_no_version(web: ServedCluster, swarm: Run) -> None:
    before, version = ids(web), web.service("web").spec_version.index
    done = swarm("service", "restart", "web")
    assert (done.code, done.out) == (0, "web\n")
    assert "web: 3 of 3 running (done)" in done.err
    assert len(ids(web)) == 3
    assert not before & ids(web)
    assert web.service("web").spec_version.index == version


def test_restart_of_a_task_replaces_it_in_its_slot(web: ServedCluster, swarm: Run) -> None:
    first, *others = web.running("web")
    assert swarm("task", "restart", first.id).code == 0
    replaced = next(task for task in web.running("web") if task.slot == first.slot)
    assert replaced.id != first.id
    assert {task.id for task in others} < ids(web)
    again = swarm("task", "restart", first.id)
    assert (again.code, "was replaced already" in again.err) == (1, True)


def test_a_task_is_named_by_its_service_and_slot(web: ServedCluster, swarm: Run) -> None:
    """As events and 'service ps' name it; of a slot's tasks, the one that should run."""
    old = next(task.id for task in web.running("web") if task.slot == 2)
    assert swarm("task", "restart", "web.2").out == f"{old}\n"
    new = next(task.id for task in web.running("web") if task.slot == 2)
    assert swarm("task", "inspect", "web.2", "--format", "{{.ID}}").out == f"{new}\n"
    assert "there is no task 'web.4'" in swarm("task", "inspect", "web.4").err.lower()


def test_port_says_where_a_service_answers(web: ServedCluster, swarm: Run) -> None:
    assert swarm("service", "port", "web").out.splitlines() == ["PORT     ADDRESS", "80/tcp   192.168.0.1:8080"]
    assert swarm("service", "port", "web", "80").out == "192.168.0.1:8080\n"
    assert swarm("service", "port", "web", "81").code == 1
    assert swarm("service", "port", "web", "http").code == 2


def test_diff_shows_both_values_of_each_field(web: ServedCluster, swarm: Run) -> None:
    assert "has only one version" in swarm("service", "diff", "web").err
    swarm("service", "update", "-d", "--image", "nginx:2", "--env-add", "A=1", "--limit-memory", "64m", "web")
    first = web.service("web").history[0].version.index
    swarm("service", "update", "-d", "--env-add", "A=2", "--env-add", "B=1", "web")
    shown = [line.split() for line in swarm("service", "diff", "web").out.splitlines()[1:]]
    assert shown == [["task.container.env", "A=(withheld)", "A=(withheld),", "B=(withheld)"]]
    shown = [line.split() for line in swarm("service", "diff", "--show-values", "web").out.splitlines()[1:]]
    assert shown == [["task.container.env", "A=1", "A=2,", "B=1"]]
    whole = json.loads(swarm("service", "diff", "web", str(first), "--format", "json").out)
    assert {"field": "task.container.image", "old": "nginx:1", "new": "nginx:2"} in whole
    assert swarm("service", "diff", "web", "1").code == 1


def test_an_update_without_a_change_says_so(web: ServedCluster, swarm: Run) -> None:
    before = ids(web)
    done = swarm("service", "update", "--image", "nginx:1", "web")
    assert (done.code, done.out) == (0, "web\n")
    assert "Nothing changed" in done.err
    assert ids(web) == before
    assert "Nothing changed" not in swarm("service", "update", "--force", "web").err


def test_a_task_that_failed_shows_its_last_lines(web: ServedCluster, swarm: Run) -> None:
    task = web.running("web")[0]
    task.status.state, task.status.err = TaskState.TASK_STATE_FAILED, "exited with code 1: KeyError: 'PORT'"
    task.status.container.last_output = "Traceback:\nKeyError: 'PORT'"
    web.put(task)
    assert "exited with code 1: KeyError: 'PORT'" in swarm("service", "ps", "web").out
    assert "last_output: Traceback:" in swarm("task", "inspect", task.id).out


def test_version(swarm: Run) -> None:
    done = swarm("--version")
    assert (done.code, done.out.startswith("swarm-cli ")) == (0, True)


def test_port_puts_an_ipv6_address_in_brackets(web: ServedCluster, swarm: Run) -> None:
    for node in web.snapshot.nodes.values():
        moved = copy.deepcopy(node)
        moved.status.address = "fd00::1"
        web.put(moved)
    assert swarm("service", "port", "web", "80").out == "[fd00::1]:8080\n"


@pytest.mark.parametrize("count", ["100001", "9" * 23, "9" * 5000], ids=len)
def test_too_many_replicas_of_one_service_scale_none(web: ServedCluster, swarm: Run, count: str) -> None:
    swarm("service", "create", "--name", "db", "nginx:1")
    done = swarm("service", "scale", "web=1", f"db={count}")
    assert web.service("web").spec.replicated.replicas == 3
    assert (done.code, f"Cannot scale db to {count}: a service has at most 100000" in done.err) == (2, True)
