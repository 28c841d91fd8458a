"""The disruption budget: whether tasks may be stopped now, for something that could also wait.

Theory of operation
    A slot is *unavailable* unless it has a ready task that nothing is about to take away.  Tasks may stop if that
    leaves at most `max_unavailable` slots of each service unavailable.  A task that is down already, or whose successor
    is ready, costs nothing.  Sidecars stop with their partners, so their budgets count too.

    Two decisions on one snapshot could spend the same allowance, as they write different objects.  So the commit of a
    stop also writes the service (`charged`): the second one conflicts, and is decided again.  A plan
    that takes several entries does so in each one that stops a task (`repeated_charges`).
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import count, islice
from typing import NamedTuple

from swarm_api.kinds import SERVICE, TASK, name_of, wrap
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_wanted
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE, TASK_STATE_RUNNING, Remedy

from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.data.pinning import may_pin
from swarm_manager.core.data.volumes import must_release_volume
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.reconciler import SlotKey, created_ns, slot_key
from swarm_manager.core.orchestrate.specs.sidecars import has_lost_partner, sidecars_of
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

_MAX_NAMED = 3
_IN_BACKUP = "is held for a backup"


class UnavailableSlot(NamedTuple):
    """Why a slot does not serve."""

    clause: str  # such as "task 2 is not ready"
    is_in_backup: bool


@dataclass(frozen=True, slots=True)
class Blocked:
    """A service that cannot spare the tasks. Its text is a sentence without a full stop."""

    service: Service
    stopping: int  # how many of its slots would go down
    unavailable: Mapping[SlotKey, UnavailableSlot]  # the other slots that count, as `unavailable` gives them

    @property
    def awaits_backup(self) -> bool:
        """Whether a backup holds one of the slots, which it gives back within its own time limit."""
        return any(slot.is_in_backup for slot in self.unavailable.values())

    def __str__(self) -> str:
        budget = self.service.spec.max_unavailable
        causes = [slot.clause for slot in self.unavailable.values()]
        if len(causes) > _MAX_NAMED:
            causes[_MAX_NAMED:] = [f"{len(causes)} are unavailable in all"]
        if self.stopping > 1:
            causes.append(f"{self.stopping} would stop at once")
        allowed = f"{budget} unavailable task{'' if budget == 1 else 's'}"
        return f"The budget of {name_of(self.service)} allows {allowed}, and {', and '.join(causes)}"


def blocked(view: View, tasks: Iterable[Task]) -> Blocked | None:
    """Return what keeps these tasks, of any services, from being stopped together now; None if they may stop."""
    for service, stopping in _by_budget(view, tasks):
        serving = {slot_key(task) for task in stopping if not _why_down(view, task)}
        afterwards = unavailable(view, service, without={task.id for task in stopping})
        lost = serving & afterwards.keys()
        if lost and len(afterwards) > service.spec.max_unavailable:
            return Blocked(service, len(lost), {key: why for key, why in afterwards.items() if key not in lost})
    return None


def unavailable(view: View, service: Service, without: Collection[str] = ()) -> dict[SlotKey, UnavailableSlot]:
    """Return the slots that are unavailable if the tasks `without` stop."""
    wanted = sorted(filter(is_wanted, view.tasks_of_service(service.id).values()), key=created_ns)
    causes: dict[SlotKey, list[str]] = {key: [] for key in _slots(view, service, wanted)}
    for task in wanted:
        cause = "is stopping" if task.id in without else _why_taken(view, task) or _why_down(view, task)
        causes[slot_key(task)].append(cause)
    return {key: _described(view, key, of_slot) for key, of_slot in sorted(causes.items()) if all(of_slot)}


def charged(view: View, tasks: Iterable[Task]) -> list[Service]:
    """Return the changed services to commit together with a decision that stops these tasks."""
    return [_with_disruption(service) for service, _ in _by_budget(view, tasks)]


def charge_plan(txn: PlanningTransaction, service_ids: Iterable[str]) -> None:
    """Charge those of these services and their sidecars of which the plan has made a slot unavailable."""
    planned = filter(None, map(txn.services.get, service_ids))
    concerned = {key for service in planned for key in (service.id, *sidecars_of(txn, service))}
    for service in filter(None, map(txn.services.get, sorted(concerned))):
        if service.spec.max_unavailable and unavailable(txn, service).keys() - unavailable(txn.base, service).keys():
            txn.put(SERVICE.number, _with_disruption(service))


def repeated_charges(view: View, entry: Iterable[Change], versions: Mapping[str, int]) -> list[Change]:
    """Return the charges for an entry of a plan whose earlier entries have left services at these `versions`."""
    if not versions:
        return []
    tasks = (change.object.task for change in entry if change.kind == TASK.number)
    return [
        Change(kind=SERVICE.number, id=service.id, object=wrap(SERVICE, service), expected_version=versions[service.id])
        for service in charged(view, (task for task in tasks if not is_wanted(task)))
        if service.id in versions
    ]


def has_budget(view: View, service: Service) -> bool:
    """Say whether a budget has a say in stopping the service's tasks: its own, or that of a sidecar."""
    sidecars = (view.services[key] for key in sidecars_of(view, service))
    return any(member.spec.max_unavailable for member in (service, *sidecars))


def way_past(service: Service) -> Remedy:
    """Return what a user can do about an update that a budget holds up."""
    name = name_of(service)
    return Remedy(
        action="It continues when enough tasks are available. Bring them back, or raise the budget.",
        cli=f"wait, or go ahead with 'swarm-cli service resume --ignore-budget {name}'",
        rpc="UpdateService",
        target=name,
        field="ignore_budget",
    )


def _with_disruption(service: Service) -> Service:
    changed = copy_of(service)
    changed.disruptions += 1
    return changed


def _by_budget(view: View, tasks: Iterable[Task]) -> Iterator[tuple[Service, list[Task]]]:
    """Yield each service with a budget that would lose tasks, with those tasks."""
    by_service: dict[str, list[Task]] = {}
    for task in tasks:
        service = view.services.get(task.service_id)
        if service is None or not has_budget(view, service):
            continue
        sidecars = (other for other in view.tasks_on_node(task.node_id).values() if other.shares_network_of == task.id)
        for stopping in (task, *sidecars):
            by_service.setdefault(stopping.service_id, []).append(stopping)
    for service in filter(None, map(view.services.get, sorted(by_service))):
        if service.spec.max_unavailable and not service.pending_delete:
            yield service, by_service[service.id]


def _slots(view: View, service: Service, wanted: Iterable[Task]) -> set[SlotKey]:
    """Return the slots that should serve, also those that have no task at the moment."""
    filled = set(map(slot_key, wanted))
    if service.spec.HasField("global"):
        tasks = view.tasks_of_service(service.id).values()
        return filled | {
            slot_key(task) for task in tasks if slot_key(task) in filled or _is_missed(view, service, task)
        }
    empty = ((number, "") for number in count(1) if (number, "") not in filled)
    return filled.union(islice(empty, max(service.spec.replicated.replicas - len(filled), 0)))


def _is_missed(view: View, service: Service, task: Task) -> bool:
    """Say whether a global service still counts on a former task's node. A drained one counts only for its data."""
    node = view.nodes.get(task.node_id)
    if node is None or not NodeRules(service).admit(node):
        return False
    return node.spec.availability != NODE_AVAILABILITY_DRAIN or is_live(task) or may_pin(task.spec)


def _why_down(view: View, task: Task) -> str:
    """Return why the task does not serve, or an empty text."""
    if not is_live(task) or task.status.container.exited:
        return "has ended"
    if not is_assigned(task):
        return "has no node"
    if task.desired_state > TASK_STATE_RUNNING or has_lost_partner(view, task):
        return "is stopping"
    if task.status.container.paused:
        return "is paused"
    return "" if view.is_ready(task) else "is not ready"


def _why_taken(view: View, task: Task) -> str:
    """Return what has taken the task away or may do so without asking again, or an empty text."""
    if not is_assigned(task) and task.replaces in view.tasks:  # it may wait for its predecessor's node or data
        task = view.tasks[task.replaces]
    node = view.nodes.get(task.node_id)
    if node is None:
        return ""
    if view.node_is_gone(node.id):
        return f"is on node {view.name_of_node(node.id)}, which is down"
    if node.spec.availability == NODE_AVAILABILITY_MAINTENANCE:
        return f"is on node {view.name_of_node(node.id)}, which is in maintenance"
    if node.spec.availability == NODE_AVAILABILITY_DRAIN and not task.slot:  # only replicas wait for their turn
        return f"is on node {view.name_of_node(node.id)}, which is drained"
    holding = (series for series in view.backup_series.values() if series.run.holds_tasks)
    if any(series.spec.node_id == node.id and name_of(series) in local_data(task, node) for series in holding):
        return _IN_BACKUP
    if must_release_volume(view, task, node):
        return "is held for work on its data"
    partner = view.tasks.get(task.shares_network_of)
    return "" if partner is None else _why_taken(view, partner)


def _described(view: View, key: SlotKey, causes: list[str]) -> UnavailableSlot:
    number, node_id = key
    place = f"task {number}" if number else f"the task of {view.name_of_node(node_id)}"
    cause = causes[0] if causes else "does not run"
    return UnavailableSlot(f"{place} {cause}", is_in_backup=cause == _IN_BACKUP)
