"""What a change of services would do to their tasks, by the planner's own rules.

One plan on the changed state shows which slots come and go.  An update takes many plans, so the tasks that it will
replace are those that it counts as outdated.  Where new tasks will run is left open: that depends on the order in which
containers start and stop.
"""

from collections.abc import Collection, Iterator

from swarm_api.control_pb2 import TaskChange
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.orchestrate.dependencies.graph import restarted_with
from swarm_manager.core.orchestrate.removals.stale_clients import clients_to_restart
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay
from swarm_manager.core.orchestrate.slots.reconciler import SlotKey, created_ns, slot_key
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.planner import plan
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones, timestamp


def forecast(view: View, changed: Collection[str], ids: Iterator[str], zone_of: Zones) -> dict[str, list[TaskChange]]:
    """By service id, what happens to the tasks of the `changed` services, and of those that restart with them.

    `view` is the state right after the change.
    """
    first = plan(view, timestamp(view.clock_ns), changed, ids, zone_of, view.wall_ahead_ns)
    planned = state_after(view, ChangeSet(changes=first.changes))
    replaced = _replaced(view, planned, changed)
    affected = sorted({*changed, *(view.tasks[task_id].service_id for task_id in replaced)})
    return {one: list(_changes(view, planned, view.services[one], replaced)) for one in affected}


def _replaced(view: View, planned: View, changed: Collection[str]) -> set[str]:
    """The ids of the tasks that updates replace, and of the sidecars that lose their partners."""
    found: set[str] = set()
    left = [(view.services[service_id], False) for service_id in changed]
    left += [(client, True) for service, _ in left for client in clients_to_restart(view, service)]
    while left:
        service, is_restarted = left.pop()
        if service.pending_delete or is_job(service.spec):
            continue
        tasks, is_outdated = _current(view, service.id).values(), outdated_test(planned, planned.services[service.id])
        if updated := {task.id for task in tasks if is_restarted or is_outdated(task)} - found:
            found |= updated
            left += [(dependent, True) for dependent in restarted_with(view, service)]
        ending = updated | _must_move(view, service)
        for sidecar_id in sidecars_of(view, service):
            found |= {task.id for task in _current(view, sidecar_id).values() if task.shares_network_of in ending}
    return found


def _changes(view: View, planned: View, service: Service, replaced: Collection[str]) -> Iterator[TaskChange]:
    before, after, moving = _current(view, service.id), _current(planned, service.id), _must_move(view, service)
    for key in sorted({*before, *after}):
        old, new = before.get(key), after.get(key)
        if old is None:
            action = TaskChange.ACTION_START
        elif new is None:
            action = TaskChange.ACTION_STOP
        elif old.id in moving:
            action = TaskChange.ACTION_MOVE
        elif old.id in replaced or new.id != old.id:
            action = TaskChange.ACTION_RESTART
        else:
            continue
        slot, pinned_to = key
        node = view.name_of_node(pinned_to if old is None else old.node_id)
        reason = new.status.err if new is not None and waits_for_node(new) else ""
        yield TaskChange(action=action, slot=slot, node=node, waits_for=reason)


def _must_move(view: View, service: Service) -> set[str]:
    rules, live = NodeRules(service), filter(is_live, _current(view, service.id).values())
    return {task.id for task in live if rules.verdict(view, task) is Stay.MUST_LEAVE}


def _current(view: View, service_id: str) -> dict[SlotKey, Task]:
    """The newest task of each slot that should have one."""
    wanted = filter(is_wanted, view.tasks_of_service(service_id).values())
    return {slot_key(task): task for task in sorted(wanted, key=created_ns)}
