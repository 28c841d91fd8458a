"""What containers use, as a table and as data: for each task, or summed for services and nodes."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from swarm_api.containers_pb2 import ContainerUsage, NodeUsage
from swarm_api.text.plain_data import to_data
from swarm_api.text.sizes import size

from swarm_cli.render.text import Column, Table

_SUMMED = ("cpus", "memory_bytes", "received_bytes", "sent_bytes", "read_bytes", "written_bytes", "processes")
Figure = tuple[Column, Callable[[ContainerUsage], str]]
_LIMIT: Figure = (
    Column("LIMIT", right=True, rank=1),
    lambda use: size(use.memory_limit_bytes) if use.memory_limit_bytes else "-",
)
_FIGURES: tuple[Figure, ...] = (
    (Column("CPU %", right=True), lambda use: f"{use.cpus * 100:.1f}"),
    (Column("MEMORY", right=True), lambda use: size(use.memory_bytes)),
    _LIMIT,
    (Column("NET I/O", rank=2), lambda use: f"{size(use.received_bytes)} / {size(use.sent_bytes)}"),
    (Column("BLOCK I/O", rank=3), lambda use: f"{size(use.read_bytes)} / {size(use.written_bytes)}"),
    (Column("PIDS", right=True, rank=4), lambda use: str(use.processes)),
)
#: Sort keys for lines.
ORDERS: dict[str, Callable[["Line"], Any]] = {
    "name": lambda line: (line.name, line.node),
    "cpu": lambda line: (-line.use.cpus, line.name),
    "memory": lambda line: (-line.use.memory_bytes, line.name),
}


@dataclass(slots=True)
class ClusterUsage:
    """The last answer of each node, by its name."""

    answers: dict[str, NodeUsage] = field(default_factory=dict)

    def take(self, answer: NodeUsage) -> None:
        """Replace what the node answered before."""
        self.answers[answer.node] = answer

    @property
    def problems(self) -> list[str]:
        """A sentence for each node that cannot be asked."""
        failed = (answer for answer in list(self.answers.values()) if answer.problem)
        return [f"{answer.node} is missing: {answer.problem}" for answer in failed]

    def tasks(self) -> Iterator["Line"]:
        """A line for each task."""
        for name, answer in list(self.answers.items()):  # another thread may take answers
            yield from (Line(one.name, name, one) for one in answer.containers)

    def sums(self, by: str) -> Iterator["Line"]:
        """A line for each `service` or `node`."""
        found: dict[str, list[ContainerUsage]] = {}
        for line in self.tasks():
            found.setdefault(line.node if by == "node" else line.use.service, []).append(line.use)
        for name, uses in found.items():
            yield Line(name, "", _sum(uses), len(uses))


@dataclass(frozen=True, slots=True)
class Line:
    """What a task uses, or so many tasks together."""

    name: str
    node: str
    use: ContainerUsage
    tasks: int = 1


def _sum(uses: Iterable[ContainerUsage]) -> ContainerUsage:
    total = ContainerUsage()
    for use in uses:
        for name in _SUMMED:
            setattr(total, name, getattr(total, name) + getattr(use, name))
    return total


def usage_table(usage: ClusterUsage, by: str, sort: str) -> Table:
    """The lines of tasks, or of services or nodes, in the order that `sort` says."""
    return line_table(by, sorted(usage.tasks() if by == "task" else usage.sums(by), key=ORDERS[sort]))


def line_table(by: str, lines: Iterable[Line]) -> Table:
    """These lines, of tasks or of what else `by` says."""
    is_sum = by != "task"
    figures = [one for one in _FIGURES if not (is_sum and one is _LIMIT)]  # several limits say nothing about a sum
    place = Column("TASKS", right=True) if is_sum else Column("NODE")
    table = Table((Column(by.upper()), place, *(column for column, _ in figures)))
    for line in lines:
        where = str(line.tasks) if is_sum else line.node
        table.add(line.name, where, *(show(line.use) for _, show in figures), of=line.use)
    return table


def usage_data(usage: ClusterUsage) -> dict[str, Any]:
    """All of it: tasks, the sums of services and nodes, and what is missing."""
    return {
        "tasks": [{**to_data(line.use), "node": line.node} for line in usage.tasks()],
        "services": [_sum_data(line) for line in usage.sums("service")],
        "nodes": [_sum_data(line) for line in usage.sums("node")],
        "problems": usage.problems,
    }


def _sum_data(line: Line) -> dict[str, Any]:
    return {"name": line.name, "tasks": line.tasks, **{name: getattr(line.use, name) for name in _SUMMED}}
