"""What the nodes and the records say of a path, whichever service or container used it."""

from functools import cached_property

from swarm_api.kinds import VOLUME, name_of
from swarm_api.spec.host_paths import is_below, with_parents
from swarm_api.types_pb2 import PATH_KIND_SHARED

from swarm_manager.core.data.copies import Copy, copies_of
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.state.snapshot import View

_NAMED_NODES = 5  # in one sentence

Nodes = frozenset[str]


class PathFacts:
    """One path on all nodes."""

    def __init__(self, view: View, survey: Survey, path: str) -> None:
        self.path = path
        self._view = view
        self.answered = frozenset(node_id for node_id in survey if node_id in view.nodes)
        self.found = frozenset(node_id for node_id in self.answered if path in survey[node_id].paths)
        self.shared = frozenset(node_id for node_id in self.answered if path in survey[node_id].shared_paths)
        self.seen = {node_id: data for node_id in self.found for data in survey[node_id].found if data.name == path}
        self.empty = frozenset(node_id for node_id, data in self.seen.items() if data.is_empty)
        self.filled = self.found - self.empty

    @cached_property
    def written_inside(self) -> Nodes:
        """The nodes on which a folder inside this one is written."""
        names = map(name_of, self._view.volumes.values())
        inner = (name for name in names if name != self.path and is_below(name, self.path))
        return frozenset(copy.node_id for name in inner for copy in written_copies(self._view, name))

    @cached_property
    def written_around(self) -> Nodes:
        """The nodes of the nearest written folder that contains this one."""
        for parent in list(with_parents(self.path))[1:]:
            if copies := written_copies(self._view, parent):
                return frozenset(copy.node_id for copy in copies)
        return frozenset()


def written_copies(view: View, path: str) -> list[Copy]:
    """Return the copies of a folder that may have data which no other node has."""
    copies = copies_of(view, view.named(VOLUME, path))
    return [copy for copy in copies if not copy.only_found and copy.path_kind != PATH_KIND_SHARED]


def node_names(view: View, nodes: Nodes) -> str:
    """Name a few nodes, or count many."""
    names = sorted(view.name_of_node(node_id) if node_id in view.nodes else "a removed node" for node_id in nodes)
    return ", ".join(names) if len(names) <= _NAMED_NODES else f"{len(names)} nodes"
