"""In a compose file without a restart policy, the last replica that serves gets five minutes of failing checks."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import (
    NODE_STATE_DISCONNECTED,
    RESTART_ORIGIN_DEFAULT,
    RESTART_ORIGIN_RESTART_KEY,
    RESTART_ORIGIN_SPEC,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    Mount,
    RestartPolicy,
)
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.dispatch.task_part import as_sent
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.status import merge_reports
from swarm_worker.core import events
from swarm_worker.core.events import Health

from tests.unit.core.simulated import SimulatedCluster, report, service_spec
from tests.unit.worker.story import Story, container, make_task

FAILS = events.HealthChanged("t1", "c1", Health.UNHEALTHY, "no answer")


def set_origin(cluster, origin):
    service = copy_of(cluster.service("web"))
    service.restart_origin = origin
    cluster.put(service)


def running(replicas=1, origin=RESTART_ORIGIN_DEFAULT, age_s=60):
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=replicas))
    set_origin(cluster, origin)
    cluster.run(age_s)
    return cluster


def check(cluster, *tasks, state=TASK_STATE_RUNNING, flag="unhealthy"):
    """Have the nodes report a failing check of these tasks; without `flag`, a pass."""
    for task in tasks:
        news = report(task.id, state, "unhealthy: no answer" if flag else "")
        if flag:
            setattr(news.status, flag, True)
        cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))
    cluster.plan_until_done()


def to_end(cluster):
    return [task.id for task in cluster.wanted("web") if task.on_unhealthy == Task.ON_UNHEALTHY_END_NOW]


@pytest.mark.parametrize("origin", [RESTART_ORIGIN_DEFAULT, RESTART_ORIGIN_RESTART_KEY])
def test_the_only_replica_serves_for_five_minutes_and_is_called_unhealthy(origin):
    cluster = running(origin=origin)
    (task,) = cluster.wanted("web")
    check(cluster, task)
    cluster.run(299)
    alerts = conditions(next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.now_ns))).values()
    assert [alert.kind for alert in alerts] == ["task_unhealthy"]
    assert is_serving(cluster.snapshot.tasks[task.id])
    assert to_end(cluster) == []
    cluster.run(2)
    assert to_end(cluster) == [task.id]


def test_a_dependent_that_crashes_meanwhile_comes_back():
    cluster = running()
    dependent = service_spec("site", image="site:1")
    dependent.depends_on.add(service="web", condition=ServiceDependency.CONDITION_HEALTHY)
    cluster.create(dependent)
    cluster.run(60)
    (busy,), (crashed,) = cluster.wanted("web"), cluster.wanted("site")
    check(cluster, busy)
    cluster.end_task(crashed)
    cluster.run(20)
    (successor,) = cluster.wanted("site")
    assert (successor.replaces, successor.status.state) == (crashed.id, TASK_STATE_RUNNING)
    assert cluster.wanted("web")[0].status.unhealthy


def test_a_pass_gives_it_another_five_minutes():
    cluster = running()
    (task,) = cluster.wanted("web")
    for flag in ("unhealthy", "", "unhealthy"):
        check(cluster, task, flag=flag)
        cluster.run(200)
        assert to_end(cluster) == []


def test_one_of_several_is_ended_at_once():
    cluster = running(2)
    task, _ = cluster.wanted("web")
    check(cluster, task)
    assert to_end(cluster) == [task.id]


def test_if_all_fail_together_one_stays_until_another_works():
    cluster = running(3)
    tasks = cluster.wanted("web")
    check(cluster, *tasks)
    ended = to_end(cluster)
    (last,) = [task.id for task in tasks if task.id not in ended]
    for task_id in ended:
        cluster.end_task(cluster.snapshot.tasks[task_id])
    cluster.plan_until_done()
    assert to_end(cluster) == []
    cluster.run(20)
    assert to_end(cluster) == [last]


def test_a_task_within_its_monitor_time_is_not_spared():
    cluster = running(age_s=1)
    (task,) = cluster.wanted("web")
    check(cluster, task)
    assert to_end(cluster) == [task.id]


@pytest.mark.parametrize("kind", ["awaited", "job", "plain", "restart: no", "server"])
def test_a_check_that_cannot_pass_ends_no_migration(kind):
    cluster = SimulatedCluster("n1")
    cluster.workers["n1"].stuck.add("app:1")
    spec = service_spec("web")
    spec.task.restart.condition = RestartPolicy.CONDITION_ON_FAILURE
    if kind == "job":
        spec.replicated_job.total_completions = spec.replicated_job.max_concurrent = 1
    if kind == "restart: no":
        spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    if kind == "server":
        spec.endpoint.ports.add(target_port=80, published_port=8080)
    cluster.create(spec)
    set_origin(cluster, RESTART_ORIGIN_RESTART_KEY if kind == "restart: no" else RESTART_ORIGIN_DEFAULT)
    if kind == "awaited":
        dependent = service_spec("site", image="site:1")
        dependent.depends_on.add(service="web", condition=ServiceDependency.CONDITION_COMPLETED)
        cluster.create(dependent)
    cluster.run(1)
    (task,) = cluster.wanted("web")
    assert task.on_unhealthy == Task.ON_UNHEALTHY_REPORT
    check(cluster, task, state=TASK_STATE_STARTING)
    cluster.run(900)
    assert to_end(cluster) == ([task.id] if kind == "server" else [])


def test_a_restart_policy_leaves_it_to_the_node():
    cluster = running()
    set_origin(cluster, RESTART_ORIGIN_SPEC)
    cluster.run(1)
    assert [as_sent(task).on_unhealthy for task in cluster.wanted("web")] == [Task.ON_UNHEALTHY_END]


@pytest.mark.parametrize("flag", ["unhealthy", "unready"])
def test_a_worker_that_has_forgotten_its_start_changes_nothing(flag):
    cluster = running()
    (task,) = cluster.wanted("web")
    check(cluster, task)
    cluster.run(200)
    check(cluster, task, state=TASK_STATE_STARTING, flag=flag)
    cluster.run(99)
    assert is_serving(cluster.snapshot.tasks[task.id])
    assert to_end(cluster) == []
    cluster.run(2)
    assert to_end(cluster) == [task.id]


def test_a_node_that_is_disconnected_for_a_moment_changes_nothing():
    cluster = running()
    (task,) = cluster.wanted("web")
    check(cluster, task)
    node = copy_of(cluster.snapshot.nodes[task.node_id])
    node.status.state = NODE_STATE_DISCONNECTED
    cluster.put(node)
    cluster.run(10)
    assert to_end(cluster) == []


def ordered(order, *mounts):
    task = make_task()
    task.on_unhealthy = order
    task.spec.container.mounts.extend(mounts)
    return task


def test_a_node_reports_the_failure_and_the_recovery():
    story = Story().brought_up(ordered(Task.ON_UNHEALTHY_REPORT), Health.HEALTHY)
    assert story.happens(FAILS) == []
    assert (story.last.state, story.last.unhealthy) == (TASK_STATE_RUNNING, True)
    story.happens(events.HealthChanged("t1", "c1", Health.HEALTHY))
    assert (story.last.state, story.last.unhealthy, story.last.err) == (TASK_STATE_RUNNING, False, "")


@pytest.mark.parametrize("mounts", [[], [Mount(type=Mount.TYPE_VOLUME, source="data", target="/data")]])
def test_a_worker_that_starts_again_ends_it_only_on_the_leaders_word(mounts):
    story = Story(engine=False)
    story.assigned(ordered(Task.ON_UNHEALTHY_REPORT, *mounts))
    assert story.happens(events.EngineUp((container(health=Health.UNHEALTHY),))) == []
    assert story.assigned(ordered(Task.ON_UNHEALTHY_END_NOW, *mounts))
    assert (story.last.state, story.last.unhealthy) == (TASK_STATE_FAILED, True)
