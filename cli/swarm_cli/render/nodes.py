"""The table of nodes."""

import time
from collections.abc import Iterable, Mapping
from types import MappingProxyType

from swarm_api.ids import short_id
from swarm_api.naming import node_name
from swarm_api.node_claims import usable_resources
from swarm_api.objects_pb2 import Node, Reachability
from swarm_api.states import is_rebooting, is_restarting
from swarm_api.text.durations import duration
from swarm_api.text.enums import label
from swarm_api.text.sizes import cpus, size
from swarm_api.types_pb2 import NodeAvailability, NodeRole, NodeState

from swarm_cli.render.text import Cell, Column, Table

_COLUMNS = (
    Column("ID"),
    Column("HOSTNAME"),
    Column("STATUS"),
    Column("AVAILABILITY"),
    Column("MANAGER"),
    Column("ADDRESS", rank=1),
    Column("CPUS", right=True, rank=3),
    Column("MEMORY", right=True, rank=2),
    Column("FREE DISK", right=True, rank=6),
    Column("ENGINE", rank=4),
    Column("VERSION", rank=5),
)
NO_WARNINGS: Mapping[str, str] = MappingProxyType({})
_STATE_STYLES = {
    NodeState.NODE_STATE_READY: "green",
    NodeState.NODE_STATE_DOWN: "red",
    NodeState.NODE_STATE_DISCONNECTED: "yellow",
}


def node_table(
    nodes: Iterable[Node], own_id: str = "", warnings: Mapping[str, str] = NO_WARNINGS, *, in_order: bool = False
) -> Table:
    """One line for each node; `*` marks this machine's node; problems are in the last column.

    They are sorted by host name, unless they are `in_order`.
    """
    nodes = list(nodes) if in_order else sorted(nodes, key=lambda node: (node_name(node), node.id))
    notes = {node.id: " ".join(text for text in (note(node), warnings.get(node.id)) if text) for node in nodes}
    with_notes = any(notes.values())
    table = Table((*_COLUMNS, Column("NOTE", may_wrap=True)) if with_notes else _COLUMNS)
    for node in nodes:
        usable = usable_resources(node)
        row: list[str | Cell] = [
            f"{short_id(node.id)} *" if node.id == own_id else short_id(node.id),
            node_name(node),
            _status(node),
            label(NodeAvailability, node.spec.availability).capitalize(),
            Cell(manager(node), "red" if manager(node) == "Unreachable" else ""),
            node.status.address,
            cpus(usable.nano_cpus) if usable.nano_cpus else "-",
            size(usable.memory_bytes) if usable.memory_bytes else "-",
            size(node.description.disk.free_bytes) if node.description.HasField("disk") else "-",
            node.description.engine.version or "-",
            node.description.raftswarm_version or "-",
        ]
        table.add(*row, *([Cell(notes[node.id], "yellow")] if with_notes else []), of=node)
    return table


def _status(node: Node) -> Cell:
    if node.status.state == NodeState.NODE_STATE_READY and node.description.kernel_error:
        return Cell("Not ready", "red")
    return Cell(state(node), _STATE_STYLES.get(node.status.state, ""))


def state(node: Node) -> str:
    """`Ready`, `Down`, `Disconnected` or `Unknown`."""
    return label(NodeState, node.status.state).capitalize()


def manager(node: Node) -> str:
    """`Leader`, `Reachable`, `Unreachable`; empty for workers."""
    if not node.HasField("manager_status"):
        return "Joining" if node.spec.role == NodeRole.NODE_ROLE_MANAGER else ""
    if node.manager_status.leader:
        return "Leader"
    return label(Reachability, node.manager_status.reachability).capitalize()


def note(node: Node, now_s: float | None = None) -> str:
    """Why the node runs no tasks, or is down, and for how long."""
    now_s = time.time() if now_s is None else now_s
    if is_restarting(node) or is_rebooting(node):
        why = "Its daemon is stopped" if is_restarting(node) else "Down for maintenance"
        return f"{why}; it keeps its tasks for {duration(node.status.expected_by.seconds - now_s)} more."
    if node.status.state in (NodeState.NODE_STATE_DOWN, NodeState.NODE_STATE_DISCONNECTED):
        since = node.status.since.seconds
        down_for = duration(now_s - since)
        return f"{state(node)} for {down_for}. {node.status.message}" if since else node.status.message
    if node.description.kernel_error and not node.description.engine_error:
        return f"cannot run tasks: {node.description.kernel_error}"
    if node.description.disk.is_full:
        return "Its disk is full, so it gets no new tasks; 'swarm-cli system df' shows what takes it."
    if node.reboot.stage > node.reboot.STAGE_DUE and not node.description.engine_error:
        return "It has its turn in a reboot; if that has stopped, 'swarm-cli cluster reboot' continues it."
    return f"cannot run tasks: {node.description.engine_error}" if node.description.engine_error else ""
