"""A node whose engine is silent holds up no task without data, and what answers there serves until it is replaced."""

import pytest
from swarm_api.control_pb2 import ServiceProgress
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, TASK_STATE_FAILED, TASK_STATE_RUNNING, Mount
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.node_changes.drain import drain_state
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.status import merge_reports, node_seen

from tests.unit.core.simulated import SimulatedCluster, report, service_spec

pytestmark = pytest.mark.rest

LOCAL = Mount(type=Mount.TYPE_VOLUME, source="data", target="/data")
NFS = Mount(
    type=Mount.TYPE_VOLUME,
    source="share",
    target="/data",
    volume_driver_opts={"type": "nfs", "o": "addr=192.0.2.1", "device": ":/share"},
)


def spec_of(name="web", mounts=(), mode="replicated"):
    spec = service_spec(name, image="app:1", networks=())
    spec.task.container.mounts.extend(mounts)
    getattr(spec, mode).SetInParent()
    return spec


def set_engine(cluster, error):
    description = copy_of(cluster.snapshot.nodes["n1"].description)
    description.engine_error = error
    cluster.workers["n1"].hangs = bool(error)
    cluster.commit(node_seen(cluster.snapshot, "n1", description, "", cluster.now))


def hung(*specs, others=("n2",)):
    """Return a cluster in which the services run on n1, whose engine has just hung."""
    cluster = SimulatedCluster("n1")
    for spec in specs:
        cluster.create(spec)
    cluster.run(20)
    for node in others:
        cluster.add_node(node)
    cluster.run(20)
    set_engine(cluster, "Docker does not answer.")
    return cluster


def serving(cluster, name="web"):
    return sorted((task.node_id, task.spec.container.image) for task in cluster.tasks(name) if is_serving(task))


def serves_for(cluster, seconds):
    for _ in range(seconds * 2):
        cluster.run(0.5)
        assert serving(cluster)


def has_converged(cluster):
    return progress(cluster.snapshot, "s-web", cluster.now_ns).verdict == ServiceProgress.VERDICT_CONVERGED


def end_process(cluster):
    news = report(cluster.wanted("web")[0].id, TASK_STATE_RUNNING)
    news.status.container.exited = True
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))


def test_a_restart_of_docker_moves_nothing():
    cluster = hung(spec_of())
    for error in ("", "Docker is not running.", "", ""):
        cluster.run(20)
        set_engine(cluster, error)
    assert len(cluster.tasks("web")) == 1


@pytest.mark.parametrize("mounts", [[], [NFS]], ids=["stateless", "file server"])
def test_a_task_that_has_ended_is_replaced(mounts):
    cluster = hung(spec_of(mounts=mounts))
    end_process(cluster)
    cluster.run(30)
    assert serving(cluster) == [("n2", "app:1")]


def test_a_task_serves_until_its_successor_is_proven():
    cluster = hung(spec_of())
    cluster.workers["n2"].stuck.add("app:1")
    serves_for(cluster, 60)
    cluster.workers["n2"].stuck.clear()
    serves_for(cluster, 10)
    assert serving(cluster) == [("n2", "app:1")]


def test_it_stays_if_its_engine_returns_first():
    cluster = hung(spec_of())
    cluster.workers["n2"].stuck.add("app:1")
    serves_for(cluster, 40)
    assert len(cluster.wanted("web")) == 2
    set_engine(cluster, "")
    serves_for(cluster, 10)
    assert [task.node_id for task in cluster.wanted("web")] == ["n1"]


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_deploy_goes_on(mode):
    cluster = hung(spec_of(mode=mode))
    cluster.update("web", image="app:2")
    serves_for(cluster, 60)
    assert serving(cluster) == [("n2", "app:2")]
    assert has_converged(cluster)


def test_a_bad_deploy_leaves_the_old_release():
    cluster = hung(spec_of())
    cluster.workers["n2"].broken_images["app:2"] = TASK_STATE_FAILED
    cluster.update("web", image="app:2")
    serves_for(cluster, 60)
    assert serving(cluster) == [("n2", "app:1")]


@pytest.mark.parametrize(
    ("spec", "others"),
    [(spec_of(mounts=[LOCAL]), ["n2"]), (spec_of(mounts=[NFS]), ["n2"]), (spec_of(), []), (spec_of(mode="global"), [])],
    ids=["volume", "file server", "only node", "global on the only node"],
)
def test_a_deploy_that_has_to_wait_leaves_one_task_that_serves(spec, others):
    cluster = hung(spec, others=others)
    cluster.update("web", image="app:2")
    serves_for(cluster, 60)
    assert [task.node_id for task in cluster.tasks("web") if task.status.state == TASK_STATE_RUNNING] == ["n1"]
    assert not has_converged(cluster)
    set_engine(cluster, "")
    cluster.run(60)
    assert [image for _, image in serving(cluster)] == ["app:2"]


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_drain_goes_on(mode):
    cluster = hung(spec_of(mode=mode))
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    serves_for(cluster, 40)
    assert drain_state(cluster.snapshot, "n1") == ([], [], [])


def test_a_dependency_that_stays_there_holds_up_no_successor():
    web = spec_of()
    web.depends_on.add(service="db", condition=ServiceDependency.CONDITION_HEALTHY)
    cluster = hung(spec_of("db", [LOCAL]), web)
    news = report(cluster.wanted("db")[0].id, TASK_STATE_RUNNING)
    news.status.roll_call_ns = 0
    cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
    serves_for(cluster, 40)
    assert serving(cluster) == [("n2", "app:1")]
    assert serving(cluster, "db") == [("n1", "app:1")]


def test_what_was_placed_there_before_the_hang_was_noticed_starts_elsewhere():
    web, once = spec_of(), spec_of("once")
    web.update.order = web.update.ORDER_START_FIRST
    once.task.restart.condition = once.task.restart.CONDITION_NONE
    cluster = SimulatedCluster("n1")
    cluster.create(web)
    cluster.run(10)
    cluster.workers["n1"].hangs = True
    cluster.create(once)
    cluster.update("web", image="app:2")
    cluster.run(5)
    cluster.add_node("n2")
    set_engine(cluster, "Docker does not answer.")
    serves_for(cluster, 40)
    assert serving(cluster) == [("n2", "app:2")]
    assert serving(cluster, "once") == [("n2", "app:1")]


def test_a_drain_also_moves_a_task_that_is_never_restarted():
    spec = spec_of()
    spec.task.restart.condition = spec.task.restart.CONDITION_NONE
    cluster = hung(spec)
    serves_for(cluster, 30)
    assert serving(cluster) == [("n1", "app:1")]
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    serves_for(cluster, 10)
    assert serving(cluster) == [("n2", "app:1")]


def answer_roll_call(cluster, task):
    news = report(task.id, TASK_STATE_RUNNING)
    news.status.roll_call_ns = task.roll_call_ns
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))


def hung_unnoticed():
    """Return a cluster whose only task runs on n1. That node's engine hangs, and new tasks go to n2."""
    cluster = SimulatedCluster("n1")
    cluster.create(spec_of())
    cluster.create(spec_of("other"))
    cluster.run(20)
    answer_roll_call(cluster, cluster.wanted("web")[0])
    cluster.add_node("n2")
    cluster.workers["n1"].hangs = True
    return cluster


@pytest.mark.parametrize("change", ["deploy", "drain"])
def test_a_task_is_not_stopped_before_its_node_notices_the_hang(change):
    cluster = hung_unnoticed()
    if change == "deploy":
        cluster.update("web", image="app:2")
    else:
        cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    serves_for(cluster, 15)
    set_engine(cluster, "Docker does not answer.")
    serves_for(cluster, 40)
    assert [node for node, _ in serving(cluster)] == ["n2"]


@pytest.mark.parametrize("delay_s", [0, 20])
def test_it_is_stopped_once_its_engine_has_answered(delay_s):
    cluster = hung_unnoticed()
    cluster.update("web", image="app:2")
    cluster.run(2 + delay_s)
    answer_roll_call(cluster, cluster.running("web")[0])
    cluster.workers["n1"].hangs = False
    cluster.run(10)
    assert serving(cluster) == [("n2", "app:2")]


def test_the_advice_for_a_task_that_awaits_an_engine_names_its_node():
    cluster = hung(spec_of(mounts=[LOCAL]))
    cluster.update("web", image="app:2")
    cluster.run(60)
    picture = next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.now_ns))
    (waiting,) = (alert for alert in conditions(picture).values() if alert.subject == "web")
    assert "restart Docker on n1" in str(waiting)
