"""Names the predecessors of a task that takes over a volume or folder from another service.

A node cannot tell a service that has given up a mount from one that shares it on purpose: until the update reaches
them, its tasks look the same.  So the new task carries their ids, and its node starts it when their containers have
ended (the worker's `core/one_writer.py`).

They are stopped once it is prepared, ahead of their update.  That may itself wait for the new task, as when services
swap their volumes, or one depends on the other.
"""

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress

from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Task
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.spec.written_data import common_data, written_data
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_READY, TASK_STATE_SHUTDOWN

from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.releases import held_revisions, release_of_task, specs_until
from swarm_manager.core.state.objects import has_started, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


def name_predecessors(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Order the tasks that were just assigned after those whose services no longer write the same data."""
    arriving: dict[str, set[str]] = defaultdict(set)
    for task in assigned:
        if task.spec.container.mounts:
            arriving[task.node_id].add(task.id)
    for node_id, new_ids in arriving.items():
        tasks = [task for _, task in sorted(txn.tasks_on_node(node_id).items()) if is_assigned(task)]
        leaving = [(task, data) for task in tasks if (data := _given_up(txn, task))]
        if not leaving:
            continue
        written = [(task, _written(txn, task, task.spec)) for task in tasks if is_live(task)]
        for old, given_up in leaving:
            heirs = [
                task for task, data in written if task.service_id != old.service_id and common_data(given_up, data)
            ]
            _hand_over(txn, old, heirs, new_ids)


def _hand_over(txn: PlanningTransaction, old: Task, heirs: list[Task], new_ids: set[str]) -> None:
    if is_wanted(old) and is_live(old):
        heirs = [task for task in heirs if not _shared_with(txn, old, task)]
    if heirs and old.id in new_ids:  # it has waited for a node since before the change, or keeps its slot's release
        txn.set_desired(txn.tasks[old.id], TASK_STATE_SHUTDOWN)
        return
    earlier = (task for task in heirs if task.id not in new_ids)
    sharing = {
        task.service_id for task in earlier if old.id not in task.predecessors and task.id not in old.predecessors
    }
    for task in heirs:
        if task.id in new_ids and not (task.service_id in sharing and is_wanted(old) and is_live(old)):
            successor = txn.copy_task(txn.tasks[task.id])
            successor.predecessors.append(old.id)
            txn.put(OBJECT_KIND_TASK, successor)


def stop_predecessors(txn: PlanningTransaction, service_id: str) -> None:
    """Stop the tasks that the prepared ones of this service wait for."""
    heirs = (task for task in txn.tasks_of_service(service_id).values() if task.predecessors and is_wanted(task))
    prepared = (task for task in heirs if task.status.state >= TASK_STATE_READY and is_live(task))
    for task_id in sorted({key for task in prepared for key in task.predecessors}):
        if (old := txn.tasks.get(task_id)) is not None and is_live(old) and not _finishes_first(txn, old):
            txn.set_desired(old, TASK_STATE_SHUTDOWN)


def _finishes_first(view: View, old: Task) -> bool:
    service = view.services.get(old.service_id)
    return service is not None and runs_once(view, service) and has_started(old)


def has_heir(view: View, old: Task) -> bool:
    """Say whether another service has taken over data of this assigned task, so that its release cannot run again."""
    if old.node_id not in view.nodes or not (given_up := _given_up(view, old)):
        return False
    others = (task for task in view.tasks_on_node(old.node_id).values() if task.service_id != old.service_id)
    writers = (task for task in others if is_live(task) and common_data(given_up, _written(view, task, task.spec)))
    return any(not _shared_with(view, old, task) for task in writers)


def _shared_with(view: View, old: Task, other: Task) -> bool:
    """Say whether the other task's service already wrote the data when the old task's release was deployed."""
    revision = held_revisions(view.services[old.service_id]).get(release_of_task(old))
    other_service = view.services.get(other.service_id)
    if revision is None or other_service is None:
        return False
    specs = specs_until(other_service, revision.version.index)
    return bool(specs and common_data(_given_up(view, old), _written(view, other, specs[-1].task)))


def _given_up(view: View, task: Task) -> set[str]:
    """Return the data that the task writes, and that the next one in its slot would not."""
    service = view.services.get(task.service_id)
    if (
        service is None
        or has_unpromoted_canary(service)
        or task.spec.container.mounts == service.spec.task.container.mounts
    ):
        return set()
    kept = _written(view, task, service.spec.task)
    kept |= {mount.source for mount in task.spec.container.mounts if mount.inherited}
    return {data for data in _written(view, task, task.spec) if not common_data([data], kept)}


def _written(view: View, task: Task, spec: TaskSpec) -> frozenset[str]:
    container = ContainerSpec(mounts=spec.container.mounts)
    with suppress(TemplateError):  # the node refuses the task
        container = expand_container(container, values_on(task, view.nodes[task.node_id]))
    return written_data(TaskSpec(container=container))
