"""What to do next for one task, from the facts alone.

Theory of operation
    `plan` is level-triggered: it may be called at any time, after any event, and never repeats a request that is
    still being carried out.  At most one step of a task is with the engine (`record.current_step`).  A wanted task is
    brought up:

        no container -> PREPARE -> created -> START -> running -> post_start hooks -> healthy

    and a task that is not wanted, or that ended, is shut down: stop signal, grace period, SIGKILL, removal.  The
    stopped container of an ended task stays until the manager drops the task (no longer assigned, or desired REMOVE):
    its output is what people want to read after a crash, and the manager's history limit bounds how many there are.

    A container in a network is started when the nodes there know its addresses: until then their containers could not
    answer it.  That wait is short, and runs while the container is created.

    No container is stopped before the node's networking has applied the assignments that no longer want it
    (`record.network_generation`), so that a task is out of DNS and load balancing before it gets its stop signal.  A
    task that other nodes can reach also waits until they have done the same, and for DRAIN_S.  If it is
    replaced and no other task serves, that is an outage, so it waits only while clients are connected
    (docs/internals/design.md#starts-and-stops).

    While the machine shuts down, nothing starts.  Running tasks are first reported as ending, which withdraws their
    traffic, and then stopped.  They count as interrupted, as after a power loss.

    A failed health check ends a task, unless it is a readiness check, or the task has data and has never passed.
    The leader may also keep that decision to itself (`Task.on_unhealthy`); without one, such a task runs on.

    Hooks are not steps: one that hangs must not keep its container from being stopped.

    One task, one container: a container that was never started may be replaced; one that was started may not, even
    when it is gone.  A task starts it once, unless it is a standalone container (standalone.py).  Its successor may
    take it over (handover.py).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from math import inf

from swarm_api.naming import CONFIG_KEY, SECRET_KEY
from swarm_api.objects_pb2 import Task
from swarm_api.spec._first_start import works_on_data
from swarm_api.spec.archives import archives_of
from swarm_api.spec.networks import uses_host_network
from swarm_api.spec.values import without_quoted_values
from swarm_api.states import was_given_files
from swarm_api.types_pb2 import TaskState

from swarm_worker.core import handover, standalone
from swarm_worker.core.disconnect import is_cut_off, record_disconnect
from swarm_worker.core.early_checks import early_pause_s, lacks_its_ports
from swarm_worker.core.effects import (
    AwaitNodes,
    CheckEarly,
    Inspect,
    Prepare,
    PutFiles,
    Reconfigure,
    Remove,
    RunHooks,
    Signal,
    Start,
)
from swarm_worker.core.events import Container, Health, MachineShutsDown, Phase, Step
from swarm_worker.core.expected_data import check_data, wait_for_manager
from swarm_worker.core.one_writer import wait_for_predecessor
from swarm_worker.core.record import Addresses, Comparison, PortWait, PostStart, Stop, TaskRecord
from swarm_worker.core.rehearsal import Rehearsal, wait_in_rehearsal
from swarm_worker.core.telling_line import telling_line

KILL_RETRY_S = 10.0
DRAIN_S = 1.0  # for requests that are under way, and for clients that have just looked the task up


@dataclass(slots=True)
class NodeContext:
    """What all tasks share."""

    engine_up: bool = False
    shutdown: MachineShutsDown | None = None  # the latest
    confirmed: bool = False  # a leader has sent the complete set of assignments
    silence_s: float = inf  # see disconnect.py
    network_generation: int = -1  # of the assignments that the networking has applied
    networking_is_late: bool = False  # it has not applied them yet, but stops wait no more
    ready_networks: frozenset[str] = frozenset()
    network_problems: Mapping[str, str] = field(default_factory=dict)  # network id -> why it is not ready
    files: frozenset[str] = frozenset()
    rehearsal: Rehearsal | None = None
    named_containers: frozenset[str] = frozenset()  # see handover.py
    records: Mapping[str, TaskRecord] = field(default_factory=dict)  # of all tasks, by id


def plan(record: TaskRecord, context: NodeContext) -> None:
    """Append to `record.pending_effects` what is to be done now, if anything."""
    if record.assigned:
        record.advance(TaskState.TASK_STATE_ACCEPTED, "accepted")
    if record.current_step:
        if record.current_step is Step.PREPARE and not record.wanted:
            record.advance(TaskState.TASK_STATE_SHUTDOWN, "stopped before it ran")
        return
    needs_inspection = record.follows_runs and record.is_stale
    if context.shutdown and record.container and record.running and not needs_inspection:
        _end_with_machine(record, record.container, may_stop=context.shutdown.is_drained and context.engine_up)
    elif record.wanted and not record.ended and not record.disconnected:
        _bring_up(record, context)
    if not record.current_step and (record.ended or record.disconnected or not record.wanted):
        _shut_down(record, context)


def _end_with_machine(record: TaskRecord, container: Container, *, may_stop: bool) -> None:
    if not record.ends_with_machine:
        record.ends_with_machine = True
        record.report()
    if may_stop and record.stop in (Stop.NOT_REQUESTED, Stop.DRAINING) and not record.awaits_listing:
        send_stop_signal(record, container)


def _bring_up(record: TaskRecord, context: NodeContext) -> None:
    is_new = record.state < TaskState.TASK_STATE_STARTING
    if record.task.networks and is_new and record.addresses is Addresses.NOT_AWAITED:
        record.addresses = Addresses.AWAITED
        record.pending_effects.append(AwaitNodes(record.task.id))
    if record.container is not None and record.follows_runs and not record.half_made:
        _follow_runs(record, record.container, context)
    elif record.container is not None and record.container.phase is Phase.EXITED:
        record_exit(record, record.container)
    elif not context.engine_up:
        if record.container is None and not record.started:
            record.network_problem = ""
            record.advance(TaskState.TASK_STATE_PREPARING, "waiting for the Docker engine")
    elif record.container is None or (record.half_made and record.container.first_task_id):
        _prepare(record, context)
    elif record.container.phase is Phase.CREATED:
        _start(record, record.container, context)
    else:
        _record_health(record, record.container)
        _inspect_for_roll_call(record, record.container)
        _follow_folder_orders(record, context)


def _follow_folder_orders(record: TaskRecord, context: NodeContext) -> None:
    """Give a running task its files back when the release that replaced them has failed."""
    if context.confirmed and record.task.HasField("folders") and record.task.folders != record.followed_orders:
        record.followed_orders = record.task.folders
        record.pending_effects.append(PutFiles(record.task))


def _prepare(record: TaskRecord, context: NodeContext) -> None:
    may_have_run = record.started or record.state >= TaskState.TASK_STATE_STARTING or was_given_files(record.run)
    if may_have_run and record.container is None:
        record.advance(TaskState.TASK_STATE_FAILED, "gone", "its container is gone: another program removed it")
    elif context.confirmed and not (record.awaits_listing or context.shutdown):
        missing = _missing_requirement(record, context) or wait_for_manager(record)
        if not missing and _waits_for_holder(record, context):
            return
        record.advance(TaskState.TASK_STATE_PREPARING, missing or "preparing")
        if not missing and check_data(record):
            record.current_step, record.step_version = Step.PREPARE, record.task.spec_version.index
            record.taking = record.task.takes_over
            record.pending_effects.append(Prepare(record.task))


def _waits_for_holder(record: TaskRecord, context: NodeContext) -> bool:
    """Say whether another task still uses the container that this one takes over, and report that."""
    if not record.awaits_container:
        return False
    container_id, others = record.task.takes_over, context.records.values()
    holder = handover.holder_of(container_id, others)
    if holder is not None:
        record.first_task_id = holder.files_id
    is_free = holder is None or handover.can_hand_over(holder)  # only the engine can say that it is gone
    if is_free and not handover.is_being_taken(container_id, others):
        return False
    # The manager may stop the holder only when its successor is ready.
    runs_on = holder is not None and holder.wanted and not holder.ended
    state = TaskState.TASK_STATE_READY if runs_on else TaskState.TASK_STATE_PREPARING
    record.advance(state, "waiting for its container to stop")
    return True


def _missing_requirement(record: TaskRecord, context: NodeContext) -> str:
    """What the container waits for, for people; empty when everything is there."""
    if waiting := _missing_network(record, context):
        return waiting
    spec = record.task.spec.container
    keys = {SECRET_KEY + s.secret_id: s.secret_name for s in spec.secrets}
    keys |= {CONFIG_KEY + c.config_id: c.config_name for c in spec.configs}
    missing = sorted(name for key, name in keys.items() if key not in context.files)
    return f"waiting for {', '.join(missing)}" if missing else ""


def _missing_network(record: TaskRecord, context: NodeContext) -> str:
    """Say that the container waits for a network, if it does, and note in the record what is wrong with that."""
    record.network_problem = ""
    if context.rehearsal and (waiting := wait_in_rehearsal(record.task, context.rehearsal, context.ready_networks)):
        return waiting
    for attachment in record.task.networks:
        if attachment.network_id not in context.ready_networks:
            problems = context.network_problems  # "": of the whole node
            problem = problems.get(attachment.network_id) or problems.get("", "")
            record.network_problem = problem
            return f"waiting for its network: {problem}" if problem else "waiting for its network"
    return ""


def _busy_data(record: TaskRecord, context: NodeContext) -> str:
    if not record.awaits_its_data:
        return ""
    if not context.confirmed:  # until then, containers of unknown tasks have no record
        return "waiting for a manager"
    return wait_for_predecessor(record, context.records.values())


def _start(record: TaskRecord, container: Container, context: NodeContext) -> None:
    if record.half_made:
        _remove(record, container)
        return
    waiting = _missing_network(record, context) or _busy_data(record, context) or wait_for_manager(record)
    record.advance(TaskState.TASK_STATE_READY, waiting or "prepared")
    if waiting or (record.task.spec.one_off and not record.has_user):
        return
    if _may_start(record, context):
        record.advance(TaskState.TASK_STATE_STARTING, "starting")
        record.current_step, record.started = Step.START, True
        record.followed_orders = record.task.folders
        with_files = record.task if archives_of(record.task.spec.container) else None
        compared = record.task if record.task.compared_for else None
        record.comparison = Comparison.DUE if compared else Comparison.NONE
        record.pending_effects.append(Start(record.task.id, container.id, with_files=with_files, compared=compared))


def _may_start(record: TaskRecord, context: NodeContext) -> bool:
    if record.addresses is Addresses.AWAITED or record.awaits_listing or context.shutdown:
        return False
    if not context.confirmed:
        return False  # the assignment on disk may be from before a reboot
    if is_cut_off(record, context.silence_s):
        return False
    if record.task.networks and (context.networking_is_late or context.network_generation < record.network_generation):
        return False  # the firewall does not know its addresses yet, and would drop its first packets
    return record.task.desired_state == TaskState.TASK_STATE_RUNNING and check_data(record)


def _follow_runs(record: TaskRecord, container: Container, context: NodeContext) -> None:
    task, waiting = record.task, ""
    if not context.engine_up or record.awaits_listing:
        return
    if record.is_stale:
        record.current_step, record.is_stale = Step.INSPECT, False
        record.pending_effects.append(Inspect(task.id, container.id))
        return
    if not context.confirmed:
        return  # the run that is wanted on disk may be an earlier one than the container's
    standalone.observe(record, container)
    record.network_problem = ""  # it counts only while a step below waits for the network
    if standalone.must_stop(record):
        send_stop_signal(record, container)
    elif record.run.spec_version != task.spec_version.index:
        if not (waiting := _missing_network(record, context)):
            record.current_step, record.step_version = Step.RECONFIGURE, task.spec_version.index
            record.pending_effects.append(Reconfigure(task, container.id, record.has_user))
    elif standalone.is_due(record):
        waiting = _missing_requirement(record, context) or _busy_data(record, context) or wait_for_manager(record)
        if not waiting and _may_start(record, context):
            record.current_step, record.started, record.process_ended = Step.START, True, False
            record.pending_effects.append(Start(task.id, container.id, task))
    if record.running:
        record.roll_call_ns = task.roll_call_ns
    standalone.report_news(record, waiting)


def _record_health(record: TaskRecord, container: Container) -> None:
    record.started = True
    if container.is_out_of_retries and record.state >= TaskState.TASK_STATE_RUNNING:
        # It has passed, and a restart of the engine has made it "starting" again. The engine counts the retries.
        container = record.container = replace(container, health=Health.STARTING, is_out_of_retries=False)
    is_readiness = record.task.spec.container.healthcheck.readiness
    output = " ".join(container.health_output.split()) or "its health check failed"
    is_ordered = record.task.on_unhealthy == Task.ON_UNHEALTHY_END_NOW
    if container.health is Health.UNHEALTHY and (is_ordered or not (is_readiness or _is_first_start_on_data(record))):
        _record_unhealthy(record, output)
    elif _awaits_post_start(record):
        _run_post_start(record, container)
    elif container.health is Health.STARTING:
        record.advance(TaskState.TASK_STATE_STARTING, "waiting for its health check")
        _check_early(record, container)
    elif container.health is Health.UNHEALTHY:
        _record_unready(record, output)
    elif container.health is Health.NONE and is_readiness:
        _record_unready(record, "neither the service nor its image has a health check")
    elif _has_passed_too_early(record):
        _await_port(record)
    else:
        record.advance(TaskState.TASK_STATE_RUNNING, _running_message(record))


def _running_message(record: TaskRecord) -> str:
    return f"running in a new container, because the earlier one {record.why_new}" if record.why_new else "running"


def _check_early(record: TaskRecord, container: Container) -> None:
    """Stand in for the early checks that a container lacks for good, because its first task was to have none."""
    check = container.late_check
    if check is None or record.is_checked_early or record.state >= TaskState.TASK_STATE_RUNNING:
        return
    pause_s = early_pause_s(record.task, check.image_volumes)
    duration_s = check.usual_first_ms / 1000
    if pause_s is not None and pause_s < duration_s:
        record.is_checked_early = True
        record.pending_effects.append(CheckEarly(record.task.id, container.id, check.command, pause_s, duration_s))


def _has_passed_too_early(record: TaskRecord) -> bool:
    is_early = record.usual_first_check_ms > 0 and record.port_wait is not PortWait.OVER
    return is_early and record.state < TaskState.TASK_STATE_RUNNING and lacks_its_ports(record.task, record.sockets)


def _await_port(record: TaskRecord) -> None:
    record.advance(TaskState.TASK_STATE_STARTING, "waiting for its health check")
    if record.port_wait is PortWait.NONE:
        record.port_wait = PortWait.WAITING
        record.start_timer(record.usual_first_check_ms / 1000)


def _is_first_start_on_data(record: TaskRecord) -> bool:
    return record.state < TaskState.TASK_STATE_RUNNING and works_on_data(record.task, record.status().container)


def _record_unhealthy(record: TaskRecord, reason: str) -> None:
    """End the task, or report the first failure in a row."""
    if record.task.on_unhealthy != Task.ON_UNHEALTHY_REPORT:
        record.advance(TaskState.TASK_STATE_FAILED, "unhealthy", f"unhealthy: {reason}", unhealthy=True)
    elif not record.unhealthy:
        state = max(record.state, TaskState.TASK_STATE_STARTING)
        record.advance(state, "unhealthy", f"unhealthy: {reason}", unhealthy=True)


def _record_unready(record: TaskRecord, reason: str) -> None:
    """Report only the first failure in a row: each report is a commit, and a check may print the time."""
    if not record.unready:
        state = max(record.state, TaskState.TASK_STATE_STARTING)
        record.advance(state, "not ready", f"not ready: {reason}", unready=True)


def _inspect_for_roll_call(record: TaskRecord, container: Container) -> None:
    """Ask the engine whether the container still runs. One that hangs sends no events, so the record proves nothing."""
    is_asked = record.roll_call_ns != record.task.roll_call_ns
    if is_asked and not (record.ended or record.awaits_listing):
        record.current_step = Step.INSPECT
        record.open_roll_call_ns = record.task.roll_call_ns
        record.pending_effects.append(Inspect(record.task.id, container.id))


def _awaits_post_start(record: TaskRecord) -> bool:
    is_due = record.state < TaskState.TASK_STATE_RUNNING and record.post_start is not PostStart.ENDED
    return is_due and bool(record.task.spec.container.post_start)


def _run_post_start(record: TaskRecord, container: Container) -> None:
    record.advance(TaskState.TASK_STATE_STARTING, "waiting for its post_start hooks")
    if record.post_start is PostStart.NOT_REQUESTED:
        record.post_start = PostStart.RUNNING
        hooks = tuple(record.task.spec.container.post_start)
        record.pending_effects.append(RunHooks(record.task.id, container.id, hooks, before_stop=False))


def record_exit(record: TaskRecord, container: Container) -> None:
    """Advance to the final state that follows from how the container's process ended.

    Many programs exit with 0 when they get a signal to stop.  They have not finished their work, so the task failed.
    """
    if record.disconnected:
        record_disconnect(record)
    elif record.ends_with_machine and record.wanted and not record.ended:
        record.interrupted = True
        reason = f"its machine shut down (exit code {container.exit_code})"
        record.advance(TaskState.TASK_STATE_FAILED, "interrupted", reason)
    elif record.stop is not Stop.NOT_REQUESTED or not record.wanted:
        record.advance(TaskState.TASK_STATE_SHUTDOWN, "stopped")
    elif container.interrupted and not record.ended:
        record.interrupted = True
        reason = f"stopped by another program, or with the engine or machine (exit code {container.exit_code})"
        record.advance(TaskState.TASK_STATE_FAILED, "interrupted", reason)
    elif container.error and not container.pid and container.exit_code:
        record.start_failed = True
        record.advance(TaskState.TASK_STATE_FAILED, "failed", without_quoted_values(record.task.spec, container.error))
    elif container.oom_killed:
        reason = f"out of memory (exit code {container.exit_code})"
        record.advance(TaskState.TASK_STATE_FAILED, "failed", reason)
    elif container.was_stopped:
        reason = f"stopped by another program, or with the engine (exit code {container.exit_code})"
        record.advance(TaskState.TASK_STATE_FAILED, "failed", reason)
    elif container.exit_code == 0:
        record.advance(TaskState.TASK_STATE_COMPLETE, "finished")
    else:
        message = telling_line(container.last_output.split("\n"))
        reason = f"exited with code {container.exit_code}" + (f": {message}" if message else "")
        record.advance(TaskState.TASK_STATE_FAILED, "failed", reason)


def _shut_down(record: TaskRecord, context: NodeContext) -> None:
    container = record.container
    if container is None:
        # While the engine is down, a task that was started may still run: the next list of containers tells.
        if context.engine_up or record.state < TaskState.TASK_STATE_STARTING:
            record.advance(TaskState.TASK_STATE_SHUTDOWN, "stopped before it ran")
    elif container.phase is Phase.RUNNING:
        _stop(record, container, context)
    elif not (record.disconnected and record.awaits_listing):  # a start that got no answer may have succeeded
        record_exit(record, container)
        is_unused = record.is_dropped and not handover.is_needed(container, context.named_containers, context.records)
        if context.engine_up and not record.awaits_listing and (is_unused or handover.has_never_run(container)):
            _remove(record, container)


def _stop(record: TaskRecord, container: Container, context: NodeContext) -> None:
    """Begin to stop a running container once the node's networking has taken it out; see the theory above."""
    is_urgent = record.ended or record.disconnected
    unreachable = context.network_generation >= record.network_generation or is_urgent
    if record.stop is not Stop.NOT_REQUESTED or record.awaits_listing or not (context.engine_up and unreachable):
        return
    may_get_requests = record.task.networks or uses_host_network(record.task.spec)
    if may_get_requests and not is_urgent and not record.task.run.stopped:
        record.stop = Stop.DRAINING
        is_replaced = record.assigned and record.task.desired_state == TaskState.TASK_STATE_SHUTDOWN
        record.start_timer(_drain_s(record, context), after_other_nodes=True, ends_when_unused=is_replaced)
    else:
        send_stop_signal(record, container)


def _drain_s(record: TaskRecord, context: NodeContext) -> float:
    """Return the time that its clients get. Those of a database stay connected, which would prolong its outage."""
    successors = (other.task for other in context.records.values() if other.task.replaces == record.task.id)
    return 0.0 if any(task.ends_outage for task in successors) else DRAIN_S


def send_stop_signal(record: TaskRecord, container: Container) -> None:
    """Send the stop signal and start the grace period; pre_stop hooks come first, with a grace period of their own."""
    hooks = tuple(record.task.spec.container.pre_stop)
    if hooks and record.stop is not Stop.IN_HOOKS:
        record.stop = Stop.IN_HOOKS
        record.pending_effects.append(RunHooks(record.task.id, container.id, hooks, before_stop=True))
    else:
        record.stop = Stop.SIGNALED
        record.pending_effects.append(Signal(record.task.id, container.id, record.stop_signal))
    record.start_timer(record.grace_s)


def send_kill(record: TaskRecord, container: Container) -> None:
    """Send SIGKILL after the grace period, and again every KILL_RETRY_S until the process has ended."""
    record.stop = Stop.KILLED
    record.pending_effects.append(Signal(record.task.id, container.id, "SIGKILL"))
    record.start_timer(KILL_RETRY_S)


def _remove(record: TaskRecord, container: Container) -> None:
    record.current_step = Step.REMOVE
    record.pending_effects.append(Remove(record.task.id, container.id))
