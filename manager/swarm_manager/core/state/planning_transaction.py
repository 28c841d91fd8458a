"""The planner's working copy of the state: each pass sees what the passes before it decided."""

from collections.abc import Iterator, Mapping
from typing import TypeVar

from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import KINDS, Stored
from swarm_api.objects_pb2 import (
    OBJECT_KIND_NETWORK,
    OBJECT_KIND_NODE,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_TASK,
    OBJECT_KIND_VOLUME,
    ObjectKind,
    Task,
    TaskStatus,
)
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import TaskState

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones, ns, only_utc
from swarm_manager.core.state.transaction import Transaction

M = TypeVar("M", bound=Message)

#: The kinds a plan writes. An object comes after those it refers to, so that each prefix of a plan is a valid state.
_WRITE_ORDER: tuple[ObjectKind.ValueType, ...] = (
    OBJECT_KIND_NODE,
    OBJECT_KIND_NETWORK,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_VOLUME,
    OBJECT_KIND_TASK,
)


class PlanningTransaction(Transaction):
    """A transaction that records which objects were written and which services to plan again at a later time.

    `now` is the cluster clock, on which all durations are measured.  Only schedules follow the wall clock.
    """

    __slots__ = ("_drafts", "_written", "base", "fresh_ids", "now", "now_ns", "suspects", "wakes_ns", "zone_of")

    def __init__(
        self, base: View, now: Timestamp, ids: Iterator[str], zone_of: Zones = only_utc, wall_ahead_ns: int = 0
    ) -> None:
        super().__init__(base)
        self.base = base
        self.now = now
        self.now_ns = ns(now)
        self.clock_ns = max(self.clock_ns, self.now_ns)  # as it will be when the plan is applied
        self.wall_ahead_ns = wall_ahead_ns
        self.fresh_ids = ids
        self.zone_of = zone_of
        self.suspects: frozenset[str] = frozenset()  # nodes that seem dead, but are not down yet
        self._written: dict[int, dict[str, None]] = {kind: {} for kind in _WRITE_ORDER}
        self._drafts: dict[str, Change] = {}
        #: When to plan each service again, in nanoseconds since the epoch.
        self.wakes_ns: dict[str, int] = {}

    def put(self, kind: int, obj: Stored) -> None:
        self._written[kind][obj.id] = None
        super().put(kind, obj)

    def put_last(self, kind: int, obj: Stored) -> None:
        """Store the object, and order its change after those of its kind that are written already."""
        self._written[kind].pop(obj.id, None)
        self.put(kind, obj)

    def delete(self, kind: int, object_id: str) -> None:
        self._written[kind][object_id] = None
        super().delete(kind, object_id)

    def wake(self, service_id: str, at_ns: int) -> None:
        """Request another plan of the service at `at_ns`; the earliest request counts."""
        self.wakes_ns[service_id] = min(at_ns, self.wakes_ns.get(service_id, at_ns))

    @property
    def wall_ns(self) -> int:
        """The time on the leader's wall clock."""
        return self.now_ns + self.wall_ahead_ns

    # Tasks

    def written_tasks(self) -> list[Task]:
        """The tasks that this transaction has created or changed."""
        return list(filter(None, map(self.tasks.get, self._written[OBJECT_KIND_TASK])))

    def copy_task(self, task: Task, new_id: str = "") -> Task:
        """A copy of the task to change and then store; with `new_id` it becomes another task.

        The copy is part of the `Change` that will carry it: a plan of 100,000 tasks copies each of them once.
        """
        change = Change()
        copy = change.object.task
        copy.CopyFrom(task)
        if new_id:
            copy.id = new_id
        self._drafts[new_id or task.id] = change
        return copy

    def assign_tasks(self, tasks_by_node: Mapping[str, Mapping[str, Task]]) -> None:
        self._written[OBJECT_KIND_TASK].update(dict.fromkeys(i for tasks in tasks_by_node.values() for i in tasks))
        super().assign_tasks(tasks_by_node)

    def set_desired(self, task: Task, state: TaskState.ValueType) -> Task:
        """The task with its desired state moved forward to `state`; the same task if it is there already."""
        if task.desired_state >= state:
            return task
        new = self.copy_task(task)
        new.desired_state = state
        self.put(OBJECT_KIND_TASK, new)
        return new

    def set_status(
        self,
        task: Task,
        state: TaskState.ValueType,
        message: str,
        err: str = "",
        waiting_for: TaskStatus.WaitingFor.ValueType = TaskStatus.WAITING_FOR_NOTHING,
    ) -> Task:
        """The task with an observed state that the manager itself sets; the same task if nothing changes."""
        status = task.status
        if (status.state, status.message, status.err, status.waiting_for) == (state, message, err, waiting_for):
            return task
        new = self.copy_task(task)
        if status.state != state:
            new.status.timestamp.CopyFrom(self.now)
        new.status.state = state
        new.status.message = message
        new.status.unhealthy = new.status.unready = False
        new.status.err = err
        new.status.waiting_for = waiting_for
        self.put(OBJECT_KIND_TASK, new)
        return new

    def set_waiting(self, task: Task, waiting_for: TaskStatus.WaitingFor.ValueType, reason: str) -> Task:
        """The task as PENDING, with what it waits for and why; the same task if nothing changes."""
        return self.set_status(task, TaskState.TASK_STATE_PENDING, "", reason, waiting_for)

    # The result

    def changes(self) -> list[Change]:
        """The difference from the base, with the versions it was decided on.

        New tasks come after all other writes, deletions last: each prefix of the list leaves a valid state.
        """
        written: list[Change] = []
        new_tasks: list[Change] = []
        deletions: list[Change] = []
        for kind in _WRITE_ORDER:
            before, after = (getattr(view, KINDS[kind].plural) for view in (self.base, self))
            for object_id in self._written[kind]:
                old, new = before.get(object_id), after.get(object_id)
                if old == new:
                    continue
                version = 0 if old is None else old.meta.version.index
                if new is None:
                    deletion = Change(kind=kind, id=object_id, delete=True, expected_version=version)
                    (written if _is_waiting_run(old) else deletions).append(deletion)
                    continue
                change = self._change_with(kind, object_id, new)
                change.expected_version = version
                (new_tasks if old is None and kind == OBJECT_KIND_TASK else written).append(change)
        return [*written, *new_tasks, *reversed(deletions)]

    def _change_with(self, kind: ObjectKind.ValueType, object_id: str, new: Stored) -> Change:
        change = self._drafts.get(object_id)
        if change is None or change.object.task is not new:
            change = Change()
            getattr(change.object, KINDS[kind].noun).CopyFrom(new)
        change.kind = kind
        change.id = object_id
        return change


def _is_waiting_run(deleted: Stored) -> bool:
    """Say whether it is a job's task without a node. The next run takes its slot without naming it as replaced."""
    if not isinstance(deleted, Task):
        return False
    return deleted.of_job and deleted.status.state < TaskState.TASK_STATE_ASSIGNED
