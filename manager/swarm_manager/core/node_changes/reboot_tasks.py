"""Says which tasks leave a node before its reboot, and what is down because it stays."""

from collections.abc import Collection, Iterator, Sequence

from swarm_api.kinds import NODE, name_of
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import NODE_AVAILABILITY_PAUSE, RestartPolicy, UpdateConfig

from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.data.pinning import may_pin_slots
from swarm_manager.core.node_changes.trial import reconciler_on_trial, without_place
from swarm_manager.core.orchestrate.slots.healing import order_of_moving
from swarm_manager.core.orchestrate.slots.reconciler import restart_policy
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of, is_serving
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction


def ready_tasks(view: View, service_id: str) -> list[Task]:
    """Return the service's tasks that serve."""
    tasks = view.tasks_of_service(service_id).values()
    return [task for task in tasks if view.is_ready(task)]


def services_on(view: View, node_id: str) -> list[Service]:
    """Return the services, without one-shots, of which a task serves on the node."""
    ids = {task.service_id for task in view.tasks_on_node(node_id).values() if is_serving(task)}
    services = (view.services[service_id] for service_id in ids if service_id in view.services)
    return sorted((service for service in services if not runs_once(view, service)), key=name_of)


def is_replaced(service: Service) -> bool:
    """Say whether the service gets new tasks for those that a reboot ends."""
    return not is_standalone(service) and restart_policy(service).condition != RestartPolicy.CONDITION_NONE


def movable_tasks(view: View, node: Node) -> list[Task]:
    """Return the node's tasks that have no data on it, and that other nodes can take."""
    stateless = {service.id for service in services_on(view, node.id) if _is_stateless(view, service)}
    serving = (task for _, task in sorted(view.tasks_on_node(node.id).items()) if is_serving(task))
    tasks = [task for task in serving if task.service_id in stateless and not task.shares_network_of]
    paused = copy_of(node)
    paused.spec.availability = NODE_AVAILABILITY_PAUSE
    trial = Transaction(view)
    trial.put(NODE.number, paused)
    stuck = without_place(trial, tasks)
    return [task for task in tasks if task.id not in stuck]


def downtime(view: View, node_ids: Collection[str], members: Sequence[Health]) -> Iterator[str]:
    """Yield a sentence for each thing that will be down while these nodes reboot in turn, or that is down already."""
    voters = {member.node_id for member in members if member.voter}
    if len(voters) <= 2 and not voters.isdisjoint(node_ids):
        yield (
            f"With {'one manager' if len(voters) == 1 else 'two managers'}, the cluster has no quorum while a manager "
            "reboots: tasks on other nodes keep running, but nothing is changed or replaced."
        )
        yield from _downtime_without_quorum(view)
    routers = routing_nodes(view) if route_table(view).routes else []
    if len(routers) == 1 and routers[0] in node_ids:
        yield f"All routes are down while {view.name_of_node(routers[0])} reboots: it is the only routing node."
    for service in sorted(view.services.values(), key=name_of):
        if not runs_once(view, service):
            yield from _downtime_of(view, service, node_ids)


def _downtime_without_quorum(view: View) -> Iterator[str]:
    for service in sorted(view.services.values(), key=name_of):
        if any(stops_on_disconnect(task.spec) for task in ready_tasks(view, service.id)):
            yield (
                f"Service {name_of(service)} stops on all nodes, however, unless the quorum returns well within its "
                "disconnect timeout."
            )


def _downtime_of(view: View, service: Service, node_ids: Collection[str]) -> Iterator[str]:
    subject = f"{'Container' if is_standalone(service) else 'Service'} {name_of(service)}"
    tasks = ready_tasks(view, service.id)
    counts = progress(view, service.id)
    if len(tasks) < counts.wanted - counts.finished:
        yield f"{subject} has only {len(tasks)} of {counts.wanted} tasks ready before the reboot."
    places = {task.node_id for task in tasks}
    if places.isdisjoint(node_ids):
        return
    if restart_policy(service).condition == RestartPolicy.CONDITION_NONE:
        yield f"{subject} stops and stays down: it has no restart policy."
    elif len(places) == 1:
        node = view.nodes[tasks[0].node_id]
        moving = {task.id for task in movable_tasks(view, node)}
        if moving.isdisjoint(task.shares_network_of or task.id for task in tasks):
            yield f"{subject} is down while {view.name_of_node(node.id)} reboots: it cannot move."
        elif order_of_moving(reconciler_on_trial(view, service), node.id) == UpdateConfig.ORDER_STOP_FIRST:
            yield f"{subject} is down while it moves: its task stops before the next one starts."


def _is_stateless(view: View, service: Service) -> bool:
    """Sidecars follow their partner, so their data hold it too."""
    group = [service, *(view.services[service_id] for service_id in sidecars_of(view, service))]
    return service.spec.HasField("replicated") and all(
        is_replaced(member) and not may_pin_slots(view, member) for member in group
    )
