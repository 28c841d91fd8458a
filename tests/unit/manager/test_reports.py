"""Reports of all nodes, collected into few commits."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.objects_pb2 import NodeDescription, Service, Task
from swarm_api.runtime._restarts import recent_failures
from swarm_api.states import has_left
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.core.state import status
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.errors import NotLeaderError, OutcomeUnknownError

from tests.unit.manager.stores import MemoryStore, cluster, node


@pytest.fixture
def store() -> MemoryStore:
    found = MemoryStore()
    service = Service(id="s1")
    service.spec.annotations.name = "web"
    found.put(cluster(), service)
    for number in range(4):
        task = Task(id=f"t{number}", service_id="s1", node_id=f"n{number}", slot=number + 1)
        task.status.state = TaskState.TASK_STATE_ASSIGNED
        task.desired_state = TaskState.TASK_STATE_RUNNING
        found.put(node(f"n{number}"), task)
    return found


@pytest.fixture
async def reports(store: MemoryStore) -> AsyncIterator[Reports]:
    found = Reports(store)
    running = asyncio.ensure_future(found.run(store.term))
    yield found
    running.cancel()


def report(task_id: str, state: "TaskState.ValueType") -> TaskReport:
    found = TaskReport(task_id=task_id)
    found.status.state = state
    return found


async def test_an_acknowledged_report_is_in_the_state(store: MemoryStore, reports: Reports) -> None:
    await reports.submit(
        "n0", [report("t0", TaskState.TASK_STATE_ACCEPTED), report("t0", TaskState.TASK_STATE_RUNNING)]
    )
    assert store.snapshot.tasks["t0"].status.state == TaskState.TASK_STATE_RUNNING


async def test_reports_of_a_moment_share_a_commit(store: MemoryStore, reports: Reports) -> None:
    before = len(store.proposed)
    await asyncio.gather(*(reports.submit(f"n{n}", [report(f"t{n}", TaskState.TASK_STATE_RUNNING)]) for n in range(4)))
    assert len(store.proposed) - before <= 2  # the first may go ahead alone
    assert {task.status.state for task in store.snapshot.tasks.values()} == {TaskState.TASK_STATE_RUNNING}


async def test_a_report_that_raises_fails_only_for_its_node(store, reports, monkeypatch):
    merge = status.merge_reports

    def merge_unless_odd(view, node_id, *rest):
        return {}["odd"] if node_id == "n1" else merge(view, node_id, *rest)

    monkeypatch.setattr(status, "merge_reports", merge_unless_odd)
    calls = (reports.submit(f"n{n}", [report(f"t{n}", TaskState.TASK_STATE_RUNNING)]) for n in range(4))
    answers = await asyncio.gather(*calls, return_exceptions=True)
    assert [isinstance(answer, OutcomeUnknownError) for answer in answers] == [False, True, False, False]
    running = {task.id for task in store.snapshot.tasks.values() if task.status.state == TaskState.TASK_STATE_RUNNING}
    assert running == {"t0", "t2", "t3"}
    assert recent_failures() == {"reports": "node n1: KeyError: 'odd'"}


async def test_reports_about_more_than_an_entry_holds_are_committed_in_several(
    store: MemoryStore, reports: Reports
) -> None:
    for number in range(10, 18):
        task = Task(id=f"t{number}", service_id="s1", node_id="n0", slot=number)
        task.spec.container.env.append("LARGE=" + "x" * 100_000)
        task.status.state = TaskState.TASK_STATE_ASSIGNED
        store.put(task)
    before = len(store.proposed)
    await reports.submit("n0", [report(f"t{number}", TaskState.TASK_STATE_RUNNING) for number in range(10, 18)])
    assert all(entry.ByteSize() <= MAX_OBJECT_SIZE_BYTES for entry in store.proposed[before:])
    states = {store.snapshot.tasks[f"t{number}"].status.state for number in range(10, 18)}
    assert states == {TaskState.TASK_STATE_RUNNING}


async def test_a_task_that_fills_an_entry_holds_up_no_report(store: MemoryStore, reports: Reports) -> None:
    task = Task(id="large", service_id="s1", node_id="n0", slot=9, status={"state": TaskState.TASK_STATE_ASSIGNED})
    task.spec.container.env.append("x" * (MAX_OBJECT_SIZE_BYTES + 15 * 1024))
    store.put(task)
    failed = report("large", TaskState.TASK_STATE_FAILED)
    failed.status.err = "e" * 4096
    await asyncio.gather(
        reports.submit("n0", [failed, report("t0", TaskState.TASK_STATE_RUNNING)]),
        reports.submit("n1", [report("t1", TaskState.TASK_STATE_RUNNING)]),
    )
    assert store.snapshot.tasks["large"].status.state == TaskState.TASK_STATE_FAILED
    assert {store.snapshot.tasks[one].status.state for one in ("t0", "t1")} == {TaskState.TASK_STATE_RUNNING}


async def test_a_node_reports_only_of_its_own_tasks(store: MemoryStore, reports: Reports) -> None:
    await reports.submit("n1", [report("t0", TaskState.TASK_STATE_FAILED)])
    assert store.snapshot.tasks["t0"].status.state == TaskState.TASK_STATE_ASSIGNED


async def test_a_description_makes_the_node_ready(store: MemoryStore, reports: Reports) -> None:
    lost = node("n0")
    lost.status.state = NodeState.NODE_STATE_DOWN
    store.put(lost)
    await reports.submit("n0", [], NodeDescription(hostname="back"), "10.0.0.9")
    found = store.snapshot.nodes["n0"]
    assert (found.status.state, found.status.address, found.description.hostname) == (
        NodeState.NODE_STATE_READY,
        "10.0.0.9",
        "back",
    )


async def test_a_node_that_leaves_is_down_at_once(store: MemoryStore, reports: Reports) -> None:
    await reports.submit("n0", [report("t0", TaskState.TASK_STATE_SHUTDOWN)], leaves=True)
    found = store.snapshot.nodes["n0"]
    assert (found.status.state, found.status.message) == (NodeState.NODE_STATE_DOWN, "It left the cluster.")
    assert store.snapshot.tasks["t0"].status.state == TaskState.TASK_STATE_SHUTDOWN


async def test_reports_are_merged_again_after_a_conflict_or_an_unknown_outcome(
    store: MemoryStore, reports: Reports
) -> None:
    def meanwhile() -> None:
        changed = Task.FromString(store.snapshot.tasks["t0"].SerializeToString())
        changed.desired_state = TaskState.TASK_STATE_SHUTDOWN
        store.put(changed)

    store.before_propose = meanwhile
    store.failures = [OutcomeUnknownError("lost")]
    await reports.submit("n0", [report("t0", TaskState.TASK_STATE_RUNNING)])
    found = store.snapshot.tasks["t0"]
    assert (found.status.state, found.desired_state) == (TaskState.TASK_STATE_RUNNING, TaskState.TASK_STATE_SHUTDOWN)


async def test_calls_in_progress_fail_when_leadership_is_lost(store: MemoryStore) -> None:
    reports = Reports(store)  # not running
    waiting = asyncio.ensure_future(reports.submit("n0", [report("t0", TaskState.TASK_STATE_RUNNING)]))
    await asyncio.sleep(0)
    reports.abandon(NotLeaderError("over"))
    with pytest.raises(NotLeaderError):
        await waiting


async def test_a_report_merged_in_an_earlier_term_is_not_committed(store: MemoryStore, reports: Reports) -> None:
    await reports.submit("n0", [report("t0", TaskState.TASK_STATE_ACCEPTED)])
    store.term += 1
    with pytest.raises(NotLeaderError):
        await reports.submit("n0", [report("t0", TaskState.TASK_STATE_RUNNING)])
    assert store.snapshot.tasks["t0"].status.state == TaskState.TASK_STATE_ACCEPTED


async def test_a_report_to_a_former_leader_fails(store: MemoryStore, reports: Reports) -> None:
    store.failures = [NotLeaderError("this manager does not lead")]
    with pytest.raises(NotLeaderError):
        await reports.submit("n0", [report("t0", TaskState.TASK_STATE_RUNNING)])


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_node_that_contradicts_itself_holds_up_no_other(
    store: MemoryStore, reports: Reports, restarts: bool
) -> None:
    await asyncio.gather(
        reports.submit("n1", [report("t1", TaskState.TASK_STATE_RUNNING)]),
        reports.submit("n0", [], NodeDescription(hostname="here"), leaves=True, restarts=restarts),
    )
    assert store.snapshot.tasks["t1"].status.state == TaskState.TASK_STATE_RUNNING
    assert store.snapshot.nodes["n0"].status.state == NodeState.NODE_STATE_DOWN


async def test_a_node_has_left_until_it_is_seen_again(store: MemoryStore, reports: Reports) -> None:
    await reports.submit("n0", [], leaves=True)
    status = store.snapshot.nodes["n0"].status
    assert (status.left, status.message) == (True, "It left the cluster.")
    await reports.submit("n0", [], NodeDescription(hostname="host-n0"))
    assert not has_left(store.snapshot.nodes["n0"])


async def test_a_node_that_is_declared_down_while_it_leaves_has_left(store: MemoryStore, reports: Reports) -> None:
    down = node("n0")
    down.status.state = NodeState.NODE_STATE_DOWN
    store.put(down)
    await reports.submit("n0", [], leaves=True)
    assert has_left(store.snapshot.nodes["n0"])
