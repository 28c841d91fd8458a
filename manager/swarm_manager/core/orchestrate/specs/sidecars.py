"""Sidecars: services whose tasks share the network namespace of another service's tasks (`--network service:db`).

Task 2 of the sidecar belongs to task 2 of the other service; of two global services, the tasks on one node belong
together.  A network namespace ends with the container that it was made for.  So a sidecar's task starts after its
partner, on the same node, and is replaced when the partner ends.
"""

from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, OBJECT_KIND_TASK, Service, Task
from swarm_api.spec.networks import is_network, shared_service, sharing
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.state.objects import has_started, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


def sidecars_of(view: View, service: Service) -> frozenset[str]:
    """The ids of the services that share this one's network."""
    return view.services_in_network(sharing(service.spec.annotations.name))


def with_partner(txn: PlanningTransaction, task: Task) -> tuple[Task, str]:
    """The unassigned task bound to its partner and the partner's node, or why it has to wait.

    A task that is not a sidecar's is returned as it is.
    """
    name = shared_service(task.spec)
    if not name:
        return task, ""
    service_id = txn.id_of_name(OBJECT_KIND_SERVICE, name)
    if service_id is None:
        return task, f"Waits for service {name}, whose network it shares and which does not exist."
    partners = [other for other in txn.tasks_of_service(service_id).values() if _belong_together(task, other)]
    partners = [other for other in partners if not is_beyond_control(txn, other)]
    if not partners:
        which = f"task {task.slot} of service {name}" if task.slot else f"a task of service {name} on its node"
        return task, f"Waits for {which}, whose network it shares, to start."
    partner = max(partners, key=lambda other: (other.meta.created_at.ToNanoseconds(), other.id))
    if (task.shares_network_of, task.node_id) == (partner.id, partner.node_id):
        return task, ""
    bound = txn.copy_task(task)
    bound.shares_network_of, bound.node_id = partner.id, partner.node_id
    txn.put(OBJECT_KIND_TASK, bound)
    return bound, ""


def has_lost_partner(view: View, task: Task) -> bool:
    """Whether the task shares the network of one that has ended or is being stopped."""
    if not task.shares_network_of:
        return False
    partner = view.tasks.get(task.shares_network_of)
    return partner is None or not is_live(partner) or partner.desired_state > TASK_STATE_RUNNING


def _belong_together(task: Task, other: Task) -> bool:
    """Whether the other task is the sidecar's partner, and has started.

    One that was made before its service left the node's own network does not count: who may use that is decided for
    each service.
    """
    return (
        (other.slot == task.slot if task.slot else other.node_id == task.node_id and not other.slot)
        and other.desired_state == TASK_STATE_RUNNING
        and (bool(other.status.container.container_id) if is_standalone(task) else has_started(other))
        and all(is_network(attachment.target) for attachment in other.spec.networks)
    )
