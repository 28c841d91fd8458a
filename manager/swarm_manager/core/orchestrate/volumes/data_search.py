"""What to ask nodes about data that no task is about to look at.  `leader/data_finder.py` asks them."""

from bisect import bisect_left
from collections.abc import Iterable

from swarm_api.kinds import VOLUME, is_removed, name_of
from swarm_api.objects_pb2 import Node, Volume
from swarm_api.states import has_engine, is_folder, is_moving
from swarm_api.types_pb2 import NODE_STATE_READY, NODE_STATE_UNKNOWN, FoundData

from swarm_manager.core.data.copies import BLOCKED, Copy, copy_on
from swarm_manager.core.data.folders import is_tied
from swarm_manager.core.orchestrate.volumes.found_data import note_found, strays
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def questions(view: View) -> dict[str, set[str]]:
    """Return the names to look for, by node: copies that are blocked or lack an id, and those of lost nodes."""
    if not view.volumes:
        return {}
    nodes = sorted(filter(has_engine, view.nodes.values()), key=lambda node: ns(node.meta.created_at))
    by_address = {node.status.address: node for node in nodes}
    asked: dict[str, set[str]] = {node.id: set() for node in nodes}
    for volume in filter(_is_at_rest, view.volumes.values()):
        node_ids = {copy.node_id for copy in volume.data if _is_in_doubt(volume, copy)}
        if lost := list(strays(view, volume)):
            first = bisect_left(nodes, min(since for _, since, _ in lost), key=lambda node: ns(node.meta.created_at))
            heirs = [*nodes[first:], *(by_address[address] for *_, address in lost if address in by_address)]
            node_ids |= {node.id for node in heirs} - {copy.node_id for copy in volume.data}
        for node_id in node_ids & asked.keys():
            asked[node_id].add(name_of(volume))
    return {node_id: names for node_id, names in asked.items() if names}


def answered(view: View, node_id: str, answers: Iterable[FoundData]) -> list[Volume]:
    """Return the volumes that a node's answers change.  `view` is the state from before it was asked."""
    changed = []
    for name, found in {found.name: found for found in answers}.items():
        if (known := view.named(VOLUME, name)) is None:
            continue
        copy = copy_on(known, node_id)
        if found.id or (copy is not None and copy.id):  # only a task can tell whether one without an id is needed
            note_found(view, volume := copy_of(known), node_id, found)
            if volume != known:
                changed.append(volume)
    return changed


def newcomers(view: View) -> set[str]:
    """Return the nodes that may be a lost node's machine, and have yet to answer whether they bring its data."""
    present = (node for node in view.nodes.values() if node.status.state in (NODE_STATE_UNKNOWN, NODE_STATE_READY))
    unasked = [node for node in present if not node.is_searched]
    found: set[str] = set()
    for volume in view.volumes.values():
        for _, since_ns, _ in strays(view, volume):
            later = (node for node in unasked if ns(node.meta.created_at) > since_ns)
            found.update(node.id for node in later if copy_on(volume, node.id) is None)
    return found


def searched(view: View, node_id: str) -> Node | None:
    """Return the node as it is stored once its answers are; None if nothing waits for them."""
    if node_id not in newcomers(view):
        return None
    node = copy_of(view.nodes[node_id])
    node.is_searched = True
    return node


def _is_at_rest(volume: Volume) -> bool:
    return not is_moving(volume) and not is_removed(volume)


def _is_in_doubt(volume: Volume, copy: Copy) -> bool:
    lacks_kind = is_folder(volume) and (is_tied(copy) or bool(copy.original_id)) and not copy.path_kind
    return copy.state in BLOCKED or not copy.id or lacks_kind
