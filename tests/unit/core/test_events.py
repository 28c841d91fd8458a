"""What the cluster's events say of its life, and that their history is bounded and the same everywhere."""

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import KIND_OF_NOUN
from swarm_api.objects_pb2 import Config, ContainerStatus, Restoration, TaskStatus
from swarm_api.store_pb2 import Change
from swarm_api.text.event_text import ACTIONS, describe
from swarm_api.types_pb2 import NodeAvailability, TaskState
from swarm_manager.control.service_updates import restarted
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.state import codec
from swarm_manager.core.state.machine import apply
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.status import merge_reports
from swarm_manager.store.change_sets import change_set, record_events

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


def event_texts(view: View, after: int = 0) -> list[str]:
    """The events' sentences."""
    found = []
    for _, line in view.events.after(after):
        event = ClusterEvent.FromString(line)
        assert event.at.seconds
        assert event.version
        assert event.action in ACTIONS
        describe(event)
        found.append(event.message)
    return found


def running(*nodes: str, replicas: int = 2) -> tuple[SimulatedCluster, int]:
    """A cluster whose service runs, and the position of its last event."""
    cluster = SimulatedCluster(*nodes)
    cluster.create(service_spec("web", image="web:1", replicas=replicas))
    cluster.run(30)
    return cluster, cluster.snapshot.events.end - 1


def test_a_lost_node_and_its_tasks() -> None:
    cluster, before = running("n1", "n2", "n3")
    lost = cluster.nodes_of("web")[0]
    other = next(node for node in ("n1", "n2", "n3") if node not in cluster.nodes_of("web"))
    slot = next(task.slot for task in cluster.running("web") if task.node_id == lost)
    cluster.lose(lost)
    cluster.run(30)
    assert event_texts(cluster.snapshot, before) == [
        f"node {lost} is down: it sends no heartbeats; 1 task ran on it",
        f"task web.{slot} on {other} replaces the one on {lost}, which was lost: its node is down",
        f"task web.{slot} on {other} is running",
    ]


@pytest.mark.parametrize(
    ("status", "action", "exit_code", "sentence"),
    [
        (
            TaskStatus(err="out of memory (exit code 137)", container=ContainerStatus(exit_code=137, oom_killed=True)),
            "oom",
            137,
            "failed: out of memory (exit code 137)",
        ),
        (
            TaskStatus(unhealthy=True, err="unhealthy: no\nanswer"),
            "unhealthy",
            None,
            "failed: unhealthy: no answer",
        ),
        (TaskStatus(container=ContainerStatus(exit_code=7)), "fail", 7, "failed: exit code 7"),
    ],
)
def test_how_a_container_ended(status: TaskStatus, action: str, exit_code: int | None, sentence: str) -> None:
    cluster, before = running("n1", replicas=1)
    (task,) = cluster.running("web")
    said = report(task.id, TaskState.TASK_STATE_FAILED)
    said.status.MergeFrom(status)
    if exit_code is not None:
        said.status.container.container_id = "c1"
    cluster.commit(merge_reports(cluster.snapshot, "n1", [said], cluster.now))
    event = ClusterEvent.FromString(cluster.snapshot.events.line(before + 1) or b"")
    assert (event.action, event.exit_code if event.HasField("exit_code") else None) == (action, exit_code)
    cluster.plan()
    assert event_texts(cluster.snapshot, before) == [
        f"task web.1 on n1 {sentence}",
        f"task web.1 on n1 replaces its predecessor, which {sentence}",
    ]


@pytest.mark.parametrize("steps", [("STARTED", "COMPLETE"), ("COMPLETE",), ("STARTED", "NONE", "STARTED", "COMPLETE")])
def test_a_pull_has_its_events_once_whichever_reports_arrive(steps: tuple[str, ...]) -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web", image="web:1", replicas=1))
    cluster.plan()
    (task_id,), before = cluster.snapshot.tasks, cluster.snapshot.events.end - 1
    for step in steps:
        said = report(task_id, TaskState.TASK_STATE_PREPARING)
        said.status.pull = TaskStatus.Pull.Value(f"PULL_{step}")
        cluster.commit(merge_reports(cluster.snapshot, "n1", [said], cluster.now))
    assert event_texts(cluster.snapshot, before) == [
        "task web.1 on n1 pulls its image: web:1",
        "task web.1 on n1 has pulled its image: web:1",
    ]


def test_a_long_reason_is_cut() -> None:
    cluster, before = running("n1", replicas=1)
    (task,) = cluster.running("web")
    said = report(task.id, TaskState.TASK_STATE_FAILED, "x" * 1000)
    cluster.commit(merge_reports(cluster.snapshot, "n1", [said], cluster.now))
    assert event_texts(cluster.snapshot, before) == [f"task web.1 on n1 failed: {'x' * 299}…"]


def test_tasks_that_fit_nowhere_make_one_event_a_service() -> None:
    cluster, before = running("n1")
    large = service_spec("large", image="large:1", replicas=20)
    large.task.resources.reservations.memory_bytes = 2**50
    cluster.create(large)
    cluster.run(60)
    created, waits = event_texts(cluster.snapshot, before)
    assert created == "service large was created"
    assert waits.startswith("service large cannot start 20 tasks: No suitable node: 1 node lacks memory")


def test_an_update_does_not_say_of_each_task_why_it_is_replaced() -> None:
    cluster, before = running("n1", replicas=1)
    cluster.update("web", image="web:2")
    cluster.run(60)
    assert event_texts(cluster.snapshot, before) == [
        "service web was updated: task.container.image",
        "service web begins to replace its tasks",
        "task web.1 on n1 stopped",
        "task web.1 on n1 is running",
        "service web completed its update",
    ]


def test_a_restart_does_not_blame_the_nodes() -> None:
    cluster, before = running("n1", replicas=1)
    cluster.put(restarted(cluster.service("web"), "ann", cluster.now))
    cluster.run(60)
    assert event_texts(cluster.snapshot, before) == [
        "service web begins to replace its tasks",
        "task web.1 on n1 stopped",
        "task web.1 on n1 is running",
        "service web completed its update",
    ]


def test_a_task_leaves_a_node_that_does_not_fit_any_more() -> None:
    cluster = SimulatedCluster()
    for name in ("n1", "n2"):
        cluster.add_node(name, disk="ssd")
    spec = service_spec("web", image="web:1", replicas=1)
    spec.task.placement.constraints.append("node.labels.disk==ssd")
    cluster.create(spec)
    cluster.run(30)
    before, (old,) = cluster.snapshot.events.end - 1, cluster.nodes_of("web")
    changed = copy_of(cluster.snapshot.nodes[old])
    changed.spec.annotations.labels["disk"] = "hdd"
    cluster.put(changed)
    cluster.run(30)
    assert any(
        text.endswith("leaves: its node does not fit any more") for text in event_texts(cluster.snapshot, before)
    )


def test_who_asked_for_a_change() -> None:
    cluster, before = running("n1", replicas=1)
    changed = copy_of(cluster.service("web"))
    changed.spec.replicated.replicas, changed.spec_changed_by = 3, "ann"
    cluster.put(changed)
    assert event_texts(cluster.snapshot, before) == ["service web was scaled by ann: from 1 to 3"]


def test_network_problems_of_a_node_come_and_go() -> None:
    cluster, before = running("n1", replicas=1)
    for problems in (["nft is missing."] * 2, ["nft is missing.", "wg is missing."], ["wg is missing."], []):
        changed = copy_of(cluster.snapshot.nodes["n1"])
        changed.description.network_problems[:] = problems
        cluster.put(changed)
    assert event_texts(cluster.snapshot, before) == [
        "node n1 has a network problem: nft is missing",
        "node n1 has a network problem: wg is missing",
        "node n1 has no network problems any more",
    ]


def test_a_drained_node_and_a_scaled_service() -> None:
    cluster, before = running("n1", "n2", replicas=1)
    (node,) = cluster.nodes_of("web")
    cluster.set_availability(node, NodeAvailability.NODE_AVAILABILITY_DRAIN)
    cluster.update("web", replicas=0)
    cluster.run(30)
    assert event_texts(cluster.snapshot, before) == [
        f"node {node} is drained",
        "service web was scaled: from 1 to 0",
        f"task web.1 on {node} stopped",
    ]


@pytest.mark.parametrize(
    "noun",
    sorted(
        {*KIND_OF_NOUN}
        - {"alerting", "backup_series", "certificate", "cluster", "task", "stack", "stack_follow", "route_pause"}
    ),
)
def test_objects_of_every_kind_come_change_and_go(noun: str) -> None:
    """Also of a kind that is added later."""
    cluster, before = running("n1")
    kind = KIND_OF_NOUN[noun]
    made = kind.message(id="x")
    made.spec.annotations.name = "mine"
    cluster.put(made)
    changed = copy_of(cluster.snapshot.get(kind.number, "x"))
    changed.spec.annotations.labels["a"] = "b"
    cluster.put(changed)
    cluster.commit([Change(kind=kind.number, id="x", delete=True)])
    assert event_texts(cluster.snapshot, before) == [
        f"{noun} mine {'joined' if noun == 'node' else 'was created'}",
        f"{noun} mine was updated: annotations.labels",
        f"{noun} mine was removed",
    ]


def test_new_data_of_a_config_is_an_update() -> None:
    cluster, before = running("n1")
    old = Config(id="c1")
    old.spec.annotations.name = "settings"
    cluster.put(old)
    renamed, new = copy_of(cluster.snapshot.configs["c1"]), Config(id="c2")
    renamed.spec.annotations.name, renamed.replaced_by = "settings@7", "c2"
    new.spec.annotations.name = "settings"
    cluster.commit([cluster.change(renamed), cluster.change(new)])
    assert event_texts(cluster.snapshot, before) == [
        "config settings was created",
        "config settings was updated: new data",
    ]


def test_the_history_is_bounded_and_travels_in_snapshots() -> None:
    state = Snapshot()
    for index in range(1, 200):
        entry = change_set(at=Timestamp(seconds=index))
        record_events(entry, [ClusterEvent(action="create", id=str(index))] * 3)
        entry.max_events = 100
        state, _ = apply(state, index, entry)
    assert (state.events.first, state.events.end) == (3 * 199 - 99, 3 * 199 + 1)
    event = ClusterEvent.FromString(state.events.line(state.events.end - 1) or b"")
    assert (event.at.seconds, event.version, event.id) == (199, 199, "199")
    loaded = codec.load(b"".join(codec.dump(state)))
    assert list(loaded.events.after(0)) == list(state.events.after(0))
    assert b"".join(codec.dump(loaded)) == b"".join(codec.dump(state))


def test_a_change_that_is_refused_leaves_no_event() -> None:
    cluster, before = running("n1")
    stale = cluster.change(copy_of(cluster.service("web")))
    stale.expected_version = 1
    stale.object.service.spec.replicated.replicas = 9
    cluster.propose([stale])
    assert event_texts(cluster.snapshot, before) == []


def test_a_restored_cluster_says_so() -> None:
    cluster, before = running("n1")
    restoration = Restoration(epoch=3, restored_at=cluster.now, taken_at=cluster.now)
    reset = ClusterReset(copy_of(cluster.snapshot.nodes["n1"]), 10_000, restoration)
    (event,) = event_texts(reset_cluster(cluster.snapshot, reset), before)
    assert event.startswith("cluster cluster was restored: from a backup of 2023-11-14")
