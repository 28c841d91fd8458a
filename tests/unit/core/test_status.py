"""Workers' reports: late, twice, out of order, foreign. Nodes' states. Progress."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.core.dispatch import assignments_for
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.status import merge_reports, node_left, node_seen
from swarm_manager.core.state.times import ns

from tests.unit.core.simulated import SimulatedCluster, report, service_spec

STATES = [
    TaskState.TASK_STATE_ACCEPTED,
    TaskState.TASK_STATE_PREPARING,
    TaskState.TASK_STATE_READY,
    TaskState.TASK_STATE_STARTING,
    TaskState.TASK_STATE_RUNNING,
]


def assigned() -> tuple[SimulatedCluster, str]:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.plan()
    return cluster, cluster.tasks("web")[0].id


@given(st.permutations([*STATES, *STATES]))
def test_of_reports_in_any_order_the_furthest_counts(states: list[int]) -> None:
    cluster, task_id = assigned()
    for state in states:
        cluster.commit(merge_reports(cluster.snapshot, "n1", [report(task_id, state)], cluster.now))
    assert cluster.snapshot.tasks[task_id].status.state == TaskState.TASK_STATE_RUNNING


def test_a_batch_makes_one_change_a_task() -> None:
    cluster, task_id = assigned()
    changes = merge_reports(cluster.snapshot, "n1", [report(task_id, state) for state in STATES], cluster.now)
    assert [change.object.task.status.state for change in changes] == [TaskState.TASK_STATE_RUNNING]


def test_every_state_keeps_the_time_it_was_first_seen() -> None:
    cluster, task_id = assigned()
    started_ns = cluster.now_ns
    for seconds, states in ((1, STATES[:2]), (2, [STATES[1]]), (3, STATES[2:]), (9, [TaskState.TASK_STATE_FAILED])):
        cluster.now_ns = started_ns + seconds * 10**9
        reports = [report(task_id, state) for state in states]
        cluster.propose(merge_reports(cluster.snapshot, "n1", reports, cluster.now))
    seen = [(s.state, (ns(s.since) - started_ns) // 10**9) for s in cluster.snapshot.tasks[task_id].status.states]
    assert seen == [
        (TaskState.TASK_STATE_ASSIGNED, 0),
        (TaskState.TASK_STATE_ACCEPTED, 1),
        (TaskState.TASK_STATE_PREPARING, 1),
        (TaskState.TASK_STATE_READY, 3),
        (TaskState.TASK_STATE_STARTING, 3),
        (TaskState.TASK_STATE_RUNNING, 3),
        (TaskState.TASK_STATE_FAILED, 9),
    ]


def test_a_task_that_waits_for_an_engine_that_hangs_says_so() -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    cluster.update("web", image="app:2")
    cluster.plan_until_done()
    while cluster.step_workers():  # until the successor is prepared
        pass
    cluster.workers["n1"].hangs = True
    cluster.run(30)
    at = progress(cluster.snapshot, "s-web")
    assert at.running == 1
    assert at.waiting_for == "task 1 is ready: the previous task is still stopping on n1"


def test_a_prepared_task_is_described_in_plain_words() -> None:
    cluster, task_id = assigned()
    prepared = report(task_id, TaskState.TASK_STATE_READY)
    prepared.status.message = "prepared"
    cluster.commit(merge_reports(cluster.snapshot, "n1", [prepared], cluster.now))
    assert progress(cluster.snapshot, "s-web").waiting_for == "task 1 is ready to start"


def test_what_a_worker_is_sent_does_not_change_with_what_it_reports() -> None:
    cluster, task_id = assigned()
    before = cluster.workers["n1"].assignments[f"task/{task_id}"]
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report(task_id, TaskState.TASK_STATE_STARTING)], cluster.now))
    assert assignments_for(cluster.snapshot, "n1")[f"task/{task_id}"] == before


@pytest.mark.parametrize(
    "late", [TaskState.TASK_STATE_RUNNING, TaskState.TASK_STATE_SHUTDOWN, TaskState.TASK_STATE_ACCEPTED]
)
def test_nothing_follows_the_end(late: int) -> None:
    cluster, task_id = assigned()
    cluster.commit(
        merge_reports(cluster.snapshot, "n1", [report(task_id, TaskState.TASK_STATE_FAILED, "exit 1")], cluster.now)
    )
    assert merge_reports(cluster.snapshot, "n1", [report(task_id, late)], cluster.now) == []


def test_a_repeated_report_changes_nothing_but_a_new_detail_does() -> None:
    cluster, task_id = assigned()
    first = report(task_id, TaskState.TASK_STATE_STARTING)
    cluster.commit(merge_reports(cluster.snapshot, "n1", [first], cluster.now))
    cluster.now_ns += 10**9
    assert merge_reports(cluster.snapshot, "n1", [first], cluster.now) == []
    first.status.container.health = "connection refused"
    (change,) = merge_reports(cluster.snapshot, "n1", [first], cluster.now)
    entered = cluster.snapshot.tasks[task_id].status.timestamp
    assert change.object.task.status.timestamp == entered, "the time a state was entered stays"


def test_reports_about_others_tasks_are_ignored() -> None:
    cluster, task_id = assigned()
    assert merge_reports(cluster.snapshot, "n2", [report(task_id, TaskState.TASK_STATE_RUNNING)], cluster.now) == []
    assert merge_reports(cluster.snapshot, "n1", [report("unknown", TaskState.TASK_STATE_RUNNING)], cluster.now) == []


def test_a_node_that_says_the_same_again_changes_nothing() -> None:
    cluster = SimulatedCluster("n1")
    node = cluster.snapshot.nodes["n1"]
    assert node_seen(cluster.snapshot, "n1", node.description, "", cluster.now) == []
    (change,) = node_seen(cluster.snapshot, "n1", NodeDescription(hostname="other"), "", cluster.now)
    assert change.object.node.status.address == node.status.address
    assert change.object.node.status.since == node.status.since


def test_a_node_leaves_once() -> None:
    cluster = SimulatedCluster("n1")
    cluster.commit(node_left(cluster.snapshot, "n1", cluster.now))
    assert cluster.snapshot.nodes["n1"].status.state == NodeState.NODE_STATE_DOWN
    assert node_left(cluster.snapshot, "n1", cluster.now) == []
    assert node_left(cluster.snapshot, "n9", cluster.now) == []


def test_progress_says_what_is_waited_for() -> None:
    cluster = SimulatedCluster("n1")
    cluster.workers["n1"].broken_images["bad:1"] = TaskState.TASK_STATE_REJECTED
    cluster.create(service_spec("web", replicas=2, image="bad:1"))
    cluster.plan()
    assert progress(cluster.snapshot, "s-web").waiting_for == "task 1 is assigned to a node"
    (first, second) = cluster.tasks("web")
    cluster.workers["n1"].states[first.id] = TaskState.TASK_STATE_RUNNING
    reports = [
        report(first.id, TaskState.TASK_STATE_RUNNING),
        report(second.id, TaskState.TASK_STATE_REJECTED, "No such image: bad:1."),
    ]
    cluster.commit(merge_reports(cluster.snapshot, "n1", reports, cluster.now))
    cluster.plan()
    at = progress(cluster.snapshot, "s-web")
    assert (at.wanted, at.running) == (2, 1)
    assert at.waiting_for.endswith("No such image: bad:1.")


def test_progress_of_a_global_service_names_the_node_by_its_host_name() -> None:
    cluster = SimulatedCluster("n1")
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.spec.hostname = "storage-1"
    cluster.put(node)
    spec = service_spec("web")
    getattr(spec, "global").SetInParent()
    cluster.create(spec)
    cluster.plan()
    assert progress(cluster.snapshot, "s-web").waiting_for == "the task on storage-1 is assigned to a node"


def test_progress_of_a_lost_node_counts_nothing() -> None:
    cluster = SimulatedCluster("n1")
    cluster.create(service_spec("web"))
    cluster.run()
    assert progress(cluster.snapshot, "s-web").running == 1
    cluster.lose("n1")
    assert progress(cluster.snapshot, "s-web").running == 0
    assert progress(cluster.snapshot, "unknown").wanted == 0


def test_since_when_a_task_runs_is_kept_whatever_follows() -> None:
    cluster, task_id = assigned()
    since = cluster.now
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report(task_id, TaskState.TASK_STATE_RUNNING)], since))
    cluster.now_ns += 10**9
    detail = report(task_id, TaskState.TASK_STATE_RUNNING)
    detail.status.message = "healthy"
    detail.status.running_since.seconds = 1  # a worker's clock is not ours
    cluster.commit(merge_reports(cluster.snapshot, "n1", [detail], cluster.now))
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report(task_id, TaskState.TASK_STATE_FAILED)], cluster.now))
    status = cluster.snapshot.tasks[task_id].status
    assert (status.state, status.running_since) == (TaskState.TASK_STATE_FAILED, since)


def test_a_task_that_never_ran_has_no_such_time() -> None:
    cluster, task_id = assigned()
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report(task_id, TaskState.TASK_STATE_FAILED)], cluster.now))
    assert not cluster.snapshot.tasks[task_id].status.HasField("running_since")


def test_a_task_whose_process_is_gone_never_serves_again() -> None:
    cluster, task_id = assigned()
    running, served = report(task_id, TaskState.TASK_STATE_RUNNING), []
    for exited in (False, True, False):  # a worker that restarts without its engine does not know any more
        running.status.container.exited = exited
        cluster.commit(merge_reports(cluster.snapshot, "n1", [running], cluster.now))
        served.append(is_serving(cluster.snapshot.tasks[task_id]))
    assert served == [True, False, False]
