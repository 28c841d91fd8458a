"""The leader's side of `on_disconnect: stop`: nothing takes a task's place while it may run on a node that is cut off.

Theory of operation
    A node has ended such a task when its timeout has passed since the node sent its last confirmed heartbeat (the
    worker's `core/disconnect.py`).  A leader confirms a heartbeat only after a quorum has confirmed the leader.  So
    that heartbeat was sent before the present leader last heard the node, or before it was elected.  Once it has not
    heard the node for longer than the timeout, it records the task's end on the node's behalf.

    The planner needs no clock for this: until that record, the task is live and holds its successors back.  Both sides
    read the timeout from the task, whose spec never changes, and not from its service.
"""

from collections.abc import Callable, Iterator
from functools import cached_property

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.objects_pb2 import Node, Task, TaskStatus
from swarm_api.spec._disconnect import disconnect_timeout_s, stops_on_disconnect
from swarm_api.spec.written_data import prevents_start_first
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import has_left, is_wanted
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_READY, TASK_STATE_REMOVE, UpdateConfig

from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.data.overlap import contested_data
from swarm_manager.core.data.volume_work import is_restoring
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.reconciler import is_end_awaited
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import merge_reports
from swarm_manager.core.state.times import ns

_MARGIN_S = 5.0  # for a worker that is late, and clocks that run at different rates


def presume_stopped(view: View, unheard_s: Callable[[str], float], now: Timestamp) -> list[Change]:
    """Return the changes that end the tasks whose nodes this leader has not heard for long enough."""
    changes = []
    for task in _out_of_reach(view):
        is_over = stops_on_disconnect(task.spec) and unheard_s(task.node_id) >= _wait_s(task)
        if is_over and not _waits_for_its_node(view, task):
            status = TaskStatus(state=TASK_STATE_FAILED, message="disconnected", interrupted=True, disconnected=True)
            status.err = f"presumed stopped: its node was silent for {_wait_s(task):g}s"
            status.container.CopyFrom(task.status.container)
            changes += merge_reports(view, task.node_id, [TaskReport(task_id=task.id, status=status)], now)
    return changes


def has_tasks_timing_out(view: View) -> bool:
    """Say whether `presume_stopped` may end a task of this state, now or later."""
    return any(stops_on_disconnect(task.spec) for task in _out_of_reach(view))


def holds_up_restore(view: View, task: Task, restore: BackupRestore) -> bool:
    """Say whether the task may still use the lost copy that the restore replaces, and is going to stop."""
    if not stops_on_disconnect(task.spec) or task.node_id != restore.source_node_id:
        return False
    may_run = view.node_is_gone(task.node_id) and is_end_awaited(view, task)
    return may_run and restore.volume in local_data(task, view.nodes.get(task.node_id, Node()))


def overlap_warnings(before: ServiceSpec, spec: ServiceSpec) -> Iterator[str]:
    """Warn if the change leaves a service that stops on a disconnect with an order that runs it twice."""
    if _overlaps(spec) and not _overlaps(before):
        yield (
            f"Service {spec.annotations.name} stops on a disconnect, but with start-first it runs twice while a task "
            "is replaced; use stop-first, or allow the overlap."
        )


class DisconnectWaits:
    """Says what tasks wait for, in one state of the cluster."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._unwanted: dict[str, list[Task]] = {}

    def reason(self, task: Task) -> str:
        """Say what the task waits for, as a sentence; empty if it may be placed."""
        view = self._view
        if reason := self.awaited_silence(task):
            return reason
        service = view.services.get(task.service_id)
        if service is None or not stops_on_disconnect(service.spec.task):
            return ""
        for old in self._lost:
            if _has_same_slot(old, task) and _runs_on_unreplaced(view, old):
                return (
                    f"Waits until {view.name_of_node(old.node_id)} returns or is removed: "
                    "the earlier task there was not set to stop on a disconnect."
                )
        # Their node may be cut off, and not yet down. Within a slot, `ServiceReconciler.may_run` waits.
        if any(old.slot != task.slot and _precedes(old, task) for old in self._stopping(service.id)):
            return "Waits for an earlier task to stop."
        if any(_takes_over(old, task) for old in self._of_removed_services):
            return "Waits for a task of a removed service to stop."
        return ""

    def explained(self, task: Task) -> Task:
        """Return the task as users see it. Once it has a node, that writes its status and does not know of the wait."""
        is_prepared = task.desired_state == task.status.state == TASK_STATE_READY
        if not is_prepared or not (reason := self.awaited_silence(task)):
            return task
        shown = copy_of(task)
        shown.status.err = reason
        return shown

    def awaited_silence(self, task: Task) -> str:
        """Say which node's timeout the task waits for, as a sentence; empty if none."""
        view = self._view
        for old in self._timing_out:
            if old.id != task.id and _precedes(old, task):
                node = view.name_of_node(old.node_id) if old.node_id in view.nodes else "a removed node"
                return f"Waits until {node} has been silent for {_wait_s(old):g}s: an earlier task may still run there."
        return ""

    @cached_property
    def _lost(self) -> list[Task]:
        return sorted(_out_of_reach(self._view), key=lambda task: task.id)

    @cached_property
    def _timing_out(self) -> list[Task]:
        return [task for task in self._lost if stops_on_disconnect(task.spec)]

    @cached_property
    def _of_removed_services(self) -> list[Task]:
        view = self._view
        removed = (
            key for key in view.tasks_by_service if key not in view.services or view.services[key].pending_delete
        )
        tasks = (task for service_id in removed for task in view.tasks_of_service(service_id).values())
        return [task for task in tasks if stops_on_disconnect(task.spec) and is_end_awaited(view, task)]

    def _stopping(self, service_id: str) -> list[Task]:
        if service_id not in self._unwanted:
            tasks = self._view.tasks_of_service(service_id).values()
            self._unwanted[service_id] = [
                task for task in tasks if not is_wanted(task) and is_end_awaited(self._view, task)
            ]
        return self._unwanted[service_id]


def _out_of_reach(view: View) -> Iterator[Task]:
    """Yield the live tasks of nodes that are down or removed."""
    for node_id in filter(view.node_is_gone, view.tasks_by_node):
        yield from (task for task in view.tasks_on_node(node_id).values() if is_live(task) and is_assigned(task))


def _wait_s(task: Task) -> float:
    return disconnect_timeout_s(task.spec) + _MARGIN_S


def _waits_for_its_node(view: View, task: Task) -> bool:
    """Say whether the task is not to be replaced yet, as during maintenance, and nothing waits for its end."""
    service = view.services.get(task.service_id)
    if service is None or not is_wanted(task) or NodeRules(service).verdict(view, task) is not Stay.MAY_STAY:
        return False
    if any(_has_same_slot(task, successor) for successor in view.unassigned.values()):
        return False
    restoring = filter(is_restoring, view.backup_series.values())
    return not any(holds_up_restore(view, task, series.restore) for series in restoring)


def _overlaps(spec: ServiceSpec) -> bool:
    start_first = (config for config in (spec.update, spec.rollback) if config.order == UpdateConfig.ORDER_START_FIRST)
    return stops_on_disconnect(spec.task) and any(
        not config.allow_overlap and not prevents_start_first(config, spec.task, spec.task) for config in start_first
    )


def _has_same_slot(old: Task, new: Task) -> bool:
    return bool(new.slot) and (old.service_id, old.slot) == (new.service_id, new.slot)


def _precedes(old: Task, new: Task) -> bool:
    """Say whether the new task may be taking the old one's place, and is not meant to run alongside it."""
    if _has_same_slot(old, new):
        return True
    if is_wanted(old):
        return False
    if old.service_id == new.service_id:
        return old.desired_state == TASK_STATE_REMOVE or old.before_stop or old.job_iteration != new.job_iteration
    return _takes_over(old, new)


def _takes_over(old: Task, new: Task) -> bool:
    """Say whether a task of another service has the old one's name, or writes its data."""
    has_same_name = old.service_annotations.name == new.service_annotations.name
    return has_same_name or bool(contested_data(new.spec, old.spec))


def _runs_on_unreplaced(view: View, old: Task) -> bool:
    """Say whether a lost task is the last of its slot that got a node. If not, the slot has run twice already."""
    node = view.nodes.get(old.node_id)
    if node is None or has_left(node):
        return False
    placed = (task for task in view.tasks_of_service(old.service_id).values() if is_assigned(task))
    return not any(task.slot == old.slot and ns(task.meta.created_at) > ns(old.meta.created_at) for task in placed)
