"""Runs the node's tasks: drives the core with events, carries out its effects, keeps its reports for the session.

Everything here runs on one asyncio loop.  Blocking calls run on threads (executor.py, net/reconciler.py), and the
engine's events arrive from a thread of the runtime.  Decisions about tasks are made in core/plan.py, not here.
"""

import asyncio
import contextlib
import copy
import os
import signal
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakSet

import structlog
from swarm_api.defaults import MAX_DRAIN_S, MAX_PROBLEM_LENGTH, MAX_PROBLEMS, MAX_REQUEST_DRAIN_S, MAX_START_DELAY_S
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.naming import CONFIG_KEY, REGISTRY_KEY, REHEARSAL_KEY, SECRET_KEY, TASK_KEY
from swarm_api.objects_pb2 import Disk, NodeDescription, ReportedImage, Task, TaskStatus
from swarm_api.runtime._restarts import Work, keep_running, note_failure
from swarm_api.runtime.latencies import Latencies
from swarm_api.spec.values import without_quoted_values
from swarm_api.states import state_name
from swarm_api.types_pb2 import TaskState

from swarm_worker import procfs
from swarm_worker.core import effects, events
from swarm_worker.core.assignments import AssignmentSet, Verdict, asks_for_all_statuses
from swarm_worker.core.disconnect import needs_leader
from swarm_worker.core.handover import holder_of
from swarm_worker.core.machine import Machine
from swarm_worker.core.record import TaskRecord
from swarm_worker.core.reports import PendingReports
from swarm_worker.core.stuck import StuckTasks
from swarm_worker.manager_link.barrier import Barrier
from swarm_worker.manager_link.contact import CONTACT_FILE, LeaderContact
from swarm_worker.net.reconciler import Network, NetworkReconciler, OnProgrammed
from swarm_worker.tasks.assignments_file import AssignmentsFile
from swarm_worker.tasks.executor import FileContent, PinCopy, ProvideImage, TaskExecutor, no_copy, only_pull
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import Runtime, RuntimeEvent

RESYNC_DELAY_S = 1.0
REPAIR_DELAY_S = 10.0
SAVE_DELAY_S = 0.5  # assignments often change many times in a row
DESCRIBE_INTERVAL_S = 60.0
STUCK_POLL_S = 2.0
CLIENTS_POLL_S = 0.05
PROBLEM_DELAY_S = 10.0  # the managers learn of a problem with networks or tasks when it was not repaired by then

log = structlog.get_logger(__name__)


class Agent:
    """This node's tasks. Belongs to the loop that calls `run`."""

    def __init__(
        self,
        runtime: Runtime,
        network: Network,
        assignments_file: AssignmentsFile,
        files: TaskFiles,
        *,
        node_id: str,
        cluster_id: str,
        clock: Callable[[], float] = time.time,
        provide_image: ProvideImage = only_pull,
        provide_by_pull: ProvideImage = only_pull,
        pin_copy: PinCopy = no_copy,
        identify_images: Callable[[Iterable[ReportedImage]], None] = lambda _: None,
        takes_registry_copies: bool = False,
        web_problem: Callable[[], str] = str,
        manager_problem: Callable[[], str] = str,
        log_drain_problem: Callable[[], str] = str,
        on_programmed: OnProgrammed = lambda *_: None,
        keep_log: Callable[[str, str], Coroutine[Any, Any, None]] | None = None,
        has_clients: Callable[[events.Container], Awaitable[bool]] | None = None,
        run_dir: Path | None = None,
    ) -> None:
        self.assignments = AssignmentSet()
        self.reports = PendingReports()
        self.start_barrier = Barrier(MAX_START_DELAY_S)
        self.drain_barrier = Barrier(MAX_DRAIN_S)
        self.has_applied = asyncio.Event()
        self.has_updates = asyncio.Event()  # there are reports, or a new description
        self.description = NodeDescription()
        self.described = asyncio.Event()
        self._machine = Machine(self._guard)
        self._needs_repair = asyncio.Event()
        self.contact = LeaderContact(
            (run_dir or assignments_file.path.parent) / CONTACT_FILE,
            is_needed=lambda: any(map(needs_leader, self._machine.records.values())),
            on_silence=lambda silence_s: self.post(events.SilenceMeasured(silence_s)),
        )
        self._runtime = runtime
        self._assignments_file = assignments_file
        self._node_id = node_id
        self._clock = clock
        self._keep_log = keep_log
        self._has_clients = has_clients
        self._identify_images = identify_images
        self._takes_registry_copies = takes_registry_copies
        self._web_problem = web_problem
        self._manager_problem = manager_problem
        self._log_drain_problem = log_drain_problem
        self._network = network
        self._reconciler = NetworkReconciler(network, self.assignments, self._on_networks, on_programmed)
        self._new_executor = partial(
            TaskExecutor,
            runtime,
            network,
            files,
            node=self._own_description,
            node_id=node_id,
            cluster_id=cluster_id,
            provide_image=provide_image,
            provide_by_pull=provide_by_pull,
            pin_copy=pin_copy,
            files_id=self._files_id,
        )
        self._executor = self._new_executor(self._file_content, self.assignments.registry_sources, post=self.post)
        self._timers: dict[str, asyncio.Task[None]] = {}
        self._background: set[asyncio.Task[None]] = set()
        self._network_problems: list[str] = []
        self._network_condition = network.condition  # as in the description
        self._proxy_problem = ""
        self._stuck_tasks: dict[str, str] = {}
        self._describes_soon = False
        self._resyncing = False
        self._unsaved = asyncio.Event()
        self._saves_at_once = asyncio.Event()  # a task that leaves load balancing waits for the file
        self._knows_containers = False
        self._files_swept = False
        self._draining = False
        self._has_ended = False
        self._engine_checked = asyncio.Event()
        self._step_finished = asyncio.Condition()
        self._subscriptions: WeakSet[asyncio.Event] = WeakSet()  # a loop that starts again subscribes again

    @property
    def engine_up(self) -> bool:
        """Whether the engine answered the last time."""
        return self._machine.engine_up

    @property
    def task_count(self) -> int:
        """How many tasks have, or may get, a container on this node."""
        return len(self._machine.records)

    def record(self, task_id: str) -> TaskRecord | None:
        """What is known of a task; None if it is not on this node, or not any more."""
        return self._machine.records.get(task_id)

    @property
    def records(self) -> Sequence[TaskRecord]:
        """What is known about each task of this node at this moment."""
        return list(self._machine.records.values())

    @property
    def programming(self) -> Latencies:
        """How long a change of the assignments took to be in the node's networking."""
        return self._reconciler.latencies

    # ------------------------------------------------------------------------------------------- running

    async def run(self) -> None:
        """Work until cancelled. Containers keep running afterwards."""
        loop = asyncio.get_running_loop()

        def from_thread(event: RuntimeEvent) -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed: the daemon is ending
                loop.call_soon_threadsafe(self._on_runtime, event)

        self.assignments.restore(self._assignments_file.load())
        self._post_assignments(repeat=False)
        self._reconciler.trigger()
        self._runtime.watch(from_thread)
        try:
            async with asyncio.TaskGroup() as group:
                for part, loop_of_part in self._loops().items():
                    group.create_task(keep_running(part, loop_of_part))
        finally:
            self._has_ended = True
            self._runtime.close()
            for task in self._background:
                task.cancel()
            self._executor.close()
            with contextlib.suppress(OSError):
                self._assignments_file.save(*self._assignments_to_save())
            self._network.close()

    def _loops(self) -> dict[str, Work]:
        return {
            "networks": self._reconciler.run,
            "saved assignments": self._save_loop,
            "description": self._describe_loop,
            "stuck tasks": self._report_stuck_tasks,
            "task repair": self._repair_loop,
            "silence check": self.contact.check_regularly,
            "saved contact": self.contact.keep_saved,
        }

    def post(self, event: events.Event) -> None:
        """Give the core an event, and start the effects it asks for."""
        if self._has_ended:  # the engine's threads end a little later
            return
        wanted: list[effects.Effect] = []
        with self._guard():
            wanted = self._machine.handle(event)
        for effect in wanted:
            with self._guard():
                self._start(effect)
        for changed in self._subscriptions:
            changed.set()

    @contextlib.contextmanager
    def _guard(self, task_id: str = "") -> Iterator[None]:
        """Go on after an error in the block, and have `_repair_loop` make up for what was left undone."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - one task must not stop the others
            note_failure("tasks", error, task_id and f"task {task_id}")
            self._needs_repair.set()

    async def _repair_loop(self) -> None:
        """After a failure, give the core all facts again: the assignments, and a listing of the containers."""
        while True:
            await self._needs_repair.wait()
            await asyncio.sleep(REPAIR_DELAY_S)
            self._needs_repair.clear()
            if not self._draining:
                self._post_assignments(repeat=False)
            self._start(effects.Resync())

    def subscribe(self) -> asyncio.Event:
        """Return an event that is set whenever a record or the networking may have changed. The caller clears it."""
        changed = asyncio.Event()
        self._subscriptions.add(changed)
        return changed

    def before_start(self, task_id: str, prepare: Callable[[], None]) -> None:
        """Have a function called on a thread, when the task's folders have their files and its start is next."""
        self._executor.before_start[task_id] = prepare

    def executor_with(self, needs: Iterable[Assignment], post: Callable[[events.Event], None]) -> TaskExecutor:
        """Return an executor for a container that is not assigned to the node. The caller closes it."""
        items = {item.key: item for item in needs}
        return self._new_executor(
            lambda key: _content_of(items[key]),
            lambda task_id: items.get(REGISTRY_KEY + task_id, Assignment()).registry.sources,
            post=post,
        )

    def apply(self, message: SessionMessage) -> Verdict:
        """Take a message of the session with the leader."""
        keys = [*(item.key for item in message.set), *message.removed]
        verdict = self.assignments.apply(message)
        if self.assignments.needs_storing:
            self._saves_at_once.set()
        if verdict is not Verdict.APPLIED or self._draining:
            return verdict
        if message.full or any(key.startswith((TASK_KEY, SECRET_KEY, CONFIG_KEY, REHEARSAL_KEY)) for key in keys):
            self._post_assignments(repeat=asks_for_all_statuses(message))
        if message.full or keys:
            self._reconciler.trigger()
            self._unsaved.set()
        self._sweep_files_once()
        return verdict

    def _sweep_files_once(self) -> None:
        """Remove what a crash has left. Only the containers tell which paths the tasks have."""
        if self.assignments.confirmed and self._knows_containers and not self._files_swept:
            self._files_swept = True
            self._spawn(self._executor.sweep_files(self._needed_files()))
            self._spawn(self._executor.sweep_binds(self._needed_binds()))

    def _needed_files(self) -> frozenset[str]:
        """Return the files ids of the containers that run or are about to."""
        records = self._machine.records.values()
        holders = (holder_of(one.task.takes_over, records) for one in records if one.awaits_container)
        active = (record for record in records if record.running or not record.ended)
        return frozenset(record.files_id for record in (*active, *filter(None, holders)))

    def _needed_binds(self) -> frozenset[str]:
        return frozenset(record.files_id for record in self._machine.records.values())

    def _files_id(self, task_id: str) -> str:
        record = self.record(task_id)
        return record.files_id if record else task_id

    async def drain(self, timeout_s: float) -> bool:
        """Stop, report and remove all tasks of this node and accept no new ones; whether all were gone in time."""
        self._draining = True
        self.drain_barrier.release()
        with contextlib.suppress(TimeoutError):  # a daemon that has just started does not know its containers yet
            await asyncio.wait_for(self._engine_checked.wait(), timeout_s)
        removed = {}
        for task_id, record in self._machine.records.items():
            removed[task_id] = Task()
            removed[task_id].CopyFrom(record.task)
            removed[task_id].desired_state = TaskState.TASK_STATE_REMOVE
        self.post(events.TasksAssigned(removed, self.assignments.generation))
        try:
            async with asyncio.timeout(timeout_s if self.engine_up else 0), self._step_finished:
                await self._step_finished.wait_for(lambda: self._machine.idle)
        except TimeoutError:
            return False
        return True

    async def leave_networks(self) -> None:
        """Remove this node's networks. Call it when no container is attached to them any more."""
        self.assignments.apply(SessionMessage(term=self.assignments.term, full=True))
        await self._reconciler.leave()

    def on_proxy(self, problem: str) -> None:
        """Have the leader learn how far the node's proxy is, and its problem if that has changed."""
        self.has_applied.set()
        if problem != self._proxy_problem:
            self._proxy_problem = problem
            self._spawn(self.describe())

    def _post_assignments(self, *, repeat: bool) -> None:
        self.contact.check()
        current = self.assignments
        self.post(
            events.TasksAssigned(
                current.tasks(),
                current.generation,
                current.confirmed,
                current.files(),
                repeat=repeat,
                rehearsal=current.rehearsal(),
            )
        )

    # ------------------------------------------------------------------------------------------- effects

    def _start(self, effect: effects.Effect) -> None:
        match effect:
            case effects.Report(task_id, status):
                self._report(task_id, status)
                self._tidy_up_if_ended(task_id)
            case effects.StartTimer(task_id):
                self._cancel_timer(task_id)
                self._timers[task_id] = self._spawn(self._run_timer(effect))
            case effects.AwaitNodes(task_id):
                self._spawn(self._await_nodes(task_id))
            case effects.KillProcesses(_, container_id):
                _kill_processes(container_id)
            case effects.CheckEarly():
                self._spawn(self._check_early(effect))
            case effects.Forget(task_id, first_task_id):
                self._cancel_timer(task_id)
                self.reports.forget(task_id)
                self._executor.comparisons.forget(task_id)
                self._executor.before_start.pop(task_id, None)
                self._forget_files(first_task_id or task_id)
                self._release_binds(first_task_id or task_id)
                self._reconciler.trigger()  # a network that was kept for the task's container can go
            case effects.Resync():
                if not self._resyncing:
                    self._resyncing = True
                    self._spawn(self._resync())
            case _:
                self._spawn(self._run_step(effect))

    def _forget_files(self, files_id: str) -> None:
        if files_id not in self._needed_files():
            self._spawn(self._executor.forget_files(files_id))

    def _release_binds(self, files_id: str) -> None:
        if files_id not in self._needed_binds():
            self._spawn(self._executor.release_binds(files_id))

    async def _check_early(self, check: effects.CheckEarly) -> None:
        if await self._executor.passes_check(check):
            self.post(events.HealthChanged(check.task_id, check.container_id, events.Health.HEALTHY))

    async def _run_step(self, effect: effects.EngineEffect) -> None:
        if isinstance(effect, effects.Remove) and self._keep_log:
            await self._keep_log(effect.container_id, "")
        if isinstance(effect, effects.Prepare) and effect.task.takes_over:
            self._keep_log_of(holder_of(effect.task.takes_over, self.records))
        event = await self._executor.run(effect)
        if isinstance(event, events.StepRefused | events.StepDeferred):
            if record := self.record(event.task_id):
                event = replace(event, error=without_quoted_values(record.task.spec, event.error))
            log.warning("step failed", task_id=event.task_id, step=event.step.name.lower(), error=event.error)
        self.post(event)
        if isinstance(effect, effects.Start | effects.Reconfigure):
            self._reconciler.trigger()  # the container may from now on send only under its own addresses
        async with self._step_finished:
            self._step_finished.notify_all()

    def _tidy_up_if_ended(self, task_id: str) -> None:
        record = self.record(task_id)
        if record and record.ended and record.container and not record.running:
            self._keep_log_of(record)
            self._forget_files(record.files_id)

    def _keep_log_of(self, ended: TaskRecord | None) -> None:
        """Do not wait for the removal: an ended container may stay for days, and `docker system prune` takes it."""
        if self._keep_log and ended and ended.container:
            self._spawn(self._keep_log(ended.container.id, ended.task.id))

    def _report(self, task_id: str, status: TaskStatus) -> None:
        status.timestamp.FromNanoseconds(int(self._clock() * 1e9))
        status.applied_by = self._node_id
        log.info(
            "task", task_id=task_id, state=state_name(status.state), message=status.message, error=status.err or None
        )
        self.reports.add(task_id, status)
        self.has_updates.set()
        self._unsaved.set()

    async def _run_timer(self, timer: effects.StartTimer) -> None:
        due_s = time.monotonic() + timer.delay_s
        if timer.after_other_nodes and not self._draining:  # the others do not know that this node leaves
            await self._await_drained(timer.task_id)
        if timer.ends_when_unused and self._is_last_to_serve(timer.task_id):
            await self._await_clients(timer.task_id, due_s)
        else:
            await asyncio.sleep(due_s - time.monotonic())
        del self._timers[timer.task_id]
        self.post(events.TimerFired(timer.task_id, timer.number))

    async def _await_drained(self, task_id: str) -> None:
        if not await self.drain_barrier.wait():
            log.warning("a task is stopped although other nodes may still send it connections", task_id=task_id)
        elif not await self.drain_barrier.wait_until_idle(task_id, MAX_REQUEST_DRAIN_S):
            log.info("a task is stopped although it still has requests from a proxy", task_id=task_id)

    def _is_last_to_serve(self, task_id: str) -> bool:
        record = self.record(task_id)
        return record is not None and self.assignments.is_unserved(record.task.service_id)

    async def _await_clients(self, task_id: str, due_s: float) -> None:
        """Wait until no client is connected. No proxy counts the requests that came by a published port or a name."""
        while time.monotonic() < due_s and (record := self.record(task_id)) and record.container:
            if self._has_clients and not await self._has_clients(record.container):
                return
            await asyncio.sleep(CLIENTS_POLL_S)

    async def _await_nodes(self, task_id: str) -> None:
        if not await self.start_barrier.wait():
            log.info("a task may start although other nodes may not know its addresses", task_id=task_id)
        self.post(events.NodesKnow(task_id))

    def _cancel_timer(self, task_id: str) -> None:
        if timer := self._timers.pop(task_id, None):
            timer.cancel()

    async def _resync(self) -> None:
        await asyncio.sleep(RESYNC_DELAY_S)
        self._resyncing = False
        await self._executor.resync()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        task = asyncio.get_running_loop().create_task(work)
        self._background.add(task)
        task.add_done_callback(self._on_background_done)
        return task

    def _on_background_done(self, task: "asyncio.Task[None]") -> None:
        self._background.discard(task)
        if not task.cancelled() and not self._has_ended:
            with self._guard():
                task.result()

    def _on_networks(self, event: events.NetworksApplied) -> None:
        self.has_applied.set()
        self.post(event)
        self._network_problems = [text[:MAX_PROBLEM_LENGTH] for text in sorted(event.problems.values())][:MAX_PROBLEMS]
        if self._network_problems != list(self.description.network_problems) and not self._describes_soon:
            self._describes_soon = True
            self._spawn(self._describe_soon())
        if self._network.condition != self._network_condition:
            self._spawn(self.describe())
        active = [record.task for record in self.records if record.running or not record.ended]
        self._spawn(self._executor.update_resolv_confs(active))

    # -------------------------------------------------------------------------------------------- engine

    def _on_runtime(self, event: RuntimeEvent) -> None:
        was_up = self._machine.engine_up
        self.post(event)
        if isinstance(event, events.EngineUp | events.EngineDown):
            self._engine_checked.set()
        if isinstance(event, events.EngineUp) and event.unreadable_tasks:
            self._needs_repair.set()
        elif isinstance(event, events.EngineUp):
            self._knows_containers = True
            self._sweep_files_once()
        if isinstance(event, events.ContainerExited):
            self._forget_files(self._files_id(event.task_id))
        if isinstance(event, events.EngineUp) and not was_up:
            self._reconciler.invalidate()
            self._spawn(self.describe())
        elif isinstance(event, events.EngineDown) and (was_up or not self.described.is_set()):
            log.warning("engine down", reason=event.reason)
            self._report_engine_error(event.reason)
            self._spawn(self.describe())

    def _report_engine_error(self, error: str) -> None:
        """Tell the managers at once, because a new description first waits for the engine that hangs."""
        if self.described.is_set():
            self.description = copy.deepcopy(self.description)
            self.description.engine_error = error
            self.has_updates.set()

    async def _describe_loop(self) -> None:
        while True:
            is_described = self.described.is_set()  # no session opens before
            await asyncio.sleep(DESCRIBE_INTERVAL_S if is_described else PROBLEM_DELAY_S)
            await self.describe()

    async def _report_stuck_tasks(self) -> None:
        stuck = StuckTasks(PROBLEM_DELAY_S)
        changed = self.subscribe()
        while True:
            await asyncio.sleep(STUCK_POLL_S)
            changed.clear()
            found = stuck.update(time.monotonic(), self.records if self.engine_up else ())
            is_news = found.keys() != self._stuck_tasks.keys()  # an error's text may differ each time
            self._stuck_tasks = found
            if is_news:
                await self.describe()
            if not stuck.has_failures:
                await changed.wait()

    async def _describe_soon(self) -> None:
        await asyncio.sleep(PROBLEM_DELAY_S)
        self._describes_soon = False
        await self.describe()

    async def describe(self) -> None:
        """Describe the machine, and report to the managers what has changed."""
        description = await self._executor.describe()
        if description.engine_error:  # the images are still there, and the managers compare others' claims with them
            description.images.extend(self.description.images)
        self._identify_images(description.images)
        description.takes_registry_copies = self._takes_registry_copies
        description.MergeFrom(await asyncio.to_thread(self._network.describe))
        self._network_condition = self._network.condition
        description.MergeFrom(self._network_condition)
        description.network_problems.extend(_without_engine_error(description.engine_error, self._network_problems))
        description.web_problem = self._web_problem()
        description.manager_problem = self._manager_problem()
        description.log_drain_problem = self._log_drain_problem()
        description.proxy_problem = self._proxy_problem
        description.stuck_tasks.update(self._stuck_tasks)
        if _is_about_the_same(description.disk, self.description.disk):
            description.disk.CopyFrom(self.description.disk)
        if description != self.description:
            self.description = description
            self.has_updates.set()
        self.described.set()

    async def _own_description(self) -> NodeDescription:
        await self.described.wait()
        return self.description

    def _file_content(self, key: str) -> FileContent:
        return _content_of(self.assignments.items[key])

    # ------------------------------------------------------------------------------------------- storage

    async def _save_loop(self) -> None:
        while True:
            await self._unsaved.wait()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SAVE_DELAY_S):
                    await self._saves_at_once.wait()
            self._unsaved.clear()
            self._saves_at_once.clear()
            received, parts = self.assignments.received, self._assignments_to_save()
            try:
                await asyncio.to_thread(self._assignments_file.save, *parts)
            except OSError as error:
                log.warning("the assignments could not be saved", error=str(error))
            self.assignments.stored = received  # also after a failure: a full disk must not delay the stops of all
            self.has_applied.set()

    def _assignments_to_save(self) -> tuple[SessionMessage, bytes]:
        """The assignments, each task with the state observed on this node: the manager's may lag behind."""
        message = self.assignments.saved_without_members()
        for item in message.set:
            record = self._machine.records.get(item.task.id) if item.HasField("task") else None
            if record:
                item.task.status.CopyFrom(record.status())
        return message, self.assignments.grouped().encoded_members()


def _kill_processes(container_id: str) -> None:
    """Kill a container from the event loop: all threads may be waiting for an engine that hangs."""
    for pid in procfs.container_processes(container_id):
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


def _content_of(item: Assignment) -> FileContent:
    return item.secret if item.HasField("secret") else item.config


def _is_about_the_same(disk: Disk, reported: Disk) -> bool:
    """Whether a change is not worth a commit: disks change all the time."""
    is_near = abs(disk.free_bytes - reported.free_bytes) < max(reported.free_bytes / 20, reported.size_bytes / 1000)
    is_same_disk = (disk.folder, disk.size_bytes) == (reported.folder, reported.size_bytes)
    return is_same_disk and is_near and disk.is_full == reported.is_full


def _without_engine_error(engine_error: str, problems: Iterable[str]) -> list[str]:
    """The problems of the networks, without what the engine's error says already."""
    if not engine_error:
        return list(problems)
    return [rest for text in problems if (rest := " ".join(text.replace(engine_error, "").split()))]
