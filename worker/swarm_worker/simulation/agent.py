"""The agent of a node without an engine. Its session with the leader is the worker's own.

It reports a task as STARTING, and after `start_s` as RUNNING; a job's task then completes. Like a real worker, it waits
for the other nodes before a task with a network starts or stops, and repeats all statuses in a session that was not
resumed. It drops what all nodes of a network are sent: with a thousand agents, the copies would fill the memory.

The benchmarks also run this file with the previous release (bench/against.py).
"""

import asyncio
import os
import time
from collections.abc import Coroutine
from itertools import takewhile
from pathlib import Path
from typing import Any

from swarm_api.defaults import MAX_DRAIN_S, MAX_START_DELAY_S
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.objects_pb2 import NodeDescription, Task, TaskStatus
from swarm_api.types_pb2 import TaskState

from swarm_worker.core.assignments import AssignmentSet, Verdict, asks_for_all_statuses
from swarm_worker.core.reports import PendingReports
from swarm_worker.manager_link.barrier import Barrier
from swarm_worker.manager_link.contact import LeaderContact

CPUS = 16
MEMORY_BYTES = 64 << 30
DRAIN_S = 1.0
_SHARED_KINDS = ("gateway", "endpoint", "service", "port", "route", "certificate", "proxy")


class SimulatedAgent:
    """Carries out assignments in name only; see `session.TaskAgent`."""

    def __init__(self, description: NodeDescription, start_s: float = 0.1) -> None:
        """The machine's size and platform are added to `description`."""
        self.description = description
        description.resources.nano_cpus = CPUS * 10**9
        description.resources.memory_bytes = MEMORY_BYTES
        description.platform.os, description.platform.architecture = "linux", "amd64"
        self.described = asyncio.Event()
        self.described.set()
        self.has_updates = asyncio.Event()
        self.has_applied = asyncio.Event()
        self.start_barrier = Barrier(MAX_START_DELAY_S)
        self.drain_barrier = Barrier(MAX_DRAIN_S)
        self.contact = LeaderContact(Path(os.devnull), is_needed=lambda: False, on_silence=lambda _: None)
        self.reports = PendingReports()
        self.assignments = AssignmentSet()
        self._start_s = start_s
        self._states: dict[str, TaskState.ValueType] = {}  # by the id of the task
        self._waits: dict[str, asyncio.Task[None]] = {}  # for the other nodes, by the id of the task

    def apply(self, message: SessionMessage) -> Verdict:
        """Take the orders of a message."""
        message = _without_shared_items(message)
        verdict = self.assignments.apply(message)
        if verdict is Verdict.APPLIED:
            self.assignments.programmed = self.assignments.stored = self.assignments.received
            self.has_applied.set()
            if asks_for_all_statuses(message):
                for task_id in self._states:
                    self._report(task_id)
            for item in message.set:
                if item.WhichOneof("item") == "task":
                    self._pursue(item.task)
            for task_id in [known for known in self._states if f"task/{known}" not in self.assignments.items]:
                self._forget(task_id)
        return verdict

    def lose_power(self) -> None:
        """End all tasks that have started. The leader learns it in the next session."""
        for task_id, state in self._states.items():
            if state in (TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING):
                self._reach(task_id, TaskState.TASK_STATE_FAILED)

    def _pursue(self, task: Task) -> None:
        if task.desired_state > TaskState.TASK_STATE_RUNNING:
            if task.networks and self._reached(task.id) == TaskState.TASK_STATE_RUNNING:
                self._wait(task.id, self._drain(task.id))
            else:
                self._reach(task.id, TaskState.TASK_STATE_SHUTDOWN)
        elif task.desired_state < TaskState.TASK_STATE_RUNNING:
            self._reach(task.id, task.desired_state)
        elif not task.networks:
            self._start(task)
        elif self._reached(task.id) < TaskState.TASK_STATE_STARTING:
            self._reach(task.id, TaskState.TASK_STATE_READY)
            self._wait(task.id, self._start_when_known(task))

    def _wait(self, task_id: str, step: Coroutine[Any, Any, None]) -> None:
        self._stop_waiting(task_id)
        self._waits[task_id] = asyncio.create_task(step)

    def _stop_waiting(self, task_id: str) -> None:
        if waiting := self._waits.pop(task_id, None):
            waiting.cancel()

    async def _drain(self, task_id: str) -> None:
        await asyncio.gather(self.drain_barrier.wait(), asyncio.sleep(DRAIN_S))
        self._reach(task_id, TaskState.TASK_STATE_SHUTDOWN)

    async def _start_when_known(self, task: Task) -> None:
        await self.start_barrier.wait()
        self._start(task)

    def _start(self, task: Task) -> None:
        if self._reached(task.id) < TaskState.TASK_STATE_STARTING:
            self._reach(task.id, TaskState.TASK_STATE_STARTING)
            asyncio.get_running_loop().call_later(self._start_s, self._run, task)

    def _run(self, task: Task) -> None:
        if self._reached(task.id) == TaskState.TASK_STATE_STARTING:
            self._reach(task.id, TaskState.TASK_STATE_RUNNING)
            if task.of_job:
                self._end_after(self._start_s, task.id, TaskState.TASK_STATE_COMPLETE)

    def _end_after(self, delay_s: float, task_id: str, state: TaskState.ValueType) -> None:
        def end() -> None:
            if self._reached(task_id) == TaskState.TASK_STATE_RUNNING:
                self._reach(task_id, state)

        asyncio.get_running_loop().call_later(delay_s, end)

    def _reached(self, task_id: str) -> TaskState.ValueType:
        return self._states.get(task_id, TaskState.TASK_STATE_ASSIGNED)

    def _reach(self, task_id: str, state: TaskState.ValueType) -> None:
        if self._reached(task_id) < min(state, TaskState.TASK_STATE_COMPLETE):
            self._states[task_id] = state
            self._report(task_id)

    def _report(self, task_id: str) -> None:
        self.reports.add(task_id, self._status(self._states[task_id]))
        self.has_updates.set()

    def _status(self, state: TaskState.ValueType) -> TaskStatus:
        status = TaskStatus(state=state, message="simulated")
        status.timestamp.FromNanoseconds(time.time_ns())
        if state == TaskState.TASK_STATE_FAILED:
            status.interrupted = True
            status.err = "Its simulated node was killed."
        return status

    def _forget(self, task_id: str) -> None:
        del self._states[task_id]
        self._stop_waiting(task_id)
        self.reports.forget(task_id)


def _without_shared_items(message: SessionMessage) -> SessionMessage:
    """Cut the message after the node's own items, which the leader sends first. Return a copy of that size."""
    own = list(takewhile(lambda item: item.WhichOneof("item") not in _SHARED_KINDS, message.set))
    del message.set[len(own) :]
    return SessionMessage.FromString(message.SerializeToString())
