"""The lists of the full-screen view: what is in them, in which order, and how a part of one looks."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import Node, Service, Task, UpdateStatus
from swarm_api.states import has_engine, is_wanted, problem_of, state_name
from swarm_api.types_pb2 import TaskState

from swarm_cli.render.events import event_style, rfc3339
from swarm_cli.render.nodes import node_table
from swarm_cli.render.services import service_table
from swarm_cli.render.tasks import node_name as name_of_node
from swarm_cli.render.tasks import task_table
from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.usage import ORDERS, Line, line_table
from swarm_cli.screen.feed import Data

_UNDER_WAY = (
    UpdateStatus.STATE_UPDATING,
    UpdateStatus.STATE_PAUSED,
    UpdateStatus.STATE_ROLLBACK_STARTED,
    UpdateStatus.STATE_ROLLBACK_PAUSED,
    UpdateStatus.STATE_CANARY,
)


@dataclass(frozen=True, slots=True)
class ObjectList:
    """A list.  All functions get the data that the rows are from, for what else they need."""

    title: str
    rows: Callable[[Data], Iterable[Any]]
    text: Callable[[Any, Data], str]  #: what a filter looks at
    table: Callable[[Sequence[Any], Data], Table]  #: of the rows that are visible
    orders: Mapping[str, Callable[[Any, Data], Any]]  #: sort keys; the first is the usual one

    def select(self, data: Data, order: str, wanted: str) -> list[Any]:
        """The rows that have all words of `wanted`, in this order."""
        words = wanted.lower().split()
        found = [row for row in self.rows(data) if _has(words, self.text(row, data))] if words else [*self.rows(data)]
        key = self.orders[order]
        return sorted(found, key=lambda row: key(row, data))


def _has(words: Sequence[str], text: str) -> bool:
    text = text.lower()
    return all(word in text for word in words)


def id_of(row: Any) -> object:
    """What a row is known by when the list is read again."""
    if isinstance(row, Line):
        return row.use.task_id
    return row.position if isinstance(row, ClusterEvent) else row.id


def _node_is_well(node: Node, data: Data) -> bool:
    return has_engine(node) and node.id not in data.nodes.warnings


def _service_is_well(service: Service, data: Data) -> bool:
    progress = data.services.progress[service.id]
    return not progress.failed and progress.running + progress.completed >= progress.wanted


def _trouble(task: Task) -> int:
    """0 for tasks that should run and do not, and more for those that need less attention."""
    is_running = task.status.state == TaskState.TASK_STATE_RUNNING and not (
        task.status.unready or task.status.unhealthy
    )
    if is_wanted(task):
        return 2 if is_running and not task.proof.awaited_ports else 0
    return 1 if problem_of(task.status) else 3


def _task_text(task: Task, data: Data) -> str:
    node = name_of_node(task.node_id, data.node_of)
    return f"{task.id} {task_name(task, node)} {node} {state_name(task.status.state)} {problem_of(task.status)}"


def _event_table(events: Sequence[ClusterEvent], _: Data) -> Table:
    table = Table([Column("TIME (UTC)"), Column("EVENT", may_wrap=True)])
    for event in events:
        table.add(rfc3339(event.at)[11:19], Cell(event.message, event_style(event)))
    return table


def _service_text(service: Service, _: Data) -> str:
    return f"{service.id} {service.spec.annotations.name} {service.spec.task.container.image}"


def _services(services: Sequence[Service], data: Data) -> Table:
    return service_table(services, data.services.progress, in_order=True)


_SERVICE_ORDERS: Mapping[str, Callable[[Any, Data], Any]] = {
    "by name": lambda one, _: one.spec.annotations.name,
    "problems first": lambda one, data: (_service_is_well(one, data), one.spec.annotations.name),
    "newest first": lambda one, _: -one.meta.updated_at.ToNanoseconds(),
}
NODES = ObjectList(
    "Nodes",
    lambda data: data.nodes.nodes,
    lambda one, data: f"{one.id} {node_name(one)} {one.status.address} {data.nodes.warnings.get(one.id, '')}",
    lambda nodes, data: node_table(nodes, "", data.nodes.warnings, in_order=True),
    {
        "by name": lambda one, _: node_name(one),
        "problems first": lambda one, data: (_node_is_well(one, data), node_name(one)),
    },
)
SERVICES = ObjectList("Services", lambda data: data.services.services, _service_text, _services, _SERVICE_ORDERS)
TASKS = ObjectList(
    "Tasks",
    lambda data: data.tasks,
    _task_text,
    lambda tasks, data: task_table(tasks, data.node_of),
    {
        "by name": lambda *_: 0,  # as they were read
        "problems first": lambda one, _: _trouble(one),
        "newest first": lambda one, _: -one.meta.created_at.ToNanoseconds(),
        "by node": lambda one, _: one.node_id,
    },
)
UPDATES = ObjectList(
    "Updates",
    lambda data: (one for one in data.services.services if one.update_status.state in _UNDER_WAY),
    _service_text,
    _services,
    _SERVICE_ORDERS,
)
USAGE = ObjectList(
    "Usage",
    lambda data: data.usage.tasks(),
    lambda one, _: f"{one.name} {one.node}",
    lambda lines, _: line_table("task", lines),
    {f"by {name}": lambda one, _, key=key: key(one) for name, key in sorted(ORDERS.items())},
)
EVENTS = ObjectList(
    "Events", lambda data: list(data.events), lambda one, _: one.message, _event_table, {"newest first": lambda *_: 0}
)
LISTS = (NODES, SERVICES, TASKS, UPDATES, USAGE, EVENTS)
