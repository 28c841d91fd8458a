"""What nodes are sent: all they need, no secrets of others, and only when it concerns them."""

import random

import pytest
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.images.registry_logins import REGISTRY_LABEL, USER_LABEL, login_name
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Config, ObjectKind, Secret, Task, TaskStatus
from swarm_api.types_pb2 import TaskState
from swarm_manager.core.dispatch import (
    NOTHING,
    Assignments,
    Differences,
    NodeAssignments,
    affected_nodes,
    assignments_for,
    stops_serving,
)
from swarm_manager.core.state.machine import apply
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction

from tests.unit.core.simulated import SimulatedCluster, events_between, service_spec
from tests.unit.manager import stores


def with_secret(name: str, constraint: str) -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2")
    secret = Secret(id="sec")
    secret.spec.annotations.name = "password"
    secret.spec.data = b"hunter2"
    config = Config(id="conf")
    config.spec.annotations.name = "motd"
    config.spec.data = b"hello"
    cluster.put(secret, config)
    spec = service_spec(name)
    spec.task.container.secrets.add(secret_id="sec", secret_name="password")
    spec.task.container.configs.add(config_id="conf", config_name="motd")
    spec.task.placement.constraints.append(constraint)
    cluster.create(spec)
    cluster.run()
    return cluster


def sent_since(before: NodeAssignments, cluster: SimulatedCluster) -> SessionMessage:
    """What n1 is sent since it had the assignments `before`."""
    return SessionMessage.FromString(Differences().between(before, assignments_for(cluster.snapshot, "n1")))


def test_a_secret_goes_only_to_the_nodes_whose_tasks_name_it() -> None:
    cluster = with_secret("web", "node.id == n1")
    assert cluster.workers["n1"].assignments["secret/sec"].secret.data == b"hunter2"
    assert cluster.workers["n1"].assignments["config/conf"].config.data == b"hello"
    assert not [key for key in cluster.workers["n2"].assignments if key.startswith(("secret/", "config/", "task/"))]


def test_a_secret_is_taken_back_when_its_last_task_is_over() -> None:
    cluster = with_secret("web", "node.id == n1")
    cluster.remove("web")
    cluster.run()
    assert cluster.workers["n1"].assignments == {}


def test_a_changed_secret_reaches_its_users_only() -> None:
    cluster = with_secret("web", "node.id == n1")
    changed = Secret()
    changed.CopyFrom(cluster.snapshot.secrets["sec"])
    changed.spec.data = b"new"
    cluster.put(changed)
    cluster.check_workers()
    assert cluster.workers["n1"].assignments["secret/sec"].secret.data == b"new"


def test_what_a_worker_reports_is_not_sent_back() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.plan()
    before = assignments_for(cluster.snapshot, "n1")
    cluster.step_workers()
    news = sent_since(before, cluster)
    assert not news.set
    assert not news.removed


def test_a_node_keeps_the_container_of_an_ended_task_for_its_log_until_the_task_is_forgotten() -> None:
    cluster = with_secret("web", "node.id == n1")
    task = copy_of(next(iter(cluster.snapshot.tasks.values())))
    task.status.state, task.status.container.container_id = TaskState.TASK_STATE_FAILED, "box"
    cluster.put(task)
    kept = assignments_for(cluster.snapshot, "n1")
    assert kept.own[f"task/{task.id}"].task == Task(
        id=task.id, desired_state=TaskState.TASK_STATE_SHUTDOWN, status=TaskStatus(state=TaskState.TASK_STATE_FAILED)
    )
    assert not any(key.startswith("secret/") for key in kept.own)
    task.desired_state = TaskState.TASK_STATE_REMOVE
    cluster.put(task)
    assert f"task/{task.id}" not in assignments_for(cluster.snapshot, "n1").own


def test_a_task_leaves_traffic_before_it_is_stopped() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network = cluster.add_network("back")
    cluster.create(service_spec("web", networks=(network,)))
    cluster.run()
    (task,) = cluster.running("web")
    key = f"endpoint/{network}/{task.id}"
    assert cluster.workers[task.node_id].assignments[key].endpoint.serving
    cluster.remove("web")
    cluster.plan()
    sent = cluster.workers[task.node_id].assignments
    assert not sent[key].endpoint.serving
    assert sent[f"task/{task.id}"].task.desired_state == TaskState.TASK_STATE_REMOVE


def test_a_node_without_tasks_in_a_network_is_sent_nothing_about_it() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network = cluster.add_network("back")
    spec = service_spec("web", networks=(network,))
    spec.task.placement.constraints.append("node.id == n1")
    cluster.create(spec)
    cluster.run()
    assert cluster.workers["n2"].assignments == {}


def test_an_unknown_node_is_sent_nothing() -> None:
    assert assignments_for(SimulatedCluster("n1").snapshot, "n9") == {}


def test_difference_finds_what_is_new_changed_and_gone() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    before = assignments_for(cluster.snapshot, "n1")
    cluster.update("web", replicas=1)
    cluster.plan()
    news = sent_since(before, cluster)
    assert [item.task.desired_state for item in news.set] == [TaskState.TASK_STATE_REMOVE]
    assert not news.removed
    cluster.run()
    news = sent_since(before, cluster)
    assert not news.set
    assert len(news.removed) == 1


def test_what_nodes_share_is_computed_once_and_reused_while_it_stays_the_same() -> None:
    cluster = SimulatedCluster("n1", "n2", "n3")
    spec = service_spec("web", replicas=3)
    spec.endpoint.ports.add(target_port=80, published_port=8080)
    cluster.create(spec)
    cluster.run()
    before = Assignments(cluster.snapshot)
    ingress = cluster.snapshot.ingress_network()
    assert ingress is not None
    part = before.for_node("n1").shared[ingress.id]
    assert before.for_node("n2").shared[ingress.id] is part
    assert f"gateway/{ingress.id}/n1" not in before.for_node("n1")
    assert f"gateway/{ingress.id}/n1" in before.for_node("n2")
    secret = Secret(id="sec")
    secret.spec.annotations.name = "password"
    cluster.put(secret)
    after = Assignments(cluster.snapshot, before)
    assert after.for_node("n3").shared[ingress.id] is part
    cluster.lose("n2")
    assert Assignments(cluster.snapshot, after).for_node("n3").shared[ingress.id] is not part


def eventful_history() -> list[Snapshot]:
    """Return all states of a cluster in which each kind of assignment comes, changes and goes."""
    cluster = with_secret("db", "node.id != n3")
    network = cluster.add_network("back")
    login = Secret(id="login")
    login.spec.annotations.name = login_name("", "docker.io")
    login.spec.annotations.labels.update({REGISTRY_LABEL: "docker.io", USER_LABEL: "ann"})
    web = service_spec("web", replicas=3, networks=(network,))
    web.task.container.hostname = "{{.Node.Hostname}}"
    web.task.container.secrets.add(secret_id="sec", secret_name="password")
    web.endpoint.ports.add(target_port=80)
    cluster.create(service_spec("cache", replicas=2, networks=(network,)))
    cluster.create(web)
    for number in (1, 2):
        cluster.run()
        secret, node = copy_of(cluster.snapshot.secrets["sec"]), copy_of(cluster.snapshot.nodes["n1"])
        secret.spec.data = login.spec.data = b"x" * number
        node.status.address, node.accepted.hostname = f"10.9.9.{number}", f"host{number}"
        for changed in (secret, login, node):
            cluster.put(changed)
        web.endpoint.ports[0].published_port = 8000 + number
        cluster.set_spec("web", web)
    cluster.lose("n2")
    for name in ("web", "db"):
        cluster.run(30)
        cluster.remove(name)
    cluster.run(30)
    states = [Snapshot()]
    for index, entry in cluster.log:
        states.append(apply(states[-1], index, entry)[0])
    return states


def test_assignments_are_the_same_from_whichever_state_they_are_continued() -> None:
    states = eventful_history()
    continued, sent = None, dict.fromkeys(("n1", "n2"), NOTHING)
    kinds = set()
    for state in [*states, *random.Random(1).choices(states, k=300)]:
        continued = Assignments(state, continued)
        for node_id, before in sent.items():
            sent[node_id] = continued.for_node(node_id, before)
            assert dict(sent[node_id]) == dict(assignments_for(state, node_id))
            kinds |= {key.partition("/")[0] for key in sent[node_id]}
    assert kinds == {"task", "secret", "config", "registry", "network", "gateway", "endpoint", "service", "port"}


def test_a_report_that_changes_no_assignment_concerns_no_node() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.plan()
    before = cluster.snapshot
    cluster.step_workers()
    assert events_between(before, cluster.snapshot)
    assert affected_nodes(before, cluster.snapshot, events_between(before, cluster.snapshot)) == set()


def test_it_is_urgent_when_a_task_that_others_reach_stops_serving() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network = cluster.add_network("back")
    cluster.create(service_spec("web", replicas=2, networks=(network,)))
    cluster.create(service_spec("alone", replicas=2))
    before = cluster.snapshot
    cluster.run()
    assert not any(map(stops_serving, events_between(before, cluster.snapshot)))
    before = cluster.snapshot
    cluster.update("web", replicas=1)
    cluster.update("alone", replicas=1)
    cluster.plan()
    urgent = [event for event in events_between(before, cluster.snapshot) if stops_serving(event)]
    assert [event.old.service_id for event in urgent if isinstance(event.old, Task)] == ["s-web"]


def test_nodes_learn_the_host_name_of_a_container_that_serves() -> None:
    cluster = SimulatedCluster("n1")
    network = cluster.add_network("back")
    spec = service_spec("web", networks=(network,))
    spec.task.container.hostname = "box-{{.Task.Slot}}"
    cluster.create(spec)
    cluster.create(service_spec("db", networks=(network,)))
    cluster.run()
    sent = [item.endpoint for item in cluster.workers["n1"].assignments.values() if item.HasField("endpoint")]
    container = next(task for task in cluster.snapshot.tasks.values() if task.service_annotations.name == "db")
    assert {e.hostname for e in sent} == {"box-1", container.status.container.container_id[:12]}


@pytest.mark.parametrize("hostname", ["", "{{.Node.Hostname}}"])
def test_a_node_that_lies_takes_no_names(hostname: str) -> None:
    cluster = SimulatedCluster("n1")
    spec = service_spec("web", networks=(cluster.add_network("back"),))
    spec.task.container.hostname = hostname
    cluster.create(spec)
    cluster.run()
    txn = Transaction(cluster.snapshot)
    (task,) = txn.tasks.values()
    lie, liar = copy_of(task), copy_of(txn.nodes["n1"])
    lie.status.container.container_id = liar.description.hostname = "github.com"
    liar.accepted.hostname = "n1"
    txn.put(ObjectKind.OBJECT_KIND_TASK, lie)
    txn.put(ObjectKind.OBJECT_KIND_NODE, liar)
    sent = assignments_for(txn, "n1").values()
    assert [item.endpoint.hostname for item in sent if item.HasField("endpoint")] == ["n1" if hostname else ""]


@pytest.mark.parametrize(
    ("desired", "state", "is_named"),
    [
        ("RUNNING", "ASSIGNED", True),
        ("RUNNING", "STARTING", True),
        ("SHUTDOWN", "RUNNING", True),
        ("READY", "READY", False),  # the slot's name is still its predecessor's
        ("SHUTDOWN", "READY", False),
    ],
)
def test_a_task_has_its_names_from_its_start_to_its_end(desired: str, state: str, is_named: bool) -> None:
    cluster = SimulatedCluster("n1")
    settings = stores.cluster()
    settings.id = "cluster"
    cluster.put(settings)
    spec = service_spec("db", networks=(cluster.add_network("back"),))
    spec.task.container.hostname = "box"
    cluster.create(spec)
    cluster.run()
    txn = Transaction(cluster.snapshot)
    (task,) = map(copy_of, txn.tasks.values())
    task.desired_state = TaskState.Value(f"TASK_STATE_{desired}")
    task.status.state = TaskState.Value(f"TASK_STATE_{state}")
    txn.put(ObjectKind.OBJECT_KIND_TASK, task)
    (sent,) = [item.endpoint for item in assignments_for(txn, "n1").values() if item.HasField("endpoint")]
    assert (sent.serving, sent.unready, sent.hostname) == (False, is_named, "box" if is_named else "")


@pytest.mark.parametrize(("pid", "told"), [(0, set()), (7, {"n1"})])
def test_a_start_concerns_the_network_only_once_the_container_runs(pid: int, told: set[str]) -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("db", networks=(cluster.add_network("back"),)))
    cluster.run()

    def with_task_in(state: TaskState.ValueType) -> Transaction:
        txn = Transaction(cluster.snapshot)
        (task,) = map(copy_of, txn.tasks.values())
        task.status.state, task.status.container.pid = state, pid
        task.status.container.container_id = "a" * 64
        txn.put(ObjectKind.OBJECT_KIND_TASK, task)
        return txn

    before, after = with_task_in(TaskState.TASK_STATE_READY), with_task_in(TaskState.TASK_STATE_STARTING)
    assert affected_nodes(before, after, events_between(before, after)) == told


def test_a_label_alone_makes_no_service_part_of_a_stack() -> None:
    cluster = SimulatedCluster("n1")
    network = cluster.add_network("back")
    for name in ("shop_web", "evil_db"):
        spec = service_spec(name, networks=(network,))
        spec.annotations.labels[STACK_LABEL] = "shop"
        cluster.create(spec)
    cluster.run()
    sent = [item.service for item in cluster.workers["n1"].assignments.values() if item.HasField("service")]
    assert sorted((s.name, s.stack, *s.aliases) for s in sent) == [("evil_db", ""), ("shop_web", "shop", "web")]


def test_nodes_learn_of_session_affinity_that_a_running_service_gets() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web", networks=(cluster.add_network("back"),)))
    cluster.run()
    spec = copy_of(cluster.service("web").spec)
    spec.endpoint.session_affinity = spec.endpoint.SESSION_AFFINITY_CLIENT_IP
    cluster.set_spec("web", spec)
    cluster.run()
    assert any(item.service.session_affinity for item in cluster.workers["n1"].assignments.values())
