"""Containers as Docker's clients see them: their state, and whether their nodes have done what was asked."""

from swarm_api.ids import hex_id
from swarm_api.kinds import SERVICE
from swarm_api.naming import container_name
from swarm_api.objects_pb2 import RunStatus, Service, Task, TaskStatus
from swarm_api.spec.networks import shared_service
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.states import is_at_rest, is_standalone, shown_exit_code
from swarm_api.types_pb2 import TASK_STATE_STARTING

from swarm_manager.core.access.container_names import docker_name
from swarm_manager.core.data.folders import folder_copies
from swarm_manager.core.data.volumes import nodes_with_data
from swarm_manager.core.orchestrate.specs.given_files import RECREATE, is_irreplaceable
from swarm_manager.core.orchestrate.workloads.standalone import (
    is_away,
    is_suspended,
    needs_another_node,
    task_of,
    why_suspended,
)
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View

#: A standalone container is known by its service, any other by its task.
Owner = Service | Task

ACTIVE = frozenset({ClusterContainer.STATE_RUNNING, ClusterContainer.STATE_PAUSED, ClusterContainer.STATE_RESTARTING})
_OF_PHASE = {
    RunStatus.PHASE_CREATED: ClusterContainer.STATE_CREATED,
    RunStatus.PHASE_RESTARTING: ClusterContainer.STATE_RESTARTING,
    RunStatus.PHASE_EXITED: ClusterContainer.STATE_EXITED,
}


def describe(view: View, owner: Owner) -> ClusterContainer:
    """Return the container as the API shows it."""
    if isinstance(owner, Task):
        found = ClusterContainer(name=container_name(owner), task=owner, ports=owner.status.host_ports)
    else:
        found = ClusterContainer(name=docker_name(owner))
        found.service.CopyFrom(owner)  # the constructor would serialize it and parse it again
        if (task := task_of(view, owner)) is not None:
            found.task.CopyFrom(task)
        found.service.ClearField("history")
        found.service.ClearField("previous_spec")
    found.id, found.state = hex_id(owner.id), _state(view, found.task)
    note_exit_code(found, is_lost=found.state == ClusterContainer.STATE_DEAD)
    if found.task.node_id:
        found.node_name = view.name_of_node(found.task.node_id)
    if found.service.pending_delete:
        found.state = ClusterContainer.STATE_REMOVING
    elif found.state in ACTIVE and ports_to_publish(found.service.spec.endpoint):
        held = found.service.endpoint.ports
        shared = (port for port in found.service.spec.endpoint.ports if port.published_port and port not in held)
        found.ports.extend([*held, *shared])
    return found


def note_exit_code(container: ClusterContainer, *, is_lost: bool) -> None:
    """Put the exit code that clients are to see into the container's copy of its task."""
    if code := shown_exit_code(container.task.status, is_lost=is_lost):
        container.task.status.container.exit_code = code


def _state(view: View, task: Task) -> ClusterContainer.State.ValueType:
    container = task.status.container
    if not is_live(task):
        return ClusterContainer.STATE_DEAD if is_standalone(task) else ClusterContainer.STATE_EXITED
    if task.status.state < TASK_STATE_STARTING:
        return ClusterContainer.STATE_CREATED
    if container.run.stop_deferred:  # compose starts dead containers first, and no others if that fails
        return ClusterContainer.STATE_EXITED
    if container.run.phase == RunStatus.PHASE_RESTARTING and view.node_is_gone(task.node_id):
        return ClusterContainer.STATE_DEAD
    if is_standalone(task) and container.run.phase in _OF_PHASE:
        return _OF_PHASE[container.run.phase]
    if view.node_is_gone(task.node_id):
        return ClusterContainer.STATE_DEAD
    if task.status.state == TASK_STATE_STARTING and not container.pid:
        return ClusterContainer.STATE_CREATED
    return ClusterContainer.STATE_PAUSED if container.paused else ClusterContainer.STATE_RUNNING


def is_settled(service: Service, task: Task) -> bool:
    """Say whether the node has done, or tried, all that the service asks for."""
    run = task.status.container.run
    if service.pending_delete or not is_live(task):
        return service.run.stopped and not service.pending_delete
    if (
        run.spec_version != service.spec_version.index
        or run.number != service.run.number
        or is_suspended(service, task)
    ):
        return False
    return not is_at_rest(service) or run.phase in (RunStatus.PHASE_CREATED, RunStatus.PHASE_EXITED)


def obstacle(view: View, service: Service, task: Task) -> str:
    """Return why the latest request about the container has failed, or cannot be met now; empty if nothing says so."""
    run = task.status.container.run
    if service.pending_delete and service.run.stop_signal:  # its user has removed it, which nothing prevents
        return ""
    if run.error and (run.number, run.spec_version) == (service.run.number, service.spec_version.index):
        return run.error
    if service.pending_delete or task.run.number != service.run.number:
        return ""
    if run.update_error and is_settled(service, task):
        return run.update_error
    is_stopping = service.run.stopped and (is_away(view, task) or not is_assigned(task))
    if is_stopping or needs_another_node(view, service, task):  # the next plan decides
        return ""
    if is_away(view, task) and not is_settled(service, task):
        reason = f"its node {view.name_of_node(task.node_id)} is down, and will do it when it returns"
        if is_irreplaceable(view, task):
            reason += ". Only that node has the files that were copied into it; to run it elsewhere, recreate it"
        return reason
    if is_suspended(service, task) and (cause := why_suspended(view, service, task)):
        return (
            f"it does not run while {cause}, and starts as soon as it can. Files that were copied into a container "
            f"keep it on that node; to run it elsewhere, {RECREATE}."
        )
    return service.planning_error or ("" if _awaits_new_partner(view, task) else task.status.err)


def _awaits_new_partner(view: View, task: Task) -> bool:
    """Say whether the task only waits while a node creates the container whose network it shares."""
    partner = view.named(SERVICE, shared_service(task.spec))
    if partner is None or partner.run.number or task.status.waiting_for != TaskStatus.WAITING_FOR_SERVICES:
        return False
    coming = task_of(view, partner)
    if coming is None or not is_standalone(coming) or not is_live(coming):
        return False
    return not coming.status.err and not view.node_is_gone(coming.node_id)


def is_deferred(view: View, service: Service, task: Task) -> bool:
    """Say whether nothing is to run, and the rest of what was asked can wait until a node takes the container."""
    if service.pending_delete or not is_at_rest(service) or not task.id:
        return False
    if is_away(view, task):
        if service.run.stopped:
            return _state(view, task) != ClusterContainer.STATE_DEAD and task.run.stopped
        return not needs_another_node(view, service, task)
    if service.run.stopped:
        return not is_assigned(task) and task.run.stopped
    # One that removes itself is for a single command, which must not run long after its user has given up.
    return waits_for_node(view, task) and not service.spec.task.standalone.auto_remove


def waits_for_node(view: View, task: Task) -> bool:
    """Say whether the task can go on only when a node that is down returns."""
    if is_assigned(task):
        return is_away(view, task)
    if not task.status.err:
        return False
    node_ids = {node_id for _, nodes in nodes_with_data(view, task) for node_id in nodes}
    for mount in task.spec.container.mounts:
        node_ids.update(copy.node_id for _, copy in folder_copies(view, task, mount))
    return task.stands_in or any(view.node_is_gone(node_id) for node_id in node_ids if node_id in view.nodes)


def lasting_failure(view: View, task: Task) -> str:
    """Return why the task's node, which is up and keeps trying, does not get on with it; empty if nothing says so."""
    if view.node_is_gone(task.node_id):
        return ""
    machine, node = view.nodes[task.node_id].description, view.name_of_node(task.node_id)
    if machine.engine_error:
        return f"its node {node} will do it when its engine is back: {machine.engine_error}"
    if failure := machine.stuck_tasks.get(task.id):
        return f"its node {node} keeps trying, but {failure}"
    return ""
