"""All tasks of this node: events in, effects out.

`handle` takes one event, updates the records it concerns and lets `plan` say what is next for them. It never fails on
an unexpected event: the engine's answers may be late, duplicated, or about containers of tasks already dropped.
"""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import Any

from swarm_api.objects_pb2 import Sockets, Task, TaskStatus
from swarm_api.spec.written_data import written_data
from swarm_api.states import TERMINAL, is_standalone
from swarm_api.types_pb2 import TaskState

from swarm_worker.core import comparison, events, handover, standalone
from swarm_worker.core.disconnect import enforce_timeout, needs_leader
from swarm_worker.core.effects import Effect, Forget, Remove, Resync
from swarm_worker.core.events import Container, Event, Health, Phase, Step
from swarm_worker.core.one_writer import strays_in_the_way
from swarm_worker.core.plan import NodeContext, plan, send_kill, send_stop_signal
from swarm_worker.core.record import Addresses, Backoff, PortWait, PostStart, Stop, TaskRecord

#: Surrounds the work on the task with this id. If it swallows an error, the work on the other tasks goes on.
Guard = Callable[[str], AbstractContextManager[object]]


class Machine:
    """The state of every task of this node. Not thread-safe: one caller, one event at a time."""

    def __init__(self, guard: Guard = nullcontext) -> None:
        self._guard = guard
        self.records: dict[str, TaskRecord] = {}
        self._context = NodeContext(records=self.records)
        self._awaiting_others: set[str] = set()  # tasks that an event about any other task may let go on
        self._listing = False
        self._changed_while_listing: set[str] = set()  # tasks with a step under way at any moment of it
        self._unclaimed: dict[str, Container] = {}  # containers of ours whose task has not been assigned yet
        self._half_assigned: set[str] = set()  # tasks whose last assignment raised: their records may lack facts
        self._unreadable: frozenset[str] = frozenset()  # tasks whose containers the last listing could not describe
        self._strays: dict[str, Container] = {}  # by task; one that is being stopped has a record instead
        self._handlers: dict[type, Callable[[Any], list[Effect]]] = {
            events.TasksAssigned: self._on_assigned,
            events.NetworksApplied: self._on_networks,
            events.SilenceMeasured: self._on_silence,
            events.ListingBegan: self._on_listing,
            events.EngineUp: self._on_engine_up,
            events.EngineDown: self._on_engine_down,
            events.MachineShutsDown: self._on_shutdown,
            events.StepDone: self._on_done,
            events.DataFound: self._on_data,
            events.DataCompared: self._on_compared,
            events.StepRefused: self._on_refused,
            events.StepDeferred: self._on_deferred,
            events.ProcessEnded: self._on_process_ended,
            events.ContainerExited: self._on_exited,
            events.ContainerGone: self._on_gone,
            events.HealthChanged: self._on_health,
            events.PauseChanged: self._on_pause,
            events.ActedOn: self._on_act,
            events.VolumesWritten: self._on_volumes,
            events.HooksEnded: self._on_hooks_ended,
            events.TimerFired: self._on_timer,
            events.PullAdvanced: self._on_pull,
            events.FetchAdvanced: self._on_fetch,
            events.UserConnected: self._on_user,
            events.FilesPut: lambda _: [],
            events.NodesKnow: self._on_nodes_know,
            events.PortsFound: self._on_ports,
        }

    @property
    def engine_up(self) -> bool:
        """Whether the engine answered the last time."""
        return self._context.engine_up

    @property
    def idle(self) -> bool:
        """Whether no task is left that has, or may have, a container."""
        return all(r.container is None and not r.current_step for r in self.records.values()) and not self._unclaimed

    def handle(self, event: Event) -> list[Effect]:
        """Take an event; the effects are to be started in their order."""
        if isinstance(event, events.ContainerExited | events.HealthChanged | events.PauseChanged):
            record = self.records.get(event.task_id)
            if record is not None and record.follows_runs:
                record.is_stale = True
                return self._plan([event.task_id])
        return self._handlers[type(event)](event)

    # ------------------------------------------------------------------------------------- assignments

    def _on_assigned(self, event: events.TasksAssigned) -> list[Effect]:
        self._context.files = event.files
        self._context.rehearsal = event.rehearsal
        self._context.confirmed = self._context.confirmed or event.confirmed
        self._context.named_containers = handover.named_containers(event.tasks.values())
        self._half_assigned = set(event.tasks)
        for task in event.tasks.values():
            with self._guard(task.id):
                self._assign(task, event)
                self._half_assigned.discard(task.id)
                # Also if the assignment was not taken: a recovered cluster may want a task that has ended since.
                if event.repeat and self.records[task.id].state > task.status.state:
                    self.records[task.id].report()
        if event.confirmed:
            for task_id, record in self.records.items():
                if record.assigned and task_id not in event.tasks:
                    record.assigned, record.network_generation = False, event.generation
            self._adopt_orphans(event.generation)
        return self._plan(list(self.records))

    def _assign(self, task: Task, event: events.TasksAssigned) -> None:
        record = self.records.get(task.id)
        if record is None:
            record = self._new_record(task, event.generation)
        elif task.desired_state < record.task.desired_state and record.assigned:
            return  # the desired state only moves forward
        elif (
            task.desired_state != record.task.desired_state
            or task.spec_version.index > record.task.spec_version.index
            or task.networks != record.task.networks
        ):
            record.network_generation = event.generation
        grace_s = record.grace_s if record.stop in (Stop.IN_HOOKS, Stop.SIGNALED) else None
        if task.data != record.task.data:
            record.unexpected_data = ()
        if task.run != record.task.run and record.follows_runs:
            record.stop = Stop.NOT_REQUESTED  # such as a kill during the grace period of a stop
            record.run.update_error = ""
        record.run.number = min(record.run.number, task.run.number)  # a recovered cluster counts from an earlier run
        record.task, record.assigned = task, True
        record.writes = record.writes or written_data(task.spec)
        if grace_s is not None and task.HasField("stop_grace_period") and record.grace_s != grace_s:
            record.start_timer(record.grace_s)  # a user does not want to wait for the one that runs
        if task.status.state in TERMINAL and record.state not in TERMINAL:
            record.state, record.message, record.err = task.status.state, task.status.message, task.status.err
            record.unhealthy = task.status.unhealthy
            record.unready = False

    def _new_record(self, task: Task, generation: int) -> TaskRecord:
        status = task.status
        state = max(status.state, TaskState.TASK_STATE_ASSIGNED)
        record = TaskRecord(task, state, status.message, status.err, status.unhealthy, network_generation=generation)
        record.interrupted = status.interrupted
        record.disconnected = status.disconnected
        if needs_leader(record):
            record.unlisted_container_id = status.container.container_id
        record.unready = status.unready
        record.written_binds = frozenset(status.container.written_binds)
        record.run.CopyFrom(status.container.run)
        record.image_port.CopyFrom(status.container.image_port)
        if status.container.HasField("sockets"):  # the saved ports may be older than those that the manager keeps
            record.sockets = Sockets(decide=status.container.sockets.decide)
        self.records[task.id] = record
        container = self._unclaimed.pop(task.id, None)
        if container:
            _reconcile(record, container)
        return record

    def _on_silence(self, event: events.SilenceMeasured) -> list[Effect]:
        self._context.silence_s = event.silence_s
        concerned = list(filter(needs_leader, self.records.values()))
        for record in concerned:
            enforce_timeout(record, event.silence_s)
        return self._plan(record.task.id for record in concerned) if concerned else []

    def _adopt_orphans(self, generation: int) -> None:
        """Give containers of tasks that are no longer assigned a record: they are shut down like any other."""
        for task_id in [task_id for task_id in self._unclaimed if task_id not in self._half_assigned]:
            self._adopt(self._unclaimed.pop(task_id), generation)

    def _adopt(self, container: Container, generation: int) -> None:
        orphan = TaskRecord(
            Task(id=container.task_id), TaskState.TASK_STATE_ASSIGNED, assigned=False, network_generation=generation
        )
        _reconcile(orphan, container)
        self.records[container.task_id] = orphan

    # -------------------------------------------------------------------------------- networks, engine

    def _on_networks(self, event: events.NetworksApplied) -> list[Effect]:
        self._context.network_generation = max(event.generation, self._context.network_generation)
        self._context.networking_is_late = event.is_late
        self._context.ready_networks, self._context.network_problems = event.ready, event.problems
        return self._plan(list(self.records))

    def _on_listing(self, _event: events.ListingBegan) -> list[Effect]:
        self._listing = True
        self._changed_while_listing = self._tasks_with_a_step()
        return []

    def _on_engine_up(self, event: events.EngineUp) -> list[Effect]:
        self._context.engine_up = True
        outdated = self._changed_while_listing  # what the list says about these may be older than their last step
        listed, duplicates = _by_task(self._not_handed_on(event.containers, outdated))
        self._unreadable = event.unreadable_tasks.difference(listed)
        self._strays = {stray.task_id: stray for stray in event.strays}
        for task_id, record in self.records.items():
            container = listed.pop(task_id, None) or self._strays.pop(task_id, None)
            if task_id not in outdated and task_id not in self._unreadable:
                with self._guard(task_id):
                    _reconcile(record, container)
        self._unclaimed = {task_id: c for task_id, c in listed.items() if task_id not in outdated}
        self._listing, self._changed_while_listing = False, self._tasks_with_a_step()
        if self._context.confirmed:
            self._adopt_orphans(self._context.network_generation)
        return [*duplicates, *self._plan(list(self.records))]

    def _not_handed_on(self, containers: Iterable[Container], outdated: set[str]) -> list[Container]:
        """Leave out the containers that another task has taken over since they were listed."""
        changed = (self.records[task_id] for task_id in outdated if task_id in self.records)
        holders = {record.container.id: record.task.id for record in changed if record.container}
        return [one for one in containers if holders.get(one.id, one.task_id) == one.task_id]

    def _on_engine_down(self, _event: events.EngineDown) -> list[Effect]:
        self._context.engine_up = False
        return self._plan(list(self.records))

    def _on_shutdown(self, event: events.MachineShutsDown) -> list[Effect]:
        self._context.shutdown = event
        return self._plan(list(self.records))

    def _tasks_with_a_step(self) -> set[str]:
        return {task_id for task_id, record in self.records.items() if record.current_step}

    # ------------------------------------------------------------------------------------------- steps

    def _on_done(self, event: events.StepDone) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is not None:
            record.note_success(event.step)
        if record is None or event.step is Step.SIGNAL or record.current_step is not event.step:
            return []
        record.current_step = None
        due = [event.task_id]
        if event.step is Step.PREPARE and event.container and record.taking:
            due += self._hand_over(record, event.container)
        if event.step is Step.REMOVE:
            record.container, record.half_made = None, False
        elif event.step is Step.INSPECT and not is_standalone(record.task):
            _answer_roll_call(record, event.container)
        elif event.container:
            if is_standalone(record.task):
                standalone.take_answer(record, event.step, event.container)
            else:
                record.container = _newer(record.container, event.container)
            record.note_volumes(event.container.anonymous_volumes, event.container.written_binds)
        return self._plan(due)

    def _hand_over(self, successor: TaskRecord, container: Container) -> list[str]:
        """Note the container that a successor has got. Return the task that has lost it, if there is one."""
        successor.first_task_id, successor.why_new = container.first_task_id, container.why_new
        successor.half_made = False
        holder = handover.holder_of(container.id, self.records.values())
        if holder is None or holder is successor:
            return []
        holder.container = None
        return [holder.task.id]

    def _on_data(self, event: events.DataFound) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or record.current_step is not Step.IDENTIFY:
            return []
        record.current_step, record.found_data = None, event.found
        record.note_success(Step.IDENTIFY)
        effects = self._plan([event.task_id])
        record.found_data = None
        return effects

    def _on_compared(self, event: events.DataCompared) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        comparison.take_answer(record, event.unchanged_mounts)
        return self._plan([event.task_id])

    def _on_pull(self, event: events.PullAdvanced) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        record.pull = TaskStatus.PULL_COMPLETE if event.is_complete else TaskStatus.PULL_STARTED
        record.advance(TaskState.TASK_STATE_PREPARING, "preparing" if event.is_complete else "pulling its image")
        return self._plan([event.task_id])

    def _on_fetch(self, event: events.FetchAdvanced) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        record.advance(TaskState.TASK_STATE_PREPARING, f"fetching its image: {event.text}")
        return self._plan([event.task_id])

    def _on_refused(self, event: events.StepRefused) -> list[Effect]:
        if event.step in (Step.SIGNAL, Step.REMOVE, Step.INSPECT):  # the record is wrong: list the containers again
            return self._on_deferred(event)
        record = self.records.get(event.task_id)
        if record is None or record.current_step is not event.step:
            return []
        record.current_step = None
        if record.follows_runs and record.container is not None:
            standalone.take_refusal(record, event.step, event.error)
            return self._plan([event.task_id])
        state = TaskState.TASK_STATE_REJECTED if event.step is Step.PREPARE else TaskState.TASK_STATE_FAILED
        record.image_refused = event.is_image_refused
        record.pull_failed = event.has_pull_failed
        record.download_failed = event.has_download_failed
        record.start_failed = event.step is Step.START
        record.advance(state, "refused by the engine", event.error)
        return self._plan([event.task_id])

    def _on_deferred(self, event: events.StepDeferred | events.StepRefused) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or (event.step is not Step.SIGNAL and record.current_step is not event.step):
            return []
        record.awaits_listing = True
        record.failures = 1 if record.failure is None else record.failures + 1
        record.failure = event
        if event.step is Step.SIGNAL:
            record.stop = Stop.NOT_REQUESTED
        else:
            record.current_step = None
        return [Resync(), *self._plan([event.task_id])]

    # -------------------------------------------------------------------------------------- containers

    def _on_process_ended(self, event: events.ProcessEnded) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or record.container is None or record.container.id != event.container_id:
            return []
        record.process_ended = True
        if record.state == TaskState.TASK_STATE_RUNNING and record.wanted:
            record.report()  # takes it out of names, load balancing and the count of running tasks
        return self._plan([event.task_id])

    def _on_exited(self, event: events.ContainerExited) -> list[Effect]:
        record = self._record_of(event.task_id, event.container_id)
        if record is None or record.container is None:
            return []
        record.container = replace(
            record.container,
            phase=Phase.EXITED,
            exit_code=event.exit_code,
            oom_killed=event.oom_killed,
            error=event.error,
            last_output=event.last_output,
            was_stopped=event.was_stopped,
            interrupted=event.interrupted,
        )
        return self._plan([event.task_id])

    def _on_gone(self, event: events.ContainerGone) -> list[Effect]:
        record = self._record_of(event.task_id, event.container_id)
        if record is None or record.current_step:
            return []
        _reconcile(record, None)
        return self._plan([event.task_id])

    def _on_health(self, event: events.HealthChanged) -> list[Effect]:
        news: dict[str, Any] = {
            "health": event.health,
            "health_output": event.output,
            "is_out_of_retries": event.is_out_of_retries,
        }
        record = self._record_of(event.task_id, event.container_id, **news)
        if record is None or record.container is None:
            return []
        record.container = replace(record.container, **news)
        return self._plan([event.task_id])

    def _on_pause(self, event: events.PauseChanged) -> list[Effect]:
        record = self._record_of(event.task_id, event.container_id, paused=event.paused)
        if record is None or record.container is None:
            return []
        record.container = replace(record.container, paused=event.paused)
        record.report()
        return self._plan([event.task_id])

    def _on_act(self, event: events.ActedOn) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or not is_standalone(record.task):
            return []
        standalone.note_act(record, event)
        return self._plan([event.task_id])

    def _on_volumes(self, event: events.VolumesWritten) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        record.note_volumes(event.volumes, event.binds)
        return self._plan([event.task_id])

    def _on_hooks_ended(self, event: events.HooksEnded) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or record.container is None or not record.running:
            return []
        if not event.before_stop:
            record.post_start = PostStart.ENDED
            if event.error and record.wanted and not record.ends_with_machine:
                record.start_failed = True
                record.advance(TaskState.TASK_STATE_FAILED, "failed", f"post_start: {event.error}")
        elif record.stop is Stop.IN_HOOKS:
            send_stop_signal(record, record.container)
        return self._plan([event.task_id])

    def _on_timer(self, event: events.TimerFired) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None or record.timer != event.number:
            return []
        if record.backoff is Backoff.WAITING:
            record.backoff = Backoff.OVER
        elif record.stop is Stop.NOT_REQUESTED and record.port_wait is PortWait.WAITING:
            record.port_wait = PortWait.OVER
        elif record.stop is Stop.NOT_REQUESTED:
            return []
        elif not self._context.engine_up:
            record.stop = Stop.NOT_REQUESTED  # the signal is sent when the engine is back
        elif record.container and record.running:
            send = send_stop_signal if record.stop in (Stop.DRAINING, Stop.IN_HOOKS) else send_kill
            send(record, record.container)
        return self._plan([event.task_id])

    def _on_user(self, event: events.UserConnected) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        record.has_user = True
        return self._plan([event.task_id])

    def _on_nodes_know(self, event: events.NodesKnow) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        record.addresses = Addresses.KNOWN
        return self._plan([event.task_id])

    def _on_ports(self, event: events.PortsFound) -> list[Effect]:
        record = self.records.get(event.task_id)
        if record is None:
            return []
        before = record.status()
        record.image_port = event.image_port
        record.sockets = event.sockets
        if record.status() != before:
            record.report()
        return self._plan([event.task_id])

    def _record_of(self, task_id: str, container_id: str, **news: Any) -> TaskRecord | None:
        """Find the record of this container. One without a record takes the `news`, which say that it still runs."""
        record = self.records.get(task_id)
        if record and record.container and record.container.id == container_id:
            return record
        if not news:
            self._strays.pop(task_id, None)
        unclaimed = self._unclaimed.get(task_id)
        if unclaimed and unclaimed.id == container_id:
            del self._unclaimed[task_id]  # it changed since it was listed; the next list tells how
            if news:
                self._unclaimed[task_id] = replace(unclaimed, **news)
        return None

    # -------------------------------------------------------------------------------------------- plan

    def _plan(self, task_ids: Iterable[str]) -> list[Effect]:
        effects: list[Effect] = []
        due = list(dict.fromkeys((*task_ids, *sorted(self._awaiting_others))))
        due.sort(key=lambda task_id: self.records[task_id].awaits_container)  # after those that they wait for
        for task_id in due:
            record = self.records[task_id]
            if record.container is None and task_id in self._unreadable:
                continue  # a plan would take its container for gone
            if record.wanted and task_id in self._half_assigned:
                continue
            with self._guard(task_id):
                for stray in strays_in_the_way(record, self._strays.values()):
                    self._adopt(self._strays.pop(stray.task_id), self._context.network_generation)
                    due.append(stray.task_id)
                plan(record, self._context)
                comparison.compare_when_stopped(record, can_wait=self._context.engine_up and not self._context.shutdown)
            if not record.is_trying:
                record.failure = None
            self._awaiting_others.discard(task_id)
            if record.awaits_its_data or handover.depends_on_others(record):
                self._awaiting_others.add(task_id)
            if self._listing and record.current_step:
                self._changed_while_listing.add(task_id)
            effects += record.pending_effects
            record.pending_effects = []
            if not record.assigned and record.container is None and not record.current_step:
                del self.records[task_id]
                self._awaiting_others.discard(task_id)
                effects.append(Forget(task_id, record.first_task_id))
        return effects


def _reconcile(record: TaskRecord, container: Container | None) -> None:
    """Take over what the engine says about a task that has no step under way."""
    record.awaits_listing = False
    record.unlisted_container_id = ""
    known = record.container
    if container is not None:
        record.first_task_id = container.first_task_id
    if container is None:
        record.container = None
    elif container.phase is Phase.CREATED:
        is_unknown = known is None or known.id != container.id
        if container.first_task_id:  # a reboot may have taken its secrets
            record.half_made = record.half_made or is_unknown
        else:
            record.half_made = is_unknown and record.state < TaskState.TASK_STATE_READY
        record.container = container
    else:
        if known is not None and known.id == container.id:
            container = replace(container, last_output=known.last_output)
            if known.phase is Phase.EXITED:  # its exit event is authoritative
                container = replace(container, was_stopped=known.was_stopped, interrupted=known.interrupted)
        record.container, record.started = container, True
        record.note_volumes(container.anonymous_volumes, container.written_binds)
        if known is not None and known.paused != container.paused:
            record.report()


def _answer_roll_call(record: TaskRecord, inspected: Container | None) -> None:
    if inspected is None or inspected.phase is not Phase.RUNNING:
        record.awaits_listing = True  # only an event or a listing says why it has ended
        record.pending_effects.append(Resync())
    elif record.running:
        record.roll_call_ns = record.open_roll_call_ns
        record.report()


def _newer(known: Container | None, answer: Container) -> Container:
    """The later of two views of a container: an event may overtake the answer to the step that caused it."""
    if known is None or known.id != answer.id:
        return answer
    if known.phase is Phase.EXITED:
        return replace(known, pid=answer.pid)
    if answer.health is Health.STARTING and known.health is not Health.NONE:
        return replace(answer, health=known.health, health_output=known.health_output)
    return answer


def _by_task(containers: Iterable[Container]) -> tuple[dict[str, Container], list[Effect]]:
    """One container a task, a running one first, and the removal of duplicates that another program made."""
    best: dict[str, Container] = {}
    duplicates: list[Effect] = []
    for container in sorted(containers, key=lambda c: c.phase is Phase.RUNNING, reverse=True):
        if container.task_id in best:
            duplicates.append(Remove(container.task_id, container.id))
        else:
            best[container.task_id] = container
    return best, duplicates
