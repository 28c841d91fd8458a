"""Why a task took the place of another one, for events and for metrics."""

from enum import StrEnum

from swarm_api.objects_pb2 import Task
from swarm_api.states import is_unhealthy
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_ORPHANED,
    TASK_STATE_REJECTED,
    NodeAvailability,
)

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.specs.sidecars import has_lost_partner
from swarm_manager.core.state.snapshot import View


class Cause(StrEnum):
    """What became of the earlier task; the values are labels of a metric (docs/operate/monitoring.md)."""

    FAILED = "failed"
    UNHEALTHY = "unhealthy"
    OUT_OF_MEMORY = "out_of_memory"
    REJECTED = "rejected"
    COMPLETED = "completed"
    NODE_LOST = "node_lost"
    DRAIN = "drain"
    PLACEMENT = "placement"
    NETWORK_FAULT = "network_fault"
    PARTNER = "partner"  # it shared the network of a task that has ended
    REBALANCE = "rebalance"
    UPDATE = "update"  # or a restart that a user asked for
    UNKNOWN = "unknown"


_ENDED = {
    TASK_STATE_REJECTED: Cause.REJECTED,
    TASK_STATE_COMPLETE: Cause.COMPLETED,
    TASK_STATE_ORPHANED: Cause.NODE_LOST,
}


def cause_of_replacement(view: View, new: Task) -> Cause:
    """Why the task that `new` replaces had to go; the state is the one before or after the replacement."""
    old = view.tasks.get(new.replaces)
    if new.moved:
        return Cause.REBALANCE
    if new.evades_network_fault:
        return Cause.NETWORK_FAULT
    if old is None:
        return Cause.UNKNOWN
    if old.status.state == TASK_STATE_FAILED:
        return _cause_of_failure(old)
    return _ENDED.get(old.status.state) or _cause_of_departure(view, old)


def _cause_of_failure(task: Task) -> Cause:
    if task.status.interrupted:
        return Cause.NODE_LOST
    if task.status.container.oom_killed:
        return Cause.OUT_OF_MEMORY
    return Cause.UNHEALTHY if is_unhealthy(task.status) else Cause.FAILED


def _cause_of_departure(view: View, old: Task) -> Cause:
    """Why a task that had not ended by itself had to go."""
    if old.node_id and is_beyond_control(view, old):
        return Cause.NODE_LOST
    if has_lost_partner(view, old):
        return Cause.PARTNER
    node, service = view.nodes.get(old.node_id), view.services.get(old.service_id)
    if node is not None and node.spec.availability == NodeAvailability.NODE_AVAILABILITY_DRAIN:
        return Cause.DRAIN
    if node is not None and service is not None and not NodeRules(service).keep(node):
        return Cause.PLACEMENT
    return Cause.UPDATE
