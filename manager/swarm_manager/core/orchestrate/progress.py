"""The progress of a service: how many tasks it wants and has, and what it waits for."""

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.states import message_of, problem_of, state_name
from swarm_api.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
)

from swarm_manager.core.orchestrate.enforce import NodeRules
from swarm_manager.core.orchestrate.jobs import job_progress
from swarm_manager.core.orchestrate.reconciler import Slot, restart_policy, slot_key
from swarm_manager.core.orchestrate.restart import restart_decision
from swarm_manager.core.orchestrate.scale import replicas_of
from swarm_manager.core.orchestrate.start_order import missing_dependency
from swarm_manager.core.orchestrate.task_template import outdated_test
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


def progress(view: View, service_id: str) -> ServiceProgress:
    """How many tasks the service wants, runs and completed, and why the first one that does not run is waiting."""
    service = view.services.get(service_id)
    if service is None:
        return ServiceProgress()
    wanted = [t for t in view.tasks_of_service(service_id).values() if t.desired_state <= TASK_STATE_RUNNING]
    if is_job(service.spec):
        job = job_progress(view, service)
        current = [t for t in wanted if t.job_iteration.index == service.job_iteration.index]
        return ServiceProgress(
            wanted=job.wanted,
            running=job.running,
            completed=job.completed,
            failed=job.failed,
            waiting_for=service.planning_error or _waiting_for(view, current),
        )
    running = [view.is_known_to_run(t) for t in wanted]
    slots = len({t.node_id for t in wanted}) if service.spec.HasField("global") else replicas_of(service)
    return ServiceProgress(
        wanted=0 if service.pending_delete else slots,
        running=sum(running),
        completed=sum(1 for t in wanted if t.status.state == TASK_STATE_COMPLETE),
        failed=0 if all(running) else sum(1 for t in wanted if _is_given_up(view, service, t)),
        misplaced=_misplaced(view, service, wanted),
        waiting_for=service.planning_error
        or ((_before_update(view, service) or _paused(view, wanted)) if all(running) else _waiting_for(view, wanted)),
    )


def _misplaced(view: View, service: Service, wanted: list[Task]) -> int:
    placement = service.spec.task.placement
    if not placement.constraints and not placement.platforms:
        return 0
    rules = NodeRules(service)
    nodes = (view.nodes[task.node_id] for task in wanted if view.is_known_to_run(task))
    return sum(not rules.admit(node) for node in nodes)


def _before_update(view: View, service: Service) -> str:
    """What an update in progress waits for before it replaces tasks."""
    is_updating = service.update_status.state == UpdateStatus.STATE_UPDATING
    return missing_dependency(view, service) if is_updating and service.spec.depends_on else ""


def _paused(view: View, wanted: list[Task]) -> str:
    """Name the first paused task: it counts as running, but receives no traffic."""
    task = min((t for t in wanted if t.status.container.paused), key=lambda t: (t.slot, t.node_id), default=None)
    return "" if task is None else f"{_place(view, task)} is paused"


def _is_given_up(view: View, service: Service, task: Task) -> bool:
    """Whether the task failed and, as the restart policy says, no other one takes its place."""
    if is_live(task) or task.status.state == TASK_STATE_COMPLETE:
        return False
    slot = Slot(slot_key(task))
    slot.tasks = {t.id: t for t in view.tasks_of_service(service.id).values() if slot_key(t) == slot.key}
    return not restart_decision(slot, task, restart_policy(service), outdated_test(view, service)).replace


def _waiting_for(view: View, wanted: list[Task]) -> str:
    waiting = (t for t in wanted if not view.is_known_to_run(t) and t.status.state != TASK_STATE_COMPLETE)
    task = min(waiting, key=lambda t: (t.slot, t.node_id, t.id), default=None)
    if task is None:
        return ""
    if task.status.state == TASK_STATE_RUNNING and (node := view.nodes.get(task.node_id)) is not None:
        why = "down" if node.status.state == NODE_STATE_DOWN else "not back since the cluster was restored"
        return f"{_place(view, task)} waits for its node {node_name(node)}, which is {why}"
    if not task.status.err and (problem := _failure_before(view, task)):
        return f"{_place(view, task)} is restarting: {problem}"
    why = task.status.err or _from_previous(view, task) or message_of(task.status)
    state = state_name(task.status.state)
    says_it = why.startswith(state)  # such as "assigned to a node"
    return f"{_place(view, task)} is {why if says_it else f'{state}: {why}' if why else state}"


def _place(view: View, task: Task) -> str:
    """`task 3`, or of a global service `the task on n2`."""
    return f"task {task.slot}" if task.slot else f"the task on {view.name_of_node(task.node_id)}"


def _failure_before(view: View, task: Task) -> str:
    """What went wrong with the task that this one replaces; empty if it did not fail."""
    previous = view.tasks.get(task.replaces)
    if previous is None or previous.status.state not in (TASK_STATE_FAILED, TASK_STATE_REJECTED):
        return ""
    return problem_of(previous.status)


def _from_previous(view: View, task: Task) -> str:
    """What the previous task of the slot has to do with the waiting: its error, or that it is still stopping."""
    previous = view.tasks.get(task.replaces)
    if previous is None:
        return ""
    if not is_live(previous):
        return previous.status.err
    is_waited_for = task.desired_state < TASK_STATE_RUNNING < previous.desired_state
    node = view.nodes.get(previous.node_id)
    return f"the previous task is still stopping on {node_name(node)}" if is_waited_for and node is not None else ""
