"""What happens to tasks: they start, end, take the place of others, or wait."""

from collections.abc import Iterable, Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.naming import STACK_LABEL, node_name
from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, OBJECT_KIND_TASK, Task, TaskStatus
from swarm_api.states import is_standalone, is_unhealthy, problem_of, shown_exit_code
from swarm_api.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_ORPHANED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)

from swarm_manager.core.data.takeover import set_aside_note
from swarm_manager.core.events.replacements import Cause, cause_of_replacement
from swarm_manager.core.state.objects import is_healthy, is_live
from swarm_manager.core.state.snapshot import View

_ACTIONS = {
    TASK_STATE_RUNNING: "start",
    TASK_STATE_COMPLETE: "complete",
    TASK_STATE_SHUTDOWN: "stop",
    TASK_STATE_FAILED: "fail",
    TASK_STATE_REJECTED: "reject",
    TASK_STATE_ORPHANED: "lose",
}
_PULLS = {TaskStatus.PULL_STARTED: "pull-start", TaskStatus.PULL_COMPLETE: "pull"}

_REASONS = {
    Cause.REBALANCE: "moves to balance the load",
    Cause.COMPLETED: "ended",
    Cause.DRAIN: "leaves: its node is drained",
    Cause.PLACEMENT: "leaves: its node does not fit any more",
    Cause.NETWORK_FAULT: "leaves: its node has a network problem",
    Cause.PARTNER: "ended with the task whose network it shared",
}


def events_of_tasks(view: View, tasks: Iterable[Task]) -> Iterator[ClusterEvent]:
    """What becomes of the tasks, which are about to be stored."""
    waiting: dict[str, ClusterEvent] = {}  # one for each service, which may have thousands
    for task in tasks:
        old = view.tasks.get(task.id)
        state = task.status.state
        if old is None:
            yield from _replacement(view, task)
        else:
            yield from _pull(view, old, task)
            # The task of a standalone container does not begin and end with its process.
            is_silent = is_standalone(task) and state in (TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN)
            if state != old.status.state and state in _ACTIONS and not is_silent:
                yield _new_state(view, task)
            yield from _readiness(view, old, task)
            yield from _set_aside(view, old, task)
        if state < TASK_STATE_ASSIGNED and _waits(task) and (old is None or not _waits(old)):
            event = waiting.setdefault(task.service_id, _about(OBJECT_KIND_SERVICE, task.service_id, task))
            event.action, event.reason = "wait", task.status.err.rstrip(".")
            event.tasks += 1
    yield from waiting.values()


def _waits(task: Task) -> bool:
    return task.status.waiting_for in (TaskStatus.WAITING_FOR_NODE, TaskStatus.WAITING_FOR_DATA) and bool(
        task.status.err
    )


def _pull(view: View, old: Task, task: Task) -> Iterator[ClusterEvent]:
    """The steps of its image's pull since the last report."""
    for step, action in _PULLS.items():
        if old.status.pull < step <= task.status.pull:
            event = _of_task(view, task)
            event.action, event.reason = action, task.spec.container.image
            yield event


def _readiness(view: View, old: Task, task: Task) -> Iterator[ClusterEvent]:
    if task.status.unready != old.status.unready and (task.status.unready or is_healthy(task)):
        event = _of_task(view, task)
        event.action = "unready" if task.status.unready else "ready"
        event.reason = task.status.err.removeprefix("not ready: ")
        yield event


def _set_aside(view: View, old: Task, task: Task) -> Iterator[ClusterEvent]:
    if task.set_aside and not old.set_aside:
        event = _of_task(view, task)
        event.action, event.reason = "set-aside", set_aside_note(task)
        yield event


def _new_state(view: View, task: Task) -> ClusterEvent:
    event = _of_task(view, task)
    status = task.status
    event.action, event.reason = _ACTIONS[status.state], problem_of(status)
    if status.state == TASK_STATE_FAILED and status.container.oom_killed:
        event.action = "oom"
    elif is_unhealthy(status):
        event.action = "unhealthy"
        return event  # its container still runs
    if not is_live(task) and status.container.container_id:
        event.exit_code = shown_exit_code(status)
    return event


def _replacement(view: View, task: Task) -> Iterator[ClusterEvent]:
    """The event of a new task that takes the place of another, unless that is part of an update."""
    old = view.tasks.get(task.replaces)
    if old is None or not (reason := _why_replaced(view, old, task)):
        return
    event = _of_task(view, task)
    event.action, event.reason, event.replaces = "replace", reason, old.id
    event.former_node_id, event.former_node = old.node_id, _node(view, old.node_id)
    yield event


def _why_replaced(view: View, old: Task, new: Task) -> str:
    """What became of the old task, as the end of a sentence about it; empty when a user wanted another one."""
    if old.status.state in (TASK_STATE_FAILED, TASK_STATE_REJECTED):
        return f"failed: {problem_of(old.status)}"
    cause = cause_of_replacement(view, new)
    if cause is Cause.NODE_LOST and is_live(old):
        reason = f"was lost: its node {'is down' if old.node_id in view.nodes else 'was removed'}"
        if is_standalone(old):  # Docker's answer to a start has no room for a warning
            reason += "; on another node, the container starts without its own files"
        return reason
    return _REASONS.get(cause, "") if is_live(old) or old.status.state == TASK_STATE_COMPLETE else ""


def _of_task(view: View, task: Task) -> ClusterEvent:
    event = _about(OBJECT_KIND_TASK, task.id, task)
    event.slot, event.node_id, event.node = task.slot, task.node_id, _node(view, task.node_id)
    return event


def _about(kind: int, object_id: str, task: Task) -> ClusterEvent:
    """An event with the name and the stack of the task's service."""
    service = task.service_annotations
    stack = service.labels.get(STACK_LABEL, "")
    event = ClusterEvent(kind=kind, id=object_id, name=service.name, stack=stack)  # type: ignore[arg-type]  # enum's int
    event.of_container = is_standalone(task)
    return event


def _node(view: View, node_id: str) -> str:
    node = view.nodes.get(node_id)
    return "" if node is None else node_name(node)
