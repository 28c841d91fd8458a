"""Which one-shots are at work, and which tasks stay on their nodes for them.

The services that a one-shot depends on stay through a drain, a reboot and a move of their volumes. Their own updates do
not wait, as under docker compose: the one-shot may be waiting for a corrected database.
"""

from functools import partial

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Node, Task, TaskStatus
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.orchestrate.specs.roles import (
    is_run_of_one_shot,
    runs_once,
)
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.state.graphs import reachable
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View


def is_at_work(view: View, task: Task) -> bool:
    """Say whether the task is a one-shot's, and runs or may start at any moment on a node that will report its end."""
    if task.desired_state != TASK_STATE_RUNNING or not is_live(task) or not is_assigned(task):
        return False
    service = view.services.get(task.service_id)
    if service is None or is_standalone(service) or is_switched_off(service.spec):
        return False
    if service.pending_delete and not service.finishes_run:
        return False
    if not is_run_of_one_shot(view, service, task):
        return False
    is_held_up = task.status.pull == TaskStatus.PULL_STARTED or bool(task.predecessors or task.status.data)
    return (task.status.state >= TASK_STATE_STARTING or not is_held_up) and not is_beyond_control(view, task)


def awaited_run(view: View, task: Task) -> Task | None:
    """Return the task at work that has to end before this one may leave its node: itself, or one that needs it."""
    if is_at_work(view, task):
        return task
    if not is_wanted(task) or task.status.state != TASK_STATE_RUNNING or is_beyond_control(view, task):
        return None
    dependents_of = partial(_dependents, view)
    for service_id in sorted(reachable(dependents_of(task.service_id), dependents_of)):
        dependent = view.services[service_id]
        if not runs_once(view, dependent) or dependent.spec.HasField("schedule"):  # its runs may never leave a gap
            continue
        for _, run in sorted(view.tasks_of_service(service_id).items()):
            if is_at_work(view, run):
                return run
    return None


def _dependents(view: View, service_id: str) -> set[str]:
    service = view.services.get(service_id)
    names = (service_id, name_of(service)) if service else ()
    return {dependent for name in names for dependent in view.dependents.get(name, ())}


def dependencies_on_leave(view: View) -> set[str]:
    """Return the ids of the services whose tasks a drain or a reboot may move when a one-shot has ended."""
    if not view.dependents:
        return set()
    nodes = (node for node in view.nodes.values() if _is_drained(node) or node.HasField("reboot"))
    tasks = (task for node in nodes for task in view.tasks_on_node(node.id).values())
    staying = {task.service_id for task in tasks if is_wanted(task) and is_live(task)}
    return {service_id for service_id in staying if _dependents(view, service_id)}


def _is_drained(node: Node) -> bool:
    return node.spec.availability == NODE_AVAILABILITY_DRAIN
