"""Words what the tasks of a service are waiting for."""

from collections.abc import Sequence

from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import message_of, problem_of, state_name
from swarm_api.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
)

from swarm_manager.core.data.first_starts import has_long_first_start
from swarm_manager.core.orchestrate.dependencies.blocker import sentence_of
from swarm_manager.core.orchestrate.dependencies.conditions import unfinished_runs
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.readiness.proofs import missing_proof
from swarm_manager.core.orchestrate.readiness.task_notes import with_note
from swarm_manager.core.orchestrate.slots.budget import way_past
from swarm_manager.core.orchestrate.slots.outages import rejected_stand_ins
from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import (
    is_end_awaited,
    slot_key,
)
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.census import Aim, Census
from swarm_manager.core.state.objects import awaits_proof, is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import UNDER_WAY

_IN_DOUBT = "the new version answers requests with 5xx; the update waits to see whether that lasts"


def waiting_for(census: Census, rebalance_reason: str) -> str:
    """Return the most telling of the things that are awaited; empty if there is none."""
    view, service = census.view, census.service
    if earlier_run := next(unfinished_runs(view, service), None):
        return service.planning_error or sentence_of(earlier_run)
    if census.aim is Aim.END:
        return service.planning_error if census.counts.stopping else ""
    if census.aim is Aim.COMPLETE:
        return service.planning_error or _first_idle(view, census.current) or _paused(view, census.current)
    is_updating = service.update_status.state in UNDER_WAY
    has_begun_move = len(census.wanted) > census.counts.wanted  # the service cannot converge without it
    text = (
        service.planning_error
        or _first_idle(view, census.awaited)
        or (sentence_of(update_blocker(view, service)) if is_updating else "")
        or _first_idle(view, census.idle)
        or _paused(view, census.idle)
        or _on_probation(view, service, census.settling)
        or (_IN_DOUBT if census.now_ns < ns(service.update_status.in_doubt_until) else "")
        or (rebalance_reason if has_begun_move else "")
    )
    if is_updating and service.update_status.blocked_by:
        of_budget = f"{service.update_status.blocked_by}; {way_past(service).cli}"
        return ". ".join(filter(None, (text.rstrip("."), of_budget)))
    return text


def _first_idle(view: View, wanted: Sequence[Task]) -> str:
    if not wanted:
        return ""
    stood_in_for = {task.replaces for task in wanted if task.stands_in and is_assigned(task)}
    wanted = [task for task in wanted if task.id not in stood_in_for]
    waiting = (t for t in wanted if not view.is_known_to_run(t) and t.status.state != TASK_STATE_COMPLETE)
    unready = [task for task in wanted if task.status.unready and not view.node_is_gone(task.node_id)]
    task = min(unready or waiting, key=lambda t: (t.slot, t.node_id, t.id), default=None)
    unproven = min((t for t in wanted if view.is_known_to_run(t) and awaits_proof(t)), key=slot_key, default=None)
    if unproven is not None and not unready:
        return f"{task_label(view, unproven)} {missing_proof(unproven)}"
    if task is None:
        return ""
    if has_long_first_start(task):
        name = task.service_annotations.name
        return (
            f"{task_label(view, task)} is {task.status.err.rstrip('.')}. It may be importing, upgrading or recovering "
            f"its data, so it runs on without traffic until its check passes. If 'swarm-cli service logs {name}' shows "
            "no such work, deploy a correction"
        )
    if unready:
        return f"{task_label(view, task)} is {task.status.err}"
    if task.status.state == TASK_STATE_RUNNING and (node := view.nodes.get(task.node_id)) is not None:
        if rejected := rejected_stand_ins(view, task):
            refusing = view.name_of_node(rejected[0].node_id)
            return f"the replacement of {task_label(view, task)} was rejected on {refusing}: {rejected[0].status.err}"
        why = "down" if node.status.state == NODE_STATE_DOWN else "not back since the cluster was restored"
        return f"{task_label(view, task)} waits for its node {node_name(node)}, which is {why}{_way_past(view, task)}"
    if not task.status.err and (problem := _failure_before(view, task)):
        return f"{task_label(view, task)} is restarting: {problem}"
    why = task.status.err or _from_previous(view, task) or message_of(with_note(view, task).status)
    state = state_name(task.status.state)
    says_it = why.startswith(state)  # such as "assigned to a node"
    return f"{task_label(view, task)} is {why if says_it else f'{state}: {why}' if why else state}"


def _way_past(view: View, lost: Task) -> str:
    service = view.services[lost.service_id]
    if not is_only_run(view, service, lost):
        return ""
    return f"; it may still be at work there, but 'swarm-cli service restart {name_of(service)}' runs it again"


def _paused(view: View, wanted: Sequence[Task]) -> str:
    """Name the first paused task."""
    task = min((t for t in wanted if t.status.container.paused), key=lambda t: (t.slot, t.node_id), default=None)
    return "" if task is None else f"{task_label(view, task)} is paused"


def _on_probation(view: View, service: Service, settling: Sequence[Task]) -> str:
    if not settling:
        return ""
    is_outdated = outdated_test(view, service)
    task = min((task for task in settling if probation_ns(view, task, is_outdated)), key=slot_key, default=None)
    return "" if task is None else f"{task_label(view, task)} has just been restarted: {_failure_before(view, task)}"


def task_label(view: View, task: Task) -> str:
    """Return `task 3`, or of a global service `the task on n2`."""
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
    if is_waited_for and is_end_awaited(view, previous) and view.node_is_gone(previous.node_id):
        return "the previous task may still run on a node that is cut off"
    return f"the previous task is still stopping on {node_name(node)}" if is_waited_for and node is not None else ""
