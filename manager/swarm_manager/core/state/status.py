"""Observed state: the changes that workers' reports make to tasks, and sessions to nodes.

Times are the leader's.  A status has the time at which the leader received it, because delays and monitoring periods
are measured with the leader's clock, and those of workers may differ.
"""

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api._ports import FIRST_RANDOM_PORT
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.kinds import Stored, kind_of, wrap
from swarm_api.objects_pb2 import Node, NodeDescription, Task, TaskStatus
from swarm_api.states import fails_checks, is_standalone, is_wanted, may_advance
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    NodeState,
    RestartPolicy,
)

from swarm_manager.core.state.machine import record_state
from swarm_manager.core.state.node_names import name_node, note_return
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns, readable_ns

HELD = "It fell silent with many others, so its tasks are replaced slowly."
#: A port that opens later says nothing about how long the program takes to start.
_LONGEST_START_S = 900
_MAX_PORTS = 100


def merge_reports(view: View, node_id: str, reports: Iterable[TaskReport], now: Timestamp) -> list[Change]:
    """The changes that a node's reports make, at most one per task; late and repeated ones make none.

    Of several reports about a task the one furthest ahead counts, in whatever order they arrive.  Reports about tasks
    of other nodes are ignored.
    """
    merged: dict[str, Task] = {}
    for report in reports:
        task = merged.get(report.task_id) or view.tasks.get(report.task_id)
        if task is not None and task.node_id == node_id and is_assigned(task):
            merged[task.id] = _merged(task, report.status, now)
    return [change for task_id, task in merged.items() for change in _update(view.tasks[task_id], task)]


def _merged(task: Task, reported: TaskStatus, now: Timestamp) -> Task:
    """The task with the reported status; the task itself when the report says nothing new."""
    old = task.status
    if (
        (reported.unready or reported.unhealthy)
        and old.state == TASK_STATE_RUNNING
        and reported.state == TASK_STATE_STARTING
    ):
        reported = copy_of(reported)  # a daemon that has started again may not know that the task was ready once
        reported.state = TASK_STATE_RUNNING
        reported.host_ports.extend(old.host_ports)
        if not task.spec.container.healthcheck.readiness:  # so it may have spared the task as in a first start
            reported = _as_unhealthy(task, reported)
    is_same_state = reported.state == old.state and is_live(task)
    if not is_same_state and not may_advance(old.state, reported.state):
        return task
    new = copy_of(task)
    status = new.status
    status.CopyFrom(reported)
    status.applied_by = task.node_id
    # What the manager keeps, whatever the worker says of it.
    status.timestamp.CopyFrom(old.timestamp if is_same_state else now)
    status.pull = max(old.pull, reported.pull)
    if old.roll_call_ns > reported.roll_call_ns and not is_live(new):
        status.roll_call_ns = old.roll_call_ns
    if status.container.run.stop_deferred:  # a daemon that has started again repeats what it was sent
        status.container.run.stop_deferred = False
    status.ClearField("states")
    status.states.extend(old.states)
    record_state(status, now)
    if status.state == TASK_STATE_FAILED and task.desired_state > TASK_STATE_RUNNING:
        status.interrupted = True  # such as on a node that was cut off from all that the task needs
    if is_same_state and old.container.exited and not is_standalone(task):
        status.container.exited = True
    status.ClearField("exited_at")
    if old.HasField("exited_at"):
        status.exited_at.CopyFrom(old.exited_at)
    elif status.container.exited and task.compared_for and not is_standalone(task):
        status.exited_at.CopyFrom(now)
    status.ClearField("running_since")
    if old.HasField("running_since"):
        status.running_since.CopyFrom(old.running_since)
    elif status.state == TASK_STATE_RUNNING:
        status.running_since.CopyFrom(now)
    status.ClearField("readiness_changed_at")
    if status.unready != old.unready or fails_checks(status) != fails_checks(old):
        status.readiness_changed_at.CopyFrom(now)
    elif old.HasField("readiness_changed_at"):
        status.readiness_changed_at.CopyFrom(old.readiness_changed_at)
    if old.container.HasField("sockets"):
        _keep_sockets(old, status, now)
    return task if status == old else new


def _as_unhealthy(task: Task, failing: TaskStatus) -> TaskStatus:
    """Return the status that the node would have reported, had it known that the task once passed its check."""
    error = f"unhealthy: {' '.join(failing.container.health.split()) or 'its health check failed'}"
    if task.on_unhealthy == Task.ON_UNHEALTHY_END:
        return TaskStatus(
            state=TASK_STATE_FAILED, message="unhealthy", err=error, unhealthy=True, container=failing.container
        )
    status = copy_of(failing)
    status.message, status.err, status.unhealthy, status.unready = "unhealthy", error, True, False
    return status


def _keep_sockets(old: TaskStatus, status: TaskStatus, now: Timestamp) -> None:
    """Add the ports that were known before: a daemon that has started again has forgotten them."""
    known, sockets = old.container.sockets, status.container.sockets
    if status.state != TASK_STATE_RUNNING or not status.container.HasField("sockets"):
        sockets.CopyFrom(known)
        return
    running_s = (ns(now) - ns(status.running_since)) // SECOND_NS
    has_opened = any(port < FIRST_RANDOM_PORT and port not in known.ports for port in sockets.ports)
    sockets.opened_after_s = running_s if has_opened and 0 <= running_s <= _LONGEST_START_S else known.opened_after_s
    still_closed = set(known.closed_ports) - set(sockets.ports)
    sockets.closed_ports[:] = _union(sockets.closed_ports, still_closed)
    sockets.ports[:] = _union(sockets.ports, known.ports)
    sockets.reached_ports[:] = _union(sockets.reached_ports, known.reached_ports)
    sockets.loopback_ports[:] = _union(sockets.loopback_ports, known.loopback_ports)
    sockets.looked_up[:] = sorted({*sockets.looked_up, *known.looked_up})[:_MAX_PORTS]


def _union(ports: Iterable[int], others: Iterable[int]) -> list[int]:
    return sorted({*ports, *others})[:_MAX_PORTS]


def node_seen(view: View, node_id: str, description: NodeDescription, address: str, now: Timestamp) -> list[Change]:
    """The changes when a node opens a session or sends a new description: it is READY.

    `address` is its underlay address; when empty, the node keeps the one it has.  No changes for an unknown node.
    """
    node = view.nodes.get(node_id)
    if node is None:
        return []
    new = copy_of(node)
    new.description.CopyFrom(description)
    _refuse_taken_key(view, new)
    if address:
        new.status.address = address
    _set_state(new, NodeState.NODE_STATE_READY, "", now)
    changes = _accept_first(view, new, node.description.hostname or description.hostname, now)
    if (heir := note_return(view, new)) is not None:
        changes += _update(view.nodes[heir.id], heir)
    if node.description.boot_id and description.boot_id not in ("", node.description.boot_id):
        changes += _interrupt_unstarted(view, node_id, now)
    return [*changes, *_update(node, new)]


def _interrupt_unstarted(view: View, node_id: str, now: Timestamp) -> list[Change]:
    """End the tasks that passed `depends_on` before their node booted, so that their replacements are checked again."""
    status = TaskStatus(
        state=TASK_STATE_FAILED, message="interrupted", err="its machine rebooted before it ran", interrupted=True
    )
    reports = []
    for task in view.tasks_on_node(node_id).values():
        service = view.services.get(task.service_id)
        if service is None or not is_wanted(task) or task.status.state >= TASK_STATE_STARTING:
            continue
        if service.spec.depends_on and service.spec.task.restart.condition != RestartPolicy.CONDITION_NONE:
            reports.append(TaskReport(task_id=task.id, status=status))
    return merge_reports(view, node_id, reports, now)


def _refuse_taken_key(view: View, node: Node) -> None:
    """Ignore a key that another node has: it would get that node's place in the tunnels of encrypted networks."""
    key = node.description.overlay_key
    if not key or key == view.nodes[node.id].description.overlay_key:
        return
    if key.hex() in view.nodes_by_overlay_key:
        node.description.overlay_key = b""
        node.description.overlay_key_error = "Another node has the same key: remove this node's overlay.key."


def _accept_first(view: View, node: Node, hostname: str, now: Timestamp) -> list[Change]:
    """Accept what the machine says of itself where nothing was accepted yet; returns the changes to other nodes."""
    renamed = None if node.accepted.hostname else name_node(view, node, hostname, now)
    if not node.accepted.address:
        node.accepted.address = node.status.address
    if not node.accepted.HasField("resources") and not node.description.engine_error:
        node.accepted.resources.CopyFrom(node.description.resources)
    return [] if renamed is None else _update(view.nodes[renamed.id], renamed)


def node_left(view: View, node_id: str, now: Timestamp) -> list[Change]:
    """The changes when a node leaves the cluster: it is DOWN, and not expected back."""
    node = view.nodes.get(node_id)
    if node is None:
        return []
    new = copy_of(node)
    _set_state(new, NodeState.NODE_STATE_DOWN, "It left the cluster.", now)
    new.status.left = True
    return _update(node, new)


def node_expected(
    view: View, node_id: str, state: NodeState.ValueType, message: str, now: Timestamp, grace_ns: int
) -> list[Change]:
    """The changes when a node is away on purpose, and keeps its tasks for `grace_ns` more; with 0, no longer."""
    node = view.nodes.get(node_id)
    if node is None:
        return []
    new = copy_of(node)
    _set_state(new, state, message, now)
    if grace_ns:
        new.status.expected_by.FromNanoseconds(readable_ns(ns(now) + grace_ns))
    return _update(node, new)


def node_held(view: View, node_id: str, now: Timestamp, hold_ns: int) -> list[Change]:
    """The changes when a node falls silent with many others: it is DOWN, and keeps its tasks for up to `hold_ns`."""
    node = view.nodes[node_id]
    new = copy_of(node)
    _set_state(new, NodeState.NODE_STATE_DOWN, HELD, now)
    new.status.expected_by.FromNanoseconds(readable_ns(ns(now) + hold_ns))
    new.status.is_held = True
    return _update(node, new)


def is_held(node: Node) -> bool:
    """Whether the node was lost with many others, and its tasks wait for their turn (core/cluster/mass_silence.py)."""
    is_marked = node.status.HasField("expected_by") and node.status.is_held
    return is_marked and node.spec.availability != NODE_AVAILABILITY_DRAIN


def _set_state(node: Node, state: NodeState.ValueType, message: str, now: Timestamp) -> None:
    if node.status.state != state:
        node.status.since.CopyFrom(now)
    node.status.state = state
    node.status.message = message
    node.status.left = False
    node.status.ClearField("is_held")
    node.status.ClearField("expected_by")


def _update(old: Stored, new: Stored) -> list[Change]:
    if old == new:
        return []
    kind = kind_of(new)
    return [Change(kind=kind.number, id=new.id, object=wrap(kind, new), expected_version=old.meta.version.index)]
