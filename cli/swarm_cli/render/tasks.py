"""The table of tasks."""

from collections.abc import Iterable, Mapping

from swarm_api import naming
from swarm_api.ids import short_id
from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec.task_template import container_fields
from swarm_api.states import (
    READY_TO_START,
    fails_checks,
    is_failure,
    is_over,
    is_wanted,
    message_of,
    problem_of,
    state_name,
)
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NodeState, PortConfig, TaskState

from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.units import ago

_COLUMNS = (
    Column("ID"),
    Column("NAME"),
    Column("IMAGE", rank=3),
    Column("NODE"),
    Column("DESIRED STATE", rank=1),
    Column("CURRENT STATE"),
    Column("ERROR", may_wrap=True),
    Column("PORTS", rank=4),
)
_LONG, _SHORT = 200, 80  # characters of an error: of the last one in a slot, and of those before it
_FAULT = "replaced: its node had a network problem"
_STYLES = {
    TaskState.TASK_STATE_RUNNING: "green",
    TaskState.TASK_STATE_COMPLETE: "green",
    TaskState.TASK_STATE_FAILED: "red",
    TaskState.TASK_STATE_REJECTED: "red",
    TaskState.TASK_STATE_ORPHANED: "red",
    TaskState.TASK_STATE_SHUTDOWN: "dim",
}


def task_table(
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    *,
    whole: bool = False,
    now_s: float | None = None,
    hidden: Iterable[Task] = (),
) -> Table:
    """One line for each task; as in Docker, `\\_` marks tasks that were replaced.

    When a service's tasks have several versions, as during an update or a canary, a column says which are new.
    A task that does not run yet shows the error of the one that it replaces, if that is among the `hidden`.
    """
    tasks = list(tasks)
    outdated = _outdated(tasks)
    with_version = bool(outdated)
    table = Table((*_COLUMNS[:3], Column("VERSION", rank=2), *_COLUMNS[3:]) if with_version else _COLUMNS)
    evaded = {task.replaces for task in tasks if task.evades_network_fault}
    failed = {task.id: task for task in hidden if is_failure(task.status)}
    previous = None
    explained = set()  # slots whose last error is in the table
    for task in tasks:
        slot = (task.service_id, task.slot, "" if task.slot else task.node_id)
        is_of_update = is_wanted(task) and task.service_id in outdated
        age = "old" if task.spec_version.index in outdated.get(task.service_id, ()) else "new"
        version = [age if is_of_update else ""] if with_version else []
        name = naming.task_name(task, node_name(task.node_id, nodes) or short_id(task.id))
        loss = _loss(task, nodes) or (_FAULT if task.id in evaded and not task.status.err else "")
        reported = _reported_state(task, now_s)
        most = _SHORT if slot in explained else _LONG
        reason = Cell(loss or why(task, whole=whole, most=most), "red" if loss or task.status.err else "")
        if not loss and task.replaces in failed and _is_restarting(task):
            last_try = f"last try: {why(failed[task.replaces], whole=whole)}"
            reason = Cell("; ".join(filter(None, (reason.text, last_try))), "red")
        table.add(
            task.id if whole else short_id(task.id),
            f" \\_ {name}" if slot == previous else name,
            short_image(task.spec.container.image) if not whole else task.spec.container.image,
            *version,
            node_name(task.node_id, nodes),
            state_name(task.desired_state).capitalize(),
            Cell("Unknown", "red") if is_wanted(task) and _loss(task, nodes) else reported,
            reason,
            ports(task),
            of=task,
        )
        previous = slot
        if task.status.err:
            explained.add(slot)
    return table


def _is_restarting(task: Task) -> bool:
    return TaskState.TASK_STATE_ASSIGNED <= task.status.state < TaskState.TASK_STATE_RUNNING


def _outdated(tasks: Iterable[Task]) -> dict[str, set[int]]:
    """By service, the versions of tasks that should run whose containers differ from those of the newest version."""
    samples: dict[str, dict[int, Task]] = {}
    for task in filter(is_wanted, tasks):
        samples.setdefault(task.service_id, {})[task.spec_version.index] = task
    outdated: dict[str, set[int]] = {}
    for service_id, by_version in samples.items():
        newest = container_fields(by_version[max(by_version)].spec)
        if old := {version for version, task in by_version.items() if container_fields(task.spec) != newest}:
            outdated[service_id] = old
    return outdated


def _reported_state(task: Task, now_s: float | None) -> Cell:
    status = task.status
    state, since, style = state_name(status.state).capitalize(), status.timestamp, _STYLES.get(status.state, "yellow")
    if status.container.paused and not is_over(task):
        state = "Paused"
    elif fails_checks(status):
        state, since, style = "Unhealthy", status.readiness_changed_at, "red"
    elif status.unready:
        state, since, style = "Unready", status.readiness_changed_at, "yellow"
    elif task.proof.awaited_ports and not is_over(task):
        style = "yellow"
    return Cell(f"{state} {ago(since, now_s)}".strip(), style)


def _loss(task: Task, nodes: Mapping[str, Node]) -> str:
    """Why the task's state is only the last that was reported; empty: it is current."""
    node = nodes.get(task.node_id)
    is_lost = node is not None and node.status.state == NodeState.NODE_STATE_DOWN and not is_over(task)
    return "its node is down" if is_lost else ""


def node_name(node_id: str, nodes: Mapping[str, Node]) -> str:
    """The node's host name; its id when it is gone; empty for no node."""
    node = nodes.get(node_id)
    return naming.node_name(node) if node is not None else short_id(node_id)


def short_image(image: str) -> str:
    """An image without its digest."""
    return image.partition("@")[0]


def why(task: Task, *, whole: bool = False, most: int = _LONG) -> str:
    """Why a task does not run: the error, or the reason for waiting; at most so many characters, or the whole."""
    text = problem_of(task.status)
    if task.set_aside:  # its message has a command, so it is never cut
        return "; ".join(filter(None, (text, task.status.message)))
    is_unproven = task.proof.HasField("overdue_at") or (task.proof.awaited_ports and not is_over(task))
    if not text and (is_unproven or task.status.state < TaskState.TASK_STATE_RUNNING):
        text = " ".join(message_of(task.status).split())
        text = "" if text == READY_TO_START else text
    # The scheduler's reasons end with commands, and half a command may do something else.
    whole = whole or task.status.state == TaskState.TASK_STATE_PENDING
    return text if whole or len(text) <= most else f"{text[: most - 1]}…"


def ports(task: Task) -> str:
    """The ports published on the task's own node."""
    return ports_text(task.status.host_ports)


def ports_text(ports: Iterable[PortConfig]) -> str:
    """`*:8080->80/tcp, *:9000-9005->80/tcp`: ports that follow each other are one range."""
    ranges: list[list[PortConfig]] = []
    for port in ports:
        if ranges and _continues(ranges[-1], port):
            ranges[-1].append(port)
        else:
            ranges.append([port])
    return ", ".join(_range_text(one[0], one[-1]) for one in ranges)


def _continues(before: list[PortConfig], port: PortConfig) -> bool:
    """Whether a port extends a range, whose targets are all the same or go up with it."""
    first, last = before[0], before[-1]
    step = port.target_port - last.target_port
    return (
        last.published_port != 0
        and port.published_port == last.published_port + 1
        and (port.protocol, port.host_ip) == (last.protocol, last.host_ip)
        and step in (0, 1)
        and last.target_port - first.target_port == step * (len(before) - 1)
    )


def _range_text(first: PortConfig, last: PortConfig) -> str:
    published = _span(first.published_port, last.published_port) if first.published_port else "?"
    target = f"{_span(first.target_port, last.target_port)}/{label(PortConfig.Protocol, first.protocol)}"
    return f"{_address_text(first.host_ip)}:{published}->{target}"


def _address_text(host_ip: str) -> str:
    if host_ip in ("", "0.0.0.0", "::"):  # noqa: S104 - only shown
        return "*"
    return f"[{host_ip}]" if ":" in host_ip else host_ip


def _span(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"
