"""How far a service is, and the one verdict on it that every client shows.

A service has converged when each of its slots has a task of the present spec that has finished for good or has run for
a while, no other task is wanted, and no update is under way.  A job has converged when all its tasks are complete.
While a canary waits for its promotion, the tasks of the stable version count as up to date.

The verdict does not rely on the planner having seen the latest change: it is true from the commit of that change on.
"""

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Service, Task, TaskStatus, UpdateStatus
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.states import is_at_rest, is_failure, is_wanted, message_of, problem_of, state_name
from swarm_api.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
)

from swarm_manager.core.data.first_starts import has_long_first_start
from swarm_manager.core.data.inherited_mounts import anonymous_targets
from swarm_manager.core.data.project_folders import folder_warnings
from swarm_manager.core.data.unapplied_files import files_not_applied, not_applied
from swarm_manager.core.orchestrate.dependencies.blocker import sentence_of
from swarm_manager.core.orchestrate.dependencies.missing_images import services_awaiting_image
from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service, update_blocker
from swarm_manager.core.orchestrate.readiness.proofs import is_overdue, missing_proof
from swarm_manager.core.orchestrate.readiness.renames import renamed_from
from swarm_manager.core.orchestrate.readiness.task_notes import with_note
from swarm_manager.core.orchestrate.slots.budget import way_past
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.outages import is_left_out
from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.rebalance import rebalance_waits_for
from swarm_manager.core.orchestrate.slots.reconciler import (
    Slot,
    Test,
    created_ns,
    is_end_awaited,
    restart_policy,
    slot_key,
)
from swarm_manager.core.orchestrate.slots.restart import restart_decision
from swarm_manager.core.orchestrate.slots.scale import replicas_of
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.stop_order import is_ending, may_be_held, time_to_stop_ns
from swarm_manager.core.orchestrate.specs.task_template import or_superseded, outdated_test
from swarm_manager.core.orchestrate.volumes.data_search import newcomers
from swarm_manager.core.orchestrate.volumes.found_data import has_started
from swarm_manager.core.orchestrate.volumes.lost_data import lost_data
from swarm_manager.core.orchestrate.workloads.jobs import job_progress
from swarm_manager.core.routes.kept_targets import wrong_target
from swarm_manager.core.schedule.pipeline import waits_for_node
from swarm_manager.core.state.objects import awaits_proof, is_assigned, is_live, is_proven, proven_since_ns, was_proven
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns, seconds_ns
from swarm_manager.core.state.update_states import PAUSED, UNDER_WAY

#: How long a task must have run to count: a container that exits at once is not running.
STABLE_NS = SECOND_NS // 2
_FALLBACK_NS = 60 * SECOND_NS
#: A renamed service may crash for a while, until a database that came with it is ready.
_RENAME_PATIENCE_NS = seconds_ns(60)
_RENAME_ATTEMPTS = 3


_Verdict = tuple["ServiceProgress.Verdict.ValueType", str]


def progress(view: View, service_id: str, now_ns: int = 0, stable_ns: int = STABLE_NS) -> ServiceProgress:
    """Count the service's tasks and judge it at `now_ns` of the cluster clock, by default as of the last commit."""
    service = view.services.get(service_id)
    if service is None:
        return _of_ending(view, Service(id=service_id, pending_delete=True))
    if is_ending(service):
        return _of_ending(view, service)
    if is_at_rest(service):
        return ServiceProgress(verdict=ServiceProgress.VERDICT_STOPPED)
    rules, tasks = NodeRules(service), view.tasks_of_service(service_id).values()
    wanted = [task for task in tasks if is_wanted(task) and not is_left_out(view, rules, task)]
    if is_job(service.spec):
        found = _noting_blocker(view, service, _of_job(view, service, wanted, max(now_ns, view.clock_ns)))
        _judge_rename(view, service, found, max(now_ns, view.clock_ns))
        return found
    found = _noting_blocker(view, service, _of_lasting(view, service, wanted, max(now_ns, view.clock_ns), stable_ns))
    _judge_rename(view, service, found, max(now_ns, view.clock_ns))
    if found.verdict == found.VERDICT_CONVERGED and (reason := wrong_target(view, service)):
        found.verdict, found.reason = found.VERDICT_FAILED, reason
    if found.verdict == found.VERDICT_CONVERGED:
        found.anonymous_targets.extend(anonymous_targets(wanted))
        found.unsent_files.extend(files_not_applied(view, service))
        found.folder_warnings.extend(folder_warnings(view, wanted))
        if found.unsent_files:
            found.folder_warnings.append(not_applied(found.unsent_files))
    return found


def _noting_blocker(view: View, service: Service, found: ServiceProgress) -> ServiceProgress:
    if found.verdict == found.VERDICT_WAITING and (blocker := blocking_service(view, service)) is not None:
        found.blocked_by = name_of(blocker)
    return found


def _judge_rename(view: View, service: Service, found: ServiceProgress, now_ns: int) -> None:
    """End the wait for a renamed service whose tasks keep failing. It has no update that could pause."""
    if found.verdict != found.VERDICT_WAITING or found.running or service.history:
        return
    tasks = view.tasks_of_service(service.id).values()
    is_trying = any(is_live(task) and has_started(task) for task in tasks)
    if now_ns < ns(service.meta.created_at) + _RENAME_PATIENCE_NS or is_trying:
        return
    if sum(is_failure(task.status) for task in tasks) < _RENAME_ATTEMPTS:
        return
    holds_up_rename = services_awaiting_image(view, service.id) and retiring_after(view, service.id)
    if holds_up_rename or renamed_from(view, service):
        found.verdict = found.VERDICT_FAILED


def _of_ending(view: View, service: Service) -> ServiceProgress:
    found = _left_to_stop(view, service)
    found.running = sum(_runs(view, task) for task in view.tasks_of_service(service.id).values())
    if not found.stopping:
        found.verdict = found.VERDICT_REMOVED if service.pending_delete else found.VERDICT_STOPPED
        return found
    is_held = found.running and may_be_held(view, service)
    why = "the services that depend on it stop first" if is_held else "its tasks are stopping"
    found.verdict, found.reason, found.waiting_for = found.VERDICT_WAITING, why, service.planning_error
    return found


def _left_to_stop(view: View, service: Service) -> ServiceProgress:
    live = list(filter(is_live, view.tasks_of_service(service.id).values()))
    down = {task.node_id for task in live if is_assigned(task) and view.node_is_gone(task.node_id)}
    times_ns = [time_to_stop_ns(service, task) for task in live if task.node_id not in down]
    found = ServiceProgress(stopping=len(times_ns), down_nodes=sorted(map(view.name_of_node, down)))
    if times_ns:
        found.time_to_stop.FromNanoseconds(max(times_ns))
    return found


def _of_job(view: View, service: Service, wanted: list[Task], now_ns: int) -> ServiceProgress:
    job = job_progress(view, service)
    current = [task for task in wanted if task.job_iteration.index == service.job_iteration.index]
    found = _left_to_stop(view, service) if is_stopped(service.spec) else ServiceProgress()
    found.wanted, found.completed, found.failed = job.wanted, job.completed, job.failed
    found.paused = sum(view.is_known_to_run(task) and task.status.container.paused for task in current)
    found.running = found.up_to_date = max(job.running - found.paused, 0)
    found.waiting_for = service.planning_error or _waiting_for(view, current) or _paused(view, current)
    if is_stopped(service.spec):
        found.verdict = found.VERDICT_STOPPED
    elif service.spec.HasField("schedule") or job.completed >= job.wanted:
        found.verdict = found.VERDICT_CONVERGED
    else:
        found.verdict = found.VERDICT_FAILED if _has_failed(found) else found.VERDICT_WAITING
        found.reason = found.waiting_for
        _note_lost_data(view, current, found, now_ns)
    return found


def _of_lasting(view: View, service: Service, wanted: list[Task], now_ns: int, stable_ns: int) -> ServiceProgress:
    is_outdated = outdated_test(view, service)
    current = wanted if has_unpromoted_canary(service) else [task for task in wanted if not is_outdated(task)]
    idle = [task for task in wanted if not _runs(view, task)]  # usually few, and most questions are about them
    idle_ids = {task.id for task in idle}
    running = [task for task in current if task.id not in idle_ids]
    current_idle = [task for task in current if task.id in idle_ids]
    settling = [
        task
        for task in running
        if now_ns - proven_since_ns(task) < max(stable_ns, probation_ns(view, task, is_outdated))
    ]
    ends = _final_states(view, service, current_idle, is_outdated)
    found = ServiceProgress(
        wanted=_slots_wanted(view, service, wanted),
        running=len(wanted) - len(idle),
        up_to_date=len(running),
        settling=len(settling),
        paused=sum(view.is_known_to_run(task) and task.status.container.paused for task in current_idle),
        completed=sum(task.status.state == TASK_STATE_COMPLETE for task in idle),
        finished=ends.count(TASK_STATE_COMPLETE),
        failed=len(ends) - ends.count(TASK_STATE_COMPLETE) + sum(map(is_overdue, current_idle)),
        misplaced=_misplaced(view, service, wanted),
        waiting_for=service.planning_error
        or _waiting_for(view, current_idle)
        or _before_update(view, service)
        or _waiting_for(view, idle)
        or _paused(view, idle)
        or _on_probation(view, settling, is_outdated),
    )
    if why := rebalance_waits_for(view, service):
        found.rebalance_waits_for = why
        if len(wanted) > found.wanted:  # a move has begun, so the service cannot converge without it
            found.waiting_for = found.waiting_for or why
    found.verdict, found.reason = _verdict(service, found, len(wanted))
    spares_old_tasks = found.up_to_date < found.running < found.wanted and any(map(waits_for_node, current_idle))
    if service.update_status.state in UNDER_WAY and spares_old_tasks and len(current) < found.wanted:
        kind = "update" if service.update_status.state == UpdateStatus.STATE_UPDATING else "rollback"
        found.reason = f"{found.reason.rstrip('.')}. The {kind} waits for it, unless you raise --{kind}-parallelism."
    if service.update_status.state in UNDER_WAY and service.update_status.blocked_by:
        held_up = f"{service.update_status.blocked_by}; {way_past(service).cli}"
        found.reason = found.waiting_for = ". ".join(filter(None, (found.waiting_for.rstrip("."), held_up)))
    if service.update_status.state in UNDER_WAY and (reason := sentence_of(next(taken_back(view, service), None))):
        found.verdict = found.VERDICT_UPDATE_PAUSED
        found.reason = reason
    _note_lost_data(view, current_idle, found, now_ns)
    found.wait_is_limited = any(_has_time_to_listen(view, task, is_outdated) for task in current_idle)
    _note_fallback(view, idle, found, now_ns)
    return found


def _has_time_to_listen(view: View, task: Task, is_outdated: Test) -> bool:
    """Say whether the time for a proof runs. Only a slot's first try counts, as restarts could go on forever."""
    previous = view.tasks.get(task.replaces)
    is_first_try = previous is None or is_outdated(previous)
    return is_first_try and view.is_known_to_run(task) and awaits_proof(task) and not is_overdue(task)


def _note_fallback(view: View, idle: list[Task], found: ServiceProgress, now_ns: int) -> None:
    """Hold the verdict on a failed update back for a while, so that the earlier release serves when a wait ends."""
    returning = (task for task in idle if task.falls_back and is_live(task) and not was_proven(task))
    task = min((task for task in returning if now_ns < _due_back_ns(task)), key=slot_key, default=None)
    if task is not None and found.verdict == found.VERDICT_UPDATE_PAUSED:
        found.verdict = found.VERDICT_WAITING
        found.reason = found.waiting_for = f"{_place(view, task)} starts the earlier version again; {found.reason}"
        found.wait_is_limited = True


def _due_back_ns(task: Task) -> int:
    return created_ns(task) + _FALLBACK_NS + 2 * task.proof.before.opened_after_s * SECOND_NS


def _note_lost_data(view: View, current: list[Task], found: ServiceProgress, now_ns: int) -> None:
    """Waiting does not bring lost data back, so anyone who waits for the service learns of them at once."""
    waiting = (task for task in current if task.status.waiting_for == TaskStatus.WAITING_FOR_DATA)
    reasons = sorted(filter(None, (lost_data(view, task) for task in waiting)))
    if reasons and found.verdict == found.VERDICT_WAITING:
        found.reason, found.without_data = reasons[0], len(reasons)
        if not newcomers(view, now_ns):
            found.verdict = found.VERDICT_FAILED


def _verdict(service: Service, found: ServiceProgress, tasks: int) -> _Verdict:
    """Judge a service that is neither a job nor ending, of which `tasks` tasks should run now."""
    update = service.update_status
    is_failed_restart = service.HasField("restart_asked_at") and _has_failed(found)  # there is nothing to roll back
    if update.state in PAUSED and not is_failed_restart:
        return found.VERDICT_UPDATE_PAUSED, update.message
    if update.state in UNDER_WAY:  # the update decides what follows from a failure
        return found.VERDICT_WAITING, found.waiting_for or update.message
    if _has_failed(found):
        return found.VERDICT_FAILED, found.waiting_for
    is_complete = found.up_to_date + found.paused + found.finished == found.wanted == tasks
    if not is_complete or found.misplaced:
        return found.VERDICT_WAITING, found.waiting_for or "its tasks are changing"
    if found.settling:
        return found.VERDICT_WAITING, found.waiting_for or "its tasks have not run for long enough"
    return (found.VERDICT_PAUSED, found.waiting_for) if found.paused else (found.VERDICT_CONVERGED, "")


def _has_failed(found: ServiceProgress) -> bool:
    """Whether tasks have failed for good, and no more are going to start."""
    return found.failed > 0 and found.running + found.paused + found.completed + found.failed >= found.wanted


def _runs(view: View, task: Task) -> bool:
    return view.is_known_to_run(task) and is_proven(task) and not task.status.container.paused


def _slots_wanted(view: View, service: Service, wanted: list[Task]) -> int:
    if not service.spec.HasField("global"):
        return replicas_of(service)
    rules = NodeRules(service)
    eligible = {node_id for node_id, facts in view.facts.items() if not facts.refusal and rules.admit(facts.node)}
    return len(eligible | {task.node_id for task in wanted})


def _final_states(view: View, service: Service, current: list[Task], is_outdated: Test) -> list[int]:
    """Return the states of the tasks that ended and that the restart policy does not replace."""
    ended = [task for task in current if not is_live(task)]
    if not ended:
        return []
    slots = {key: Slot(key) for key in map(slot_key, ended)}
    for task in view.tasks_of_service(service.id).values():
        if (slot := slots.get(slot_key(task))) is not None:
            slot.tasks[task.id] = task
    policy, is_earlier = restart_policy(service), or_superseded(service, is_outdated)
    final = (task for task in ended if not restart_decision(slots[slot_key(task)], task, policy, is_earlier).replace)
    return [task.status.state for task in final]


def _on_probation(view: View, settling: list[Task], is_outdated: Test) -> str:
    task = min((task for task in settling if probation_ns(view, task, is_outdated)), key=slot_key, default=None)
    return "" if task is None else f"{_place(view, task)} has just been restarted: {_failure_before(view, task)}"


def _misplaced(view: View, service: Service, wanted: list[Task]) -> int:
    placement = service.spec.task.placement
    if not (placement.constraints or placement.platforms or service.image_platforms):
        return 0
    rules = NodeRules(service)
    nodes = (view.nodes[task.node_id] for task in wanted if view.is_known_to_run(task))
    return sum(not rules.keep(node) for node in nodes)


def _before_update(view: View, service: Service) -> str:
    """What an update in progress waits for before it replaces tasks."""
    return sentence_of(update_blocker(view, service)) if service.update_status.state in UNDER_WAY else ""


def _paused(view: View, wanted: list[Task]) -> str:
    """Name the first paused task."""
    task = min((t for t in wanted if t.status.container.paused), key=lambda t: (t.slot, t.node_id), default=None)
    return "" if task is None else f"{_place(view, task)} is paused"


def _waiting_for(view: View, wanted: list[Task]) -> str:
    stood_in_for = {task.replaces for task in wanted if task.stands_in and is_assigned(task)}
    wanted = [task for task in wanted if task.id not in stood_in_for]
    waiting = (t for t in wanted if not view.is_known_to_run(t) and t.status.state != TASK_STATE_COMPLETE)
    unready = [task for task in wanted if task.status.unready and not view.node_is_gone(task.node_id)]
    task = min(unready or waiting, key=lambda t: (t.slot, t.node_id, t.id), default=None)
    unproven = min((t for t in wanted if view.is_known_to_run(t) and awaits_proof(t)), key=slot_key, default=None)
    if unproven is not None and not unready:
        return f"{_place(view, unproven)} {missing_proof(unproven)}"
    if task is None:
        return ""
    if has_long_first_start(task):
        name = task.service_annotations.name
        return (
            f"{_place(view, task)} is {task.status.err.rstrip('.')}. It may be importing, upgrading or recovering its "
            f"data, so it runs on without traffic until its check passes. If 'swarm-cli service logs {name}' shows no "
            "such work, deploy a correction"
        )
    if unready:
        return f"{_place(view, task)} is {task.status.err}"
    if task.status.state == TASK_STATE_RUNNING and (node := view.nodes.get(task.node_id)) is not None:
        why = "down" if node.status.state == NODE_STATE_DOWN else "not back since the cluster was restored"
        return f"{_place(view, task)} waits for its node {node_name(node)}, which is {why}"
    if not task.status.err and (problem := _failure_before(view, task)):
        return f"{_place(view, task)} is restarting: {problem}"
    why = task.status.err or _from_previous(view, task) or message_of(with_note(view, task).status)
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
    if is_waited_for and is_end_awaited(view, previous) and view.node_is_gone(previous.node_id):
        return "the previous task may still run on a node that is cut off"
    return f"the previous task is still stopping on {node_name(node)}" if is_waited_for and node is not None else ""
