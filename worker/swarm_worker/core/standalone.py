"""What to do next for a standalone container, which is stopped and started in place for as long as its task lives.

Theory of operation
    The task says which run is wanted, by number, and whether it is to stop.  `record.run` says which one was begun.
    A higher number is a start, after a stop if the container runs.  An exit, or a failed health check, ends no task.

    The engine's events do not say which run they are about, and may come after the next start.  So they only cause an
    inspection, which is a step like any other.  A run counts as begun when the engine shows a new start time: so a
    start whose answer was lost, or that a crash kept from being saved, is not repeated.
"""

from datetime import datetime

from swarm_api.objects_pb2 import RunStatus
from swarm_api.states import FILES_GIVEN
from swarm_api.types_pb2 import RestartPolicy, TaskState

from swarm_worker.core.events import ActedOn, Container, Health, Phase, Step
from swarm_worker.core.record import Backoff, Stop, TaskRecord

#: As in Docker, the delay before a restart doubles, and begins again after a run of some length.
MIN_BACKOFF_S, MAX_BACKOFF_S, STABLE_S = 0.1, 60.0, 10.0
_KEPT_ACTS = 16  # a report replaces one that is not sent yet, so each repeats the acts before it
_MESSAGES = {
    RunStatus.PHASE_CREATED: "created",
    RunStatus.PHASE_RUNNING: "running",
    RunStatus.PHASE_RESTARTING: "restarting",
    RunStatus.PHASE_EXITED: "exited",
}


def observe(record: TaskRecord, container: Container) -> None:
    """Bring `record.run` up to date with a container that was just inspected."""
    run, wanted = record.run, record.task.run
    if container.started_at != run.started_at:
        run.restart_count = run.restart_count + 1 if run.number == wanted.number else 0
        run.number, run.error = wanted.number, ""
        record.stop, record.backoff = Stop.NOT_REQUESTED, Backoff.NONE
    if not record.running:
        run.last_exit_code = container.exit_code
        record.stop = Stop.NOT_REQUESTED
        if wanted.stopped:
            run.number = wanted.number
    run.started_at, run.finished_at, run.image_id = container.started_at, container.finished_at, container.image_id
    if not container.is_check_interrupted:
        run.health = "" if container.health is Health.NONE else container.health.name.lower()
    run.phase = _phase(record, container)
    run.runtime = container.runtime
    run.ClearField("bridge")
    if container.bridge is not None:
        run.bridge.CopyFrom(container.bridge)


def _phase(record: TaskRecord, container: Container) -> RunStatus.Phase.ValueType:
    if container.phase is Phase.CREATED:
        return RunStatus.PHASE_CREATED
    if container.phase is Phase.RUNNING:
        return RunStatus.PHASE_RUNNING
    return RunStatus.PHASE_RESTARTING if _policy_restarts(record, container) else RunStatus.PHASE_EXITED


def _policy_restarts(record: TaskRecord, container: Container) -> bool:
    run, wanted, policy = record.run, record.task.run, record.task.spec.restart
    if wanted.stopped or run.error or run.number != wanted.number:
        return False
    if policy.condition == RestartPolicy.CONDITION_ON_FAILURE:
        return bool(container.exit_code) and not 0 < policy.max_attempts <= run.restart_count
    return policy.condition == RestartPolicy.CONDITION_ANY


def must_stop(record: TaskRecord) -> bool:
    """Say whether the process that runs has to get its stop signal."""
    is_over = record.task.run.stopped or record.run.number < record.task.run.number
    return record.running and is_over and record.stop is Stop.NOT_REQUESTED


def is_due(record: TaskRecord) -> bool:
    """Say whether the container is to be started. After an exit, this begins the delay of its restart policy."""
    run, wanted = record.run, record.task.run
    if record.running or wanted.stopped:
        return False
    if run.phase != RunStatus.PHASE_RESTARTING:
        return run.number < wanted.number
    if record.backoff is Backoff.NONE:
        begins_again = not run.restart_count or _duration_s(run) >= STABLE_S
        record.backoff_s = MIN_BACKOFF_S if begins_again else min(2 * record.backoff_s or MIN_BACKOFF_S, MAX_BACKOFF_S)
        record.backoff = Backoff.WAITING
        record.start_timer(record.backoff_s)
    return record.backoff is Backoff.OVER


def _duration_s(run: RunStatus) -> float:
    if not (run.started_at and run.finished_at):
        return 0.0
    return (datetime.fromisoformat(run.finished_at[:19]) - datetime.fromisoformat(run.started_at[:19])).total_seconds()


def report_news(record: TaskRecord, waiting: str) -> None:
    """Report the status if it differs from the last report."""
    has_run = record.run.phase != RunStatus.PHASE_CREATED
    record.state = max(record.state, TaskState.TASK_STATE_RUNNING if has_run else TaskState.TASK_STATE_READY)
    record.message = waiting or _MESSAGES[record.run.phase]
    if record.status() != record.reported:
        record.report()


def note_act(record: TaskRecord, event: ActedOn) -> None:
    """Add a signal, a copy or a command to the next report."""
    acts = record.run.acts
    acts.add(number=acts[-1].number + 1 if acts else 1, action=event.action, attributes=event.attributes)
    # The first copy stays for good: it tells the leader never to make this container again.
    first_copy = next((act.number for act in acts if act.action == FILES_GIVEN), 0)
    for index in reversed(range(len(acts) - _KEPT_ACTS)):
        if acts[index].number != first_copy:
            del acts[index]


def take_answer(record: TaskRecord, step: Step, container: Container) -> None:
    """Note the container as a step has left it."""
    record.container = container
    if step in (Step.PREPARE, Step.RECONFIGURE):
        record.run.spec_version, record.run.update_error, record.is_stale = record.step_version, "", True
        record.run.error = ""
    elif step is Step.INSPECT and record.running:
        record.process_ended = False  # that was the process of an earlier run


def take_refusal(record: TaskRecord, step: Step, error: str) -> None:
    """Note why a start or an update has failed. The container stays, and its user may try again."""
    record.is_stale = True
    if step is Step.RECONFIGURE:
        record.run.spec_version, record.run.update_error = record.step_version, error
    else:
        record.run.number, record.run.error = record.task.run.number, error
