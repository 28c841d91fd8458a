"""Which logs a caller has asked for, and may read."""

from collections.abc import Iterator, Sequence
from typing import Protocol

from swarm_api.containers_pb2 import LogSelection, LogSource
from swarm_api.kinds import NODE, SERVICE, STACK, TASK, Stored, kind_of
from swarm_api.naming import STACK_LABEL, node_name
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_over
from swarm_api.types_pb2 import ERROR_REASON_LOG_REMOVED, NodeRole, TaskState

from swarm_manager.control.permitted import find, require, sees
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.lookup import search

MIN_TASK_ID = 6  # characters: a missing service `db` must not mean a task whose id begins so


class Selection(Protocol):
    """Some logs.  To make one raises NotFoundError, DeniedError, and BadRequestError when nothing is selected."""

    route_ids: Sequence[str]  # whose requests an access log may show
    gap: str  # why there may be more logs than `sources` knows, as a sentence

    @property
    def things(self) -> list[Stored]:
        """What the caller named."""

    def check(self, view: View) -> None:
        """Raise DeniedError unless the caller may read all these logs."""

    def sources(self, view: View) -> Iterator[LogSource]:
        """The logs that there are now."""

    def has_ended(self, view: View, log: str) -> bool:
        """Whether nothing is added to the log any more; NotFoundError when it is gone."""

    def is_complete(self, view: View) -> bool:
        """Whether no other log can join these."""


class TaskLogs:
    """The logs of the containers of services or tasks."""

    route_ids: Sequence[str] = ()
    gap = ""

    def __init__(self, view: View, wanted: LogSelection) -> None:
        self._stack = wanted.stack
        self._follows = wanted.follow
        self._wants_history = wanted.HasField("history")
        self.things: list[Stored] = [
            search_service_or_task(view, name) or find(view, SERVICE, name) for name in wanted.services
        ]
        self.things += [find(view, TASK, text) for text in wanted.tasks]
        self._named = list(self.things)
        if self._stack:
            self.things += members(view, self._stack)
            if not self.things:
                raise RefusedError(f"the stack {find(view, STACK, self._stack).annotations.name} has no services")
        if not self.things:
            raise BadRequestError("which logs? name a service, a stack or a task")
        self.check(view)

    def check(self, view: View) -> None:
        for thing in self.things:
            require(view, ["get"], "log", permission_name(thing))

    def sources(self, view: View) -> Iterator[LogSource]:
        for thing in self._now(view):
            found = self._tasks_of(view, thing) if isinstance(thing, Service) else (thing,)
            yield from (source_of(view, task) for task in found if isinstance(task, Task) and _has_log(task))

    def _tasks_of(self, view: View, service: Service) -> Iterator[Task]:
        """Leave out those from before a stop without `history`: a script may wait for a line of the present run."""
        tasks = view.tasks_of_service(service.id).values()
        return (task for task in tasks if self._wants_history or not (task.before_stop and is_over(task)))

    def has_ended(self, view: View, log: str) -> bool:
        task = view.tasks.get(log)
        if task is None:
            raise NotFoundError("The task was removed, and its log with it.", reason=ERROR_REASON_LOG_REMOVED)
        return is_over(task)

    def is_complete(self, view: View) -> bool:
        return not self._follows or not any(_may_get_tasks(view, thing) for thing in self._now(view))

    def _now(self, view: View) -> list[Stored]:
        """The things as they are now; a stack may have got other services."""
        kinds = ((kind_of(thing).number, thing.id) for thing in self._named)
        named = [found for kind, thing_id in kinds if (found := view.get(kind, thing_id)) is not None]
        return named + members(view, self._stack) if self._stack else named


class NodeLogs:
    """The logs of Raftswarm's own programs.  They may name anything, so they are for those who run the nodes."""

    route_ids: Sequence[str] = ()
    gap = ""

    def __init__(self, view: View, wanted: LogSelection) -> None:
        self._nodes = [find(view, NODE, name) for name in wanted.nodes]
        self._is_network = wanted.network
        if not self._nodes:
            raise BadRequestError("which logs? name a node")
        self.check(view)

    @property
    def things(self) -> list[Stored]:
        return list(self._nodes)

    def check(self, view: View) -> None:
        for node in self._nodes:
            require(view, ["update"], "node", permission_name(node))

    def sources(self, view: View) -> Iterator[LogSource]:
        del view
        for node in self._nodes:
            yield _program(node, "network" if self._is_network else "worker")
            if node.role == NodeRole.NODE_ROLE_MANAGER and not self._is_network:
                yield _program(node, "manager")

    def has_ended(self, view: View, log: str) -> bool:
        del view, log
        return False

    def is_complete(self, view: View) -> bool:
        del view
        return True


def members(view: View, stack: str) -> list[Stored]:
    """Return the stack's services whose logs the caller may read."""
    services = (one for one in view.services.values() if one.spec.annotations.labels.get(STACK_LABEL) == stack)
    return [service for service in services if grants(view).may("get", "log", permission_name(service))]


def search_service_or_task(view: View, name: str) -> Stored | None:
    """Return what the name means. As in Docker, a task may stand where a service is expected."""
    found: Stored | None = search(view, SERVICE, name, sees(view))
    if found is None and ("." in name or len(name) >= MIN_TASK_ID):
        found = search(view, TASK, name, sees(view))
    return found


def _program(node: Node, name: str) -> LogSource:
    return LogSource(id=f"{node.id}/{name}", service=name, node_id=node.id, node=node_name(node))


def _has_log(task: Task) -> bool:
    """Whether it has, or had, a container that was started."""
    return bool(task.status.container.container_id) and task.status.state >= TaskState.TASK_STATE_STARTING


def _may_get_tasks(view: View, thing: Stored) -> bool:
    if not isinstance(thing, Service):
        return isinstance(thing, Task) and not _has_log(thing) and not is_over(thing)
    if thing.pending_delete:
        return False
    if thing.spec.HasField("schedule"):
        return True
    if not is_job(thing.spec):
        return not _has_finished(view, thing)
    now = progress(view, thing.id)
    return now.completed + now.failed < now.wanted


def _has_finished(view: View, service: Service) -> bool:
    """Return whether all its tasks have ended by themselves, and neither a restart nor an update replaces them."""
    if not all(map(is_over, view.tasks_of_service(service.id).values())):
        return False
    now = progress(view, service.id)
    return now.verdict != now.VERDICT_WAITING and 0 < now.wanted <= now.finished + now.failed


def source_of(view: View, task: Task) -> LogSource:
    """Describe a task's log."""
    return LogSource(
        id=task.id,
        service=task.service_annotations.name,
        slot=task.slot,
        node_id=task.node_id,
        node=view.name_of_node(task.node_id),
    )
