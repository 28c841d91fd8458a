"""The verdict on a drain: it is done when the node has no tasks, and those that it had have found other nodes."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from swarm_api.control_pb2 import WaitDrainedResponse
from swarm_api.kinds import VOLUME, Stored
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Node, Task
from swarm_api.states import has_ended, is_at_rest, is_failure, is_moving, is_wanted
from swarm_api.types_pb2 import TASK_STATE_READY

from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.node_changes.budgets import describe_blocked
from swarm_manager.core.node_changes.trial import without_place
from swarm_manager.core.orchestrate.slots.healing import eviction_blocked
from swarm_manager.core.orchestrate.slots.reconciler import created_ns
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run, way_to_end
from swarm_manager.core.orchestrate.specs.running_one_shots import awaited_run
from swarm_manager.core.orchestrate.volumes.volume_removal import volumes_of
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View

_MAX_NAMED = 10


class DrainState(NamedTuple):
    """What a drain has yet to do."""

    left: list[Task]  #: still on the node
    pending: list[Task]  #: without a node, because of this one
    blocked: list[Task]  #: those of them that no node can take, once none is left


def drain_state(view: View, node_id: str) -> DrainState:
    """Find the tasks that keep a drain from being done."""
    # A node that is down, or has lost its engine, never reports that a task has stopped.
    held = (task for task in view.tasks_on_node(node_id).values() if is_live(task) and not _rests(task))
    left = [task for task in held if _is_replaced_first(view, task) or not is_beyond_control(view, task)]
    waiting = (task for task in view.unassigned.values() if task.slot and is_wanted(task))
    pending = [task for task in waiting if _comes_from(view, task, node_id)]
    stuck = {} if left else without_place(view, (task for task in pending if not _follows_a_move(view, task)))
    return DrainState(left, pending, [task for task in pending if task.id in stuck])


def drain_verdict(view: View, node_id: str, sees: Callable[[Stored], bool]) -> WaitDrainedResponse:
    """Judge a drain, and name the tasks that the reader may see."""
    left, pending, blocked = drain_state(view, node_id)
    if not (tasks := left or blocked or pending):
        return WaitDrainedResponse(verdict=WaitDrainedResponse.VERDICT_DRAINED)
    node, reasons = view.name_of_node(node_id), {task.replaces: task.status.err for task in pending}
    reasons = _failures_of_successors(view, left) | reasons
    reasons |= _waits_for_budgets(view, left, sees)
    reasons |= _waits_for_runs(view, left, sees)
    named = sorted(_describe(task, node, reasons.get(task.id, task.status.err)) for task in filter(sees, tasks))
    count = f"{len(tasks)} {'task' if len(tasks) == 1 else 'tasks'} {'left' if left else 'pending'}"
    return WaitDrainedResponse(
        verdict=WaitDrainedResponse.VERDICT_BLOCKED if blocked else WaitDrainedResponse.VERDICT_WAITING,
        reason=f"{node}: {count}: {'; '.join(named[:_MAX_NAMED])}".removesuffix(": "),
    )


def waits_for_one_shots(view: View, node: Node, sees: Callable[[Stored], bool] = lambda _: True) -> Iterator[str]:
    """Yield a sentence for each one-shot that has to end before the node may go down."""
    for _, task in sorted(view.tasks_on_node(node.id).items()):
        run = awaited_run(view, task)
        if run is None or not (sees(task) and sees(run)):
            continue
        what = "runs" if run.id == task.id else f"needs {task.service_annotations.name}"
        name = run.service_annotations.name
        yield f"{name} still {what} on {view.name_of_node(node.id)}, and has to end first; {way_to_end(run)}."


def _waits_for_runs(view: View, tasks: list[Task], sees: Callable[[Stored], bool]) -> dict[str, str]:
    """Return why tasks wait for the end of a one-shot, by id."""
    reasons = {}
    for task in tasks:
        if (run := awaited_run(view, task)) is not None and sees(run):
            who = "it" if run.id == task.id else f"{run.service_annotations.name} needs it, and"
            reasons[task.id] = f"{who} runs to its end first; {way_to_end(run)}"
    return reasons


def _failures_of_successors(view: View, tasks: list[Task]) -> dict[str, str]:
    """Return why the last successors of these tasks could not take over, by the ids of the tasks."""
    service_ids = {task.service_id for task in tasks}
    fellows = (task for service_id in service_ids for task in view.tasks_of_service(service_id).values())
    latest = {task.replaces: task.status for task in sorted(fellows, key=created_ns)}
    return {key: f"its replacement failed: {status.err}" for key, status in latest.items() if is_failure(status)}


def _waits_for_budgets(view: View, tasks: list[Task], sees: Callable[[Stored], bool]) -> dict[str, str]:
    """Return why tasks wait for their turn to leave, by id, unless they wait for a successor."""
    reasons = {}
    for task in filter(is_wanted, tasks):
        if obstacle := eviction_blocked(view, task):
            fellows = filter(is_wanted, view.tasks_of_service(task.service_id).values())
            if all(_could_take_over(view, successor) for successor in fellows if successor.replaces == task.id):
                reasons[task.id] = describe_blocked(obstacle, sees)
    return reasons


def _could_take_over(view: View, successor: Task) -> bool:
    is_prepared = bool(successor.turn) and successor.status.state == TASK_STATE_READY
    return is_prepared or view.is_ready(successor)


def _is_replaced_first(view: View, task: Task) -> bool:
    service = view.services.get(task.service_id)
    return is_wanted(task) and not (service is not None and is_only_run(view, service, task))


def _rests(task: Task) -> bool:
    """A stopped container stays on its node, with its files."""
    return is_at_rest(task) and has_ended(task.status.container.run, task.run.number)


def _describe(task: Task, node: str, reason: str) -> str:
    name = task_name(task, node)
    if not is_wanted(task):
        return f"{name} is being stopped"
    return f"{name} ({reason.rstrip('.')})" if reason else name


def _comes_from(view: View, task: Task, node_id: str) -> bool:
    """Say whether the task's slot last ran on the node, or needs data that are there."""
    places = homes(view, task)
    if any(node_ids == {node_id} for _, node_ids in places):
        return True
    previous = view.tasks.get(task.replaces)
    if previous is None and task.replaces:  # one that never had a node leaves no history
        earlier = (old for old in view.tasks_of_service(task.service_id).values() if old.slot == task.slot)
        previous = max(filter(is_assigned, earlier), key=created_ns, default=None)
    return previous is not None and previous.node_id == node_id


def _follows_a_move(view: View, task: Task) -> bool:
    volumes = (view.named(VOLUME, name) for name in volumes_of(view, task))
    return any(volume is not None and is_moving(volume) for volume in volumes)
