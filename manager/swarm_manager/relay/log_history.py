"""The logs of present tasks and those that nodes keep of earlier ones, as one selection.

A name means what has it now.  Only if nothing does, it is looked for among the kept logs.  Their tasks and services may
be gone, so roles apply to the service's name that was stored with each.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from typing import NoReturn

from swarm_api.containers_pb2 import LogSelection, LogSource
from swarm_api.kinds import SERVICE, TASK, Stored
from swarm_api.naming import name_in_stack, node_name
from swarm_api.node_kept_logs_pb2 import ListKeptLogsRequest
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.states import is_over
from swarm_api.types_pb2 import Annotations, NodeState

from swarm_manager.control.permitted import require, sees
from swarm_manager.core.cluster.log_history import NodeLog, lacks_wanted_lines, worth_opening
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, sentence
from swarm_manager.relay.kept_logs import Found, KeptLogFinder
from swarm_manager.relay.log_selection import MIN_TASK_ID, TaskLogs, members, search_service_or_task, source_of
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.lookup import first_few, search, shown_name

_TASK_PREFIX = re.compile(rf"[0-9a-z]{{{MIN_TASK_ID},}}")

#: For a reader who resumes: whether it followed the log of this task, which has its last line at this time.
WasMeant = Callable[[str, int], bool]


class PresentAndKeptLogs:
    """The `Selection` of a caller who wants kept logs too. It is ready after `gather`."""

    route_ids: Sequence[str] = ()

    def __init__(self, view: View, wanted: LogSelection, was_meant: WasMeant | None = None) -> None:
        self._wanted = wanted
        self._was_meant = was_meant
        present, self._absent = _split(view, wanted)
        is_all_absent = _names_any(self._absent) and not _names_any(present)
        self._present = None if is_all_absent else TaskLogs(view, present)
        self.things: list[Stored] = list(self._present.things) if self._present else []
        self._services = {thing.id: thing for thing in self.things if isinstance(thing, Service)}
        self._service_names = set(map(shown_name, self._services.values()))
        self._has_period = wanted.history.HasField("since") or wanted.history.HasField("until")
        self._unnamed: list[NodeLog] = []
        self._stored_names: set[str] = set()
        self.gap = ""

    async def gather(self, view: View, finder: KeptLogFinder) -> None:
        """Ask the nodes. Raises NotFoundError for a name that means nothing there either."""
        request, found = self._request(view), Found()
        if request.owners or request.task_prefixes:
            has_other_logs = not _names_any(self._absent) and any(self.sources(view))
            found = await finder.find(request, has_other_logs=has_other_logs)
        self.gap = _gap([node for node in found.unasked if self._may_concern(node)])
        readable = [log for log in found.logs if _may_read(view, log.listed.service)]
        meant = [*filter(self._belongs_to_present, readable), *self._of_absent(view, readable)]
        unique = {log.listed.task_id: log for log in meant}
        if not self._services and all(task_id.startswith(tuple(request.task_prefixes)) for task_id in unique):
            self.gap = ""  # single tasks were wanted, and each is on one node
        self._unnamed = worth_opening(view, unique.values(), self._wanted.history)
        self.gap = " ".join([self.gap, *self._loss_warnings(view)]).strip()
        removed = {log.listed.service: log for log in self._unnamed if log.listed.service not in self._service_names}
        self.things += [_as_task(log) for log in removed.values()]  # for the audit log
        self._stored_names = {log.listed.service for log in self._unnamed}

    def check(self, view: View) -> None:
        if self._present:
            self._present.check(view)
        for name in self._stored_names:
            require(view, ["get"], "log", name)

    def sources(self, view: View) -> Iterator[LogSource]:
        """Yield the logs of present tasks and, the first time, the kept ones."""
        present = {source.id: source for source in self._present.sources(view)} if self._present else {}
        yield from present.values()
        kept, self._unnamed = self._unnamed, []
        for log in kept:
            if log.listed.task_id not in present and self.has_ended(view, log.listed.task_id):
                yield _source(view, log)

    def has_ended(self, view: View, log: str) -> bool:
        return log not in view.tasks or is_over(view.tasks[log])

    def is_complete(self, view: View) -> bool:
        return self._present is None or self._present.is_complete(view)

    def _request(self, view: View) -> ListKeptLogsRequest:
        history, stack = self._wanted.history, self._wanted.stack
        if history.HasField("tail") and history.tail == 0 and not _names_any(self._absent):
            return ListKeptLogsRequest()
        absent = [*self._absent.services, *self._absent.tasks]
        names = [name for text in absent for name in self._meanings(text)]
        names += [name.rpartition(".")[0] for name in names]
        names += self._service_names
        owners = {name for name in names if name and _may_read(view, name)}
        if stack and grants(view).may("get", "stack", stack):
            owners.add(stack)
        return ListKeptLogsRequest(owners=owners, task_prefixes=filter(_TASK_PREFIX.fullmatch, absent))

    def _loss_warnings(self, view: View) -> Iterator[str]:
        if cut := [log for log in self._unnamed if lacks_wanted_lines(log.listed, self._wanted.history)]:
            yield f"Earlier lines are missing: only the end of {_described(view, cut)} was kept."
        if lost := [log for log in self._unnamed if log.listed.lacks_end]:
            yield f"Lines are missing: all or the end of {_described(view, lost)} could not be kept."

    def _meanings(self, text: str) -> list[str]:
        project = self._wanted.history.project
        return [name_in_stack(project, text), text] if project else [text]

    def _may_concern(self, node: Node) -> bool:
        """Return False for a node that has been down for longer than the wanted services exist."""
        if self._has_period or _names_any(self._absent) or node.status.state != NodeState.NODE_STATE_DOWN:
            return True
        down_at_ns = node.status.since.ToNanoseconds()
        return any(service.meta.created_at.ToNanoseconds() <= down_at_ns for service in self._services.values())

    def _belongs_to_present(self, log: NodeLog) -> bool:
        if log.listed.service_id in self._services:
            return True
        if not log.listed.service_id:  # its container is still there
            return log.listed.service in self._service_names
        is_in_stack = bool(self._wanted.stack) and log.listed.stack == self._wanted.stack
        is_resumed = self._was_meant is not None and self._was_meant(log.listed.task_id, log.listed.last_ns)
        return (self._has_period or is_resumed) and (is_in_stack or log.listed.service in self._wanted.services)

    def _of_absent(self, view: View, logs: list[NodeLog]) -> Iterator[NodeLog]:
        for text in self._absent.services:
            yield from self._named(view, logs, text) or self._refuse(view, LogSelection(services=[text]))
        for text in self._absent.tasks:
            yield from self._named(view, logs, text) or self._refuse(view, LogSelection(tasks=[text]))
        if stack := self._absent.stack:
            of_stack = [log for log in logs if log.listed.stack == stack]
            yield from self._without_namesakes(of_stack) or self._refuse(view, LogSelection(stack=stack))

    def _named(self, view: View, logs: list[NodeLog], text: str) -> list[NodeLog]:
        """Return the logs of the service, the slot or the task that the text means."""
        for name in self._meanings(text):
            if named := [log for log in logs if name in (log.listed.service, _slot_name(view, log))]:
                return self._without_namesakes(named)
        if not _TASK_PREFIX.fullmatch(text):
            return []
        named = [log for log in logs if log.listed.task_id.startswith(text)]
        if len(named) > 1:
            raise BadRequestError(f"{text!r} means {len(named)} tasks: use a complete id")
        return named

    def _without_namesakes(self, logs: list[NodeLog]) -> list[NodeLog]:
        """Of services that had the same name, keep the last, unless the caller asks about a period."""
        if self._has_period:
            return logs
        oldest_first = sorted(logs, key=lambda log: log.listed.last_ns)
        last_ids = {log.listed.service: log.listed.service_id for log in oldest_first if log.listed.service_id}
        return [log for log in logs if log.listed.service_id in ("", last_ids.get(log.listed.service))]

    def _refuse(self, view: View, absent: LogSelection) -> NoReturn:
        """Raise the error that a caller gets who wants no kept logs, and add the nodes that were not asked."""
        try:
            TaskLogs(view, absent)
        except NotFoundError as error:
            raise NotFoundError(f"{sentence(str(error))} {self.gap}".rstrip()) from None
        raise AssertionError("the view has what it lacked")


def _split(view: View, wanted: LogSelection) -> tuple[LogSelection, LogSelection]:
    """Return the part of a selection that the cluster's state has, and the rest."""
    present, absent = LogSelection(follow=wanted.follow, history=wanted.history), LogSelection()
    for text in wanted.services:
        part = present if text and search_service_or_task(view, text) else absent
        part.services.append(text)
    for text in wanted.tasks:
        if text and search(view, TASK, text, sees(view)):
            present.tasks.append(text)
        elif text and search(view, SERVICE, text, sees(view)):  # as the name of a removed service would
            present.services.append(text)
        else:
            absent.tasks.append(text)
    if wanted.stack:
        part = present if members(view, wanted.stack) else absent
        part.stack = wanted.stack
    return present, absent


def _names_any(selection: LogSelection) -> bool:
    return bool(selection.services or selection.tasks or selection.stack)


def _may_read(view: View, service: str) -> bool:
    allowed = grants(view)
    is_visible = allowed.may("get", "service", service) or allowed.may("get", "task", service)
    return is_visible and allowed.may("get", "log", service)


def _gap(unasked: list[Node]) -> str:
    if not unasked:
        return ""
    names = first_few(sorted(map(node_name, unasked)))
    nodes = f"node {names} does" if len(unasked) == 1 else f"{len(unasked)} nodes ({names}) do"
    return f"Logs of earlier tasks may be missing: {nodes} not answer."


def _described(view: View, logs: list[NodeLog]) -> str:
    names = first_few(sorted({_slot_name(view, log) for log in logs}))
    return f"a log of {names}" if len(logs) == 1 else f"{len(logs)} logs of {names}"


def _slot_name(view: View, log: NodeLog) -> str:
    return f"{log.listed.service}.{log.listed.slot or view.name_of_node(log.node_id)}"


def _as_task(log: NodeLog) -> Task:
    return Task(
        id=log.listed.task_id,
        service_id=log.listed.service_id,
        service_annotations=Annotations(name=log.listed.service),
        slot=log.listed.slot,
        node_id=log.node_id,
    )


def _source(view: View, log: NodeLog) -> LogSource:
    source = source_of(view, _as_task(log))
    seconds, nanos = divmod(log.listed.first_ns, 10**9)
    source.begins = f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{nanos:09d}Z"
    return source
