"""Keeps `Service.newer_writers`: the tasks that may convert a copy onto which one of its slots could fall back.

Theory of operation
    A migration, a command of `run` or another replica may be long gone when a slot's own task fails. So the plan that
    lets such a task start notes it in each service whose earlier release writes the same copy, and asks the node to
    compare the data (`Task.compared_for`). The note goes if the node finds them unchanged, and otherwise stays as
    long as that release may return.

    A slot's own tasks need no note: each passes its `Fallback` on to the next.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache

from swarm_api.kinds import SERVICE, TASK
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import NewerWriter, Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.spec.written_data import common_data
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.data.damage import (
    changed_mounts,
    convertible_data,
    data_at_risk,
    data_mounts,
    image_of,
    is_command_of,
)
from swarm_manager.core.orchestrate.slots.reconciler import slot_key
from swarm_manager.core.orchestrate.specs.roles import LONGEST_MIGRATION_NS, runs_once
from swarm_manager.core.releases import release_of, release_of_task, revisions_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live, is_proven, proven_since_ns
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import COMPLETED

MAX_NOTES = 64  # of one service. More count as a change of all its data

_DataOf = Callable[[str], frozenset[str]]


def _stack_if_updating(service: Service) -> list[str]:
    stack = service.spec.annotations.labels.get(STACK_LABEL, "")
    return [stack] if stack and service.rollout.held else []


_UPDATING_BY_STACK = Lookup(SERVICE, _stack_if_updating)


def note_newer_writers(txn: PlanningTransaction) -> None:
    """Note the tasks that this plan lets start, and have their nodes compare their data."""

    @cache
    def data_of(task_id: str) -> frozenset[str]:
        return frozenset(name for mount in data_mounts(txn, txn.tasks[task_id]) for name in mount.names)

    with_mounts = (task for task in txn.written_tasks() if task.spec.container.mounts)
    for task in [task for task in with_mounts if _may_start(task) and not _may_start(txn.base.tasks.get(task.id))]:
        asking = {task.service_id} if task.fallback.release and task.fallback.data else set()
        for older, data in _older_writers(txn, task, data_of):
            if _add_note(txn, older, task, data):
                asking.add(older.service_id)
        _set_compared_for(txn, task, asking)


def settle_newer_writers(txn: PlanningTransaction, service_id: str) -> None:
    """Take the answers about tasks that have ended: those noted in the service, and its own before they are deleted."""
    tasks = txn.tasks_of_service(service_id).values()
    asking = {other for task in tasks if not is_live(task) for other in task.compared_for}
    for service in filter(None, map(txn.services.get, sorted({service_id, *asking}))):
        if service.newer_writers:
            _store(txn, service, filter(None, (_settled(txn, note) for note in service.newer_writers)))


def forget_newer_writers(txn: PlanningTransaction, service: Service) -> Service:
    """Drop the notes and end the comparisons that no fallback needs. The service's rollout must be up to date."""
    noted = filter(None, (txn.tasks.get(note.task_id) for note in service.newer_writers))
    compared = [task for task in (*noted, *txn.tasks_of_service(service.id).values()) if task.compared_for]
    if service.newer_writers:
        service = _store(txn, service, [note for note in service.newer_writers if _matters(txn, service, note)])
    awaited = {note.task_id for note in service.newer_writers}
    held = {release.id for release in service.rollout.held}
    for task in (txn.tasks[task.id] for task in compared if is_live(task) and task.id not in awaited):
        if task.service_id != service.id or task.fallback.release not in held:
            _set_compared_for(txn, task, set(task.compared_for) - {service.id})
    return service


def fellows_in_update(view: View, service_id: str) -> set[str]:
    """Return the services of its stack whose fallback may depend on whether this one's tasks work on their data."""
    service = view.services.get(service_id)
    if service is None or not (data := convertible_data(service.spec.task)):
        return set()
    updating = _UPDATING_BY_STACK.find(view, service.spec.annotations.labels.get(STACK_LABEL, ""))
    return {other.id for other in updating if data_at_risk(data, other.spec.task)}


def _may_start(task: Task | None) -> bool:
    return task is not None and task.desired_state == TASK_STATE_RUNNING and is_assigned(task) and is_live(task)


def _older_writers(view: View, task: Task, data_of: _DataOf) -> Iterator[tuple[Task, str]]:
    """Yield the tasks of earlier releases on the same node, each with every volume or folder that both write."""
    if not data_of(task.id):
        return
    others = view.tasks_on_node(task.node_id).values()
    earlier = (other for other in others if other.spec_version.index < task.spec_version.index)
    for other in sorted((other for other in earlier if other.spec.container.mounts), key=lambda other: other.id):
        common = [data for data in sorted(data_of(task.id)) if common_data([data], data_of(other.id))]
        if common and _may_fall_back_behind(view, other, task):
            yield from ((other, data) for data in common)


def _may_fall_back_behind(view: View, older: Task, task: Task) -> bool:
    """Say whether another slot may return to the older task's release, and the task is not of that release."""
    service = view.services.get(older.service_id)
    if service is None or is_job(service.spec) or is_standalone(service):
        return False
    release = release_of_task(older)
    if release not in _releases_in_use(service):
        return False
    if older.service_id == task.service_id:
        return slot_key(older) != slot_key(task) and release != release_of_task(task)
    if not is_command_of(task.spec.container, older.spec.container):
        return True
    own = view.services.get(task.service_id)
    is_lasting_fellow = own is not None and not runs_once(view, own) and release == release_of(service.spec)
    return not (task.spec.one_off or is_lasting_fellow)


def _releases_in_use(service: Service) -> set[bytes]:
    """Return those that its slots may have. The planner may have yet to see the latest changes of its spec."""
    revisions = revisions_of(service)
    seen = [revision for revision in revisions if revision.version.index <= service.rollout.version]
    recent = revisions[max(len(seen) - 1, 0) :]
    return {release_of(revision.spec) for revision in recent} | {held.id for held in service.rollout.held}


def _add_note(txn: PlanningTransaction, older: Task, task: Task, data: str) -> bool:
    """Note the task in the older one's service. Return whether its answer is needed."""
    service = txn.services[older.service_id]
    note = NewerWriter(release=release_of_task(older), node_id=task.node_id, data=data, task_id=task.id)
    note.noted_at.CopyFrom(txn.now)
    stored = _store(txn, service, [*service.newer_writers, note])
    return any(other.task_id == task.id for other in stored.newer_writers)


def _settled(view: View, note: NewerWriter) -> NewerWriter | None:
    task = view.tasks.get(note.task_id)
    if not note.task_id or (task is not None and is_live(task)):
        return note
    if task is not None and not any(note.data in mount.names for mount in changed_mounts(view, task)):
        return None
    final = copy_of(note)
    final.task_id = ""
    return final


def _matters(view: View, service: Service, note: NewerWriter) -> bool:
    held = next((held for held in service.rollout.held if held.id == note.release), None)
    if held is not None:
        task = view.tasks.get(note.task_id)
        return task is None or not _is_bystander(view, service, held.version, task)
    update = service.update_status
    has_worked_since = update.state in COMPLETED and ns(update.started_at) > ns(note.noted_at)
    return note.release == release_of(service.spec) and not has_worked_since


def _is_bystander(view: View, service: Service, held_version: int, task: Task) -> bool:
    """Say whether another service's task had long run beside the held release when the next came, and is no part of it.

    Example: nginx got another image a week before the application whose uploads it serves.
    """
    other = view.services.get(task.service_id)
    if other is None or other.id == service.id or task.of_job or runs_once(view, other) or not is_proven(task):
        return False
    later = [revision for revision in revisions_of(service) if revision.version.index > held_version]
    if any(image_of(task.spec.container) == image_of(revision.spec.task.container) for revision in later):
        return False
    replaced_ns = (ns(revision.replaced_at) for revision in service.history if revision.version.index == held_version)
    return proven_since_ns(task) + LONGEST_MIGRATION_NS <= min(replaced_ns, default=0)


def _store(txn: PlanningTransaction, service: Service, notes: Iterable[NewerWriter]) -> Service:
    kept = _without_repeats(list(notes))
    if len(kept) > MAX_NOTES:
        releases = dict.fromkeys(note.release for note in kept)
        kept = [NewerWriter(release=release, noted_at=txn.now) for release in releases]
    if kept == list(service.newer_writers):
        return service
    changed = copy_of(service)
    del changed.newer_writers[:]
    changed.newer_writers.extend(kept)
    txn.put(SERVICE.number, changed)
    return changed


def _without_repeats(notes: list[NewerWriter]) -> list[NewerWriter]:
    """Keep one note of each kind, and none that a final one makes needless."""
    by_key = {(note.release, note.node_id, note.data, note.task_id): note for note in notes}
    kept = []
    for key, note in by_key.items():
        final = {(note.release, note.node_id, note.data, ""), (note.release, "", "", "")} - {key}
        if final.isdisjoint(by_key):
            kept.append(note)
    return kept


def _set_compared_for(txn: PlanningTransaction, task: Task, service_ids: set[str]) -> None:
    if service_ids != set(task.compared_for):
        changed = txn.copy_task(task)
        changed.compared_for[:] = sorted(service_ids)
        txn.put(TASK.number, changed)
