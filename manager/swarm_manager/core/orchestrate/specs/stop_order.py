"""The order in which services end: the reverse of `depends_on`.

Theory of operation
    A service is *ending* when it was removed, stopped or scaled to 0.  It is *held*, and its containers keep running,
    while an ending service of the same stack that depends on it, directly or through others, still has a container.
    A dependent that is not ending holds nothing.  All of this follows from the state, so a new leader continues.

    No service is held forever.  A container does not count when its node is down, or when its time to stop has long
    passed.  Services in a cycle, and those that they depend on, are not held at all.
"""

import contextlib
from collections.abc import Iterable
from graphlib import CycleError, TopologicalSorter

from swarm_api.defaults import STOP_GRACE_PERIOD_S
from swarm_api.kinds import TASK
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job, is_scaled_to_zero, is_stopped
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_REMOVE, TASK_STATE_SHUTDOWN, TASK_STATE_STARTING

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.data.takeover import keeps_containers
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, seconds_ns

#: How long after its grace period a container counts as stuck, as on a node whose engine hangs.
_STUCK_AFTER_NS = 30 * SECOND_NS


def is_ending(service: Service) -> bool:
    """Whether all tasks of the service are to stop. A suspended schedule lets its run finish."""
    spec = service.spec
    return service.pending_delete or is_scaled_to_zero(spec) or (is_stopped(spec) and not is_job(spec))


def may_be_held(view: View, service: Service) -> bool:
    """Whether the end of another service's container may let this service go on ending."""
    has_work = service.pending_delete or service.id in view.tasks_by_service
    return has_work and is_ending(service) and bool(_dependents(view, service))


def hold_dependencies(txn: PlanningTransaction, service_ids: Iterable[str]) -> set[str]:
    """Return which of these services are held, and end those of their tasks that can serve no dependent."""
    services = filter(None, map(txn.services.get, service_ids))
    candidates = sorted(service.id for service in services if may_be_held(txn, service))
    needed_until_ns = _needed_until_ns(txn, candidates)
    held = [service_id for service_id in candidates if needed_until_ns.get(service_id, 0) > txn.now_ns]
    for service_id in held:
        txn.wake(service_id, needed_until_ns[service_id])
        for task in list(txn.tasks_of_service(service_id).values()):
            if is_live(task) and not _has_container(txn, task):
                end_task(txn, txn.services[service_id], task)
    return set(held)


def end_task(txn: PlanningTransaction, service: Service, task: Task) -> Task:
    """Return a task that its service does not want any more. After a stop it stays as history, with its container."""
    if service.pending_delete or not (is_stopped(service.spec) and keeps_containers(txn)):
        return txn.set_desired(task, TASK_STATE_REMOVE)
    if task.before_stop:
        return task
    stopped = txn.copy_task(task)
    stopped.desired_state = max(task.desired_state, TASK_STATE_SHUTDOWN)
    stopped.before_stop = True
    txn.put(TASK.number, stopped)
    return stopped


def time_to_stop_ns(service: Service, task: Task) -> int:
    """The longest time from the order to stop a task until its container is killed."""
    container = task.spec.container
    periods = (owner.stop_grace_period for owner in (service, task, container) if owner.HasField("stop_grace_period"))
    grace_ns = next(map(duration_ns, periods), seconds_ns(STOP_GRACE_PERIOD_S))
    return 2 * grace_ns if container.pre_stop else grace_ns  # hooks have a grace period of their own


def _needed_until_ns(txn: PlanningTransaction, service_ids: Iterable[str]) -> dict[str, int]:
    """Map services to the time until which their dependents may need them, if no container ends sooner."""
    dependents: dict[str, list[str]] = {}
    left = list(service_ids)
    while left:
        if (service_id := left.pop()) not in dependents:
            dependents[service_id] = _dependents(txn, txn.services[service_id])
            left += dependents[service_id]
    order = TopologicalSorter(dependents)
    with contextlib.suppress(CycleError):  # the sorter still yields all that no cycle depends on
        order.prepare()
    needed: dict[str, int] = {}
    busy: dict[str, int] = {}
    while ready := order.get_ready():
        for service_id in ready:
            needed[service_id] = max((busy[dependent] for dependent in dependents[service_id]), default=0)
            busy[service_id] = max(needed[service_id], _stuck_at_ns(txn, txn.services[service_id]))
        order.done(*ready)
    return needed


def _dependents(view: View, service: Service) -> list[str]:
    """The ids of the direct dependents in the service's own stack: another stack must not delay a removal."""
    annotations = service.spec.annotations
    found = sidecars_of(view, service).union(*(view.dependents.get(key, ()) for key in (service.id, annotations.name)))
    stack = annotations.labels.get(STACK_LABEL)
    return [other for other in found if view.services[other].spec.annotations.labels.get(STACK_LABEL) == stack]


def _stuck_at_ns(txn: PlanningTransaction, service: Service) -> int:
    """The earliest time at which all containers of an ending service count as stuck; 0 if it has none."""
    if not is_ending(service):
        return 0
    latest_ns = 0
    for task in txn.tasks_of_service(service.id).values():
        if _has_container(txn, task):
            ordered_ns = txn.now_ns if is_wanted(task) else ns(task.meta.updated_at)
            latest_ns = max(latest_ns, ordered_ns + time_to_stop_ns(service, task) + _STUCK_AFTER_NS)
    return latest_ns


def _has_container(view: View, task: Task) -> bool:
    return is_live(task) and task.status.state >= TASK_STATE_STARTING and not is_beyond_control(view, task)
