"""Carries out the removals that writes have put off (`deferred_removals`).

They are due once all services that got new tasks with them have converged, by the verdict that `up` waits for. A
pruned service goes sooner if a new task needs its room, its addresses or its name, or is prepared for its data.
"""

from collections.abc import Callable, Iterator
from functools import cache, partial

from swarm_api.kinds import SERVICE, TASK, name_of
from swarm_api.naming import name_in_file
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_READY

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.dependencies.unproven_dependencies import (
    dependencies_yet_to_listen,
    unproven_dependencies,
)
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.readiness.proofs import MOMENT_NS
from swarm_manager.core.orchestrate.removals.stale_clients import restart_stale_clients
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.census import settled_at_ns
from swarm_manager.core.orchestrate.verdicts.due_removals import has_deploy_succeeded
from swarm_manager.core.orchestrate.verdicts.judge import STABLE_NS, judge
from swarm_manager.core.orchestrate.volumes.found_data import lacks_data
from swarm_manager.core.routes.own_router import routing_ports
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.schedule.pipeline import fits_without, waits_for_node
from swarm_manager.core.state.objects import (
    copy_of,
    is_assigned,
    is_live,
    is_proven,
    is_serving,
    port_key,
    stack_of,
)
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.retiring import retiring_services
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction


def retire(txn: PlanningTransaction, covers: Callable[[str], bool]) -> None:
    """Remove what is due or in the way. This comes after placement, so a task that waits has just found no room."""
    services = [txn.services[service.id] for service in retiring_services(txn.base) if covers(service.id)]
    heirs = {heir for service in services for heir in service.retiring.heirs}
    has_converged = cache(partial(_has_converged, txn, heirs))
    pruned = (service for service in services if service.retiring.pruned)
    in_the_way = _in_the_way(txn, [service for service in pruned if not _has_failed_update(txn, service)])
    changes = []
    for service in services:
        changed = copy_of(service)
        if service.id in in_the_way or has_deploy_succeeded(txn, service, has_converged):
            changed.pending_delete |= service.retiring.pruned
            changed.ClearField("retiring")
        else:
            give_way(txn, changed)
        if changed != service:
            txn.put(SERVICE.number, changed)
            changes.append((service, changed))
    for service, changed in changes:
        restart_stale_clients(txn, service, changed)


def give_way(view: View, service: Service) -> None:
    """Change this copy of a service so that it keeps nothing that others can serve now, or need."""
    retiring = service.retiring
    heirs = filter(None, map(view.services.get, retiring.heirs))
    serves = any(map(is_serving, _placed_tasks(view, service.id)))
    retiring.unready_heirs[:] = [heir.id for heir in heirs if serves and not _can_serve(view, heir)]
    for port in list(retiring.ports):
        if port_key(port) in routing_ports(view) and route_table(view).routes:
            retiring.ports.remove(port)
    for attachment in list(retiring.networks):
        network = view.networks.get(attachment.target)
        if network is None or network.pending_delete:
            retiring.networks.remove(attachment)
        elif attachment.aliases:
            taken = set(_names_of_others(view, service, network.id))
            attachment.aliases[:] = [alias for alias in attachment.aliases if alias not in taken]


def _has_failed_update(view: View, pruned: Service) -> bool:
    """Say whether an update of the deploy has failed. Its old release may need the pruned service."""
    awaited = filter(None, map(view.services.get, pruned.retiring.awaited))
    return any(service.update_status.failed and service.id not in pruned.retiring.heirs for service in awaited)


def _has_converged(txn: PlanningTransaction, heirs: set[str], service_id: str) -> bool:
    """Judge the service, and plan again when time alone may change that. No update monitors the tasks of a new heir."""
    service = txn.services[service_id]
    stable_ns = MOMENT_NS if service_id in heirs and not service.HasField("update_status") else STABLE_NS
    verdict = judge(txn, service, txn.now_ns, stable_ns=stable_ns)
    if verdict.census.settling:
        is_outdated = outdated_test(txn, service)
        for task in _placed_tasks(txn, service_id):
            settled_ns = settled_at_ns(txn, task, is_outdated, stable_ns)
            if settled_ns > txn.now_ns:
                txn.wake(service_id, settled_ns)
    return verdict.has_converged


def _can_serve(view: View, heir: Service) -> bool:
    if update_blocker(view, heir) or any(dependencies_yet_to_listen(view, heir)):
        return False
    is_outdated = outdated_test(view, heir)
    return any(is_serving(task) and is_proven(task) and not is_outdated(task) for task in _placed_tasks(view, heir.id))


def _placed_tasks(view: View, service_id: str) -> list[Task]:
    live = filter(is_live, view.tasks_of_service(service_id).values())
    return [task for task in live if is_assigned(task) and not is_beyond_control(view, task)]


def _names_of_others(view: View, service: Service, network_id: str) -> Iterator[str]:
    """Yield the aliases in a network of awaited tasks that can start. Their clients must reach no other service."""
    for awaited_id in set(service.retiring.awaited) - {service.id}:
        prepared = (task for task in _placed_tasks(view, awaited_id) if task.status.state >= TASK_STATE_READY)
        attachments = (joined for task in prepared for joined in task.networks if joined.network_id == network_id)
        yield from (alias for joined in attachments for alias in joined.aliases)


def _in_the_way(view: View, pruned: list[Service]) -> set[str]:
    """Return the ids of those pruned services without which a new task could start."""
    found = {service.id for service in pruned if _must_hand_over_data(view, service)}
    for service in pruned:
        names = {name_of(service), name_in_file(stack_of(service), name_of(service))}
        if any(names.intersection(_names_of_others(view, service, kept.target)) for kept in service.retiring.networks):
            found.add(service.id)
    for awaited_id in sorted({key for service in pruned for key in service.retiring.awaited}):
        tasks = view.tasks_of_service(awaited_id).values()
        waiting = sorted((task for task in tasks if is_wanted(task) and not is_assigned(task)), key=lambda t: t.id)
        rivals = (service for service in pruned if awaited_id in service.retiring.awaited)
        old = [task for service in rivals for task in _placed_tasks(view, service.id)]
        found.update(next(filter(None, (_blockers(view, task, old) for task in waiting)), ()))
    return found


def _must_hand_over_data(view: View, pruned: Service) -> bool:
    """Say whether an heir of its data could start now, or the pruned service has no task left on a node."""
    old = min(_placed_tasks(view, pruned.id), key=lambda task: task.id, default=None)
    if old is None:
        return bool(pruned.retiring.data_heirs)
    heirs = filter(None, map(view.services.get, pruned.retiring.data_heirs))
    unhindered = (
        heir for heir in heirs if not (update_blocker(view, heir) or any(unproven_dependencies(view, heir, old)))
    )
    tasks = (task for heir in unhindered for task in _placed_tasks(view, heir.id) if is_wanted(task))
    return any(task.status.state >= TASK_STATE_READY and not lacks_data(task) for task in tasks)


def _blockers(view: View, task: Task, old: list[Task]) -> set[str]:
    """Return the services of those old tasks that have what the task waits for."""
    if task.status.waiting_for == TaskStatus.WAITING_FOR_ADDRESS:
        networks = {joined.network_id for joined in task.networks}
        return {other.service_id for other in old if any(joined.network_id in networks for joined in other.networks)}
    if not waits_for_node(task):
        return set()
    for node_id in sorted({other.node_id for other in old}):
        live = filter(is_live, view.tasks_on_node(node_id).values())
        ending = [other for other in live if other.id == task.replaces or not is_wanted(other)]
        if ending and _fits_without(view, task, ending):
            return set()
        service_ids = {other.service_id for other in old if other.node_id == node_id}
        for chosen in (*({key} for key in sorted(service_ids)), service_ids):
            freed = sorted((other for other in old if other.service_id in chosen), key=lambda t: t.node_id != node_id)
            if _fits_without(view, task, [*freed, *ending]):
                return chosen
    return set()


def _fits_without(view: View, task: Task, others: list[Task]) -> bool:
    """Say whether the node of the first of the others could take the task once they all have ended."""
    without = Transaction(view)
    for other in others[1:]:
        without.delete(TASK.number, other.id)
    return fits_without(without, task, others[0])
