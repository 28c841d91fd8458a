"""How far the nodes are with the replacement of the CA."""

from collections.abc import Container
from dataclasses import dataclass

from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeState

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_AWAY = (NodeState.NODE_STATE_DOWN, NodeState.NODE_STATE_DISCONNECTED)
_FIRST_REPORT_NS = 60 * SECOND_NS  # a machine that joined and has not reported for so long is as good as down


@dataclass(frozen=True, slots=True)
class CaProgress:
    """The nodes that have not done the present step."""

    waiting: tuple[Node, ...]  # they are up
    down: tuple[Node, ...]  # or their manager is, which gets the next CA's key from the others

    def is_done(self, view: View) -> bool:
        """Whether the next step may be taken.

        Nodes that are down hold back the last step alone, after which the others no longer know them, unless the
        operator decided not to wait.
        """
        assert view.cluster is not None
        rotation = view.cluster.root_ca.rotation
        return not self.waiting and (not self.down or rotation.force or not rotation.issues)


def ca_progress(view: View, wanted: str, unlinked_managers: Container[str], now_ns: int) -> CaProgress:
    """`wanted` is what nodes report as `trusted_ca` when they have done the step; `now_ns` is the cluster clock."""
    waiting, down = [], []
    for node in sorted(view.nodes.values(), key=lambda node: node.id):
        if node.description.trusted_ca != wanted and not _is_away(node, now_ns):
            waiting.append(node)
        elif node.description.trusted_ca != wanted or node.id in unlinked_managers:
            down.append(node)
    return CaProgress(tuple(waiting), tuple(down))


def _is_away(node: Node, now_ns: int) -> bool:
    if node.status.state == NodeState.NODE_STATE_UNKNOWN:
        return now_ns - ns(node.status.since) > _FIRST_REPORT_NS
    return node.status.state in _AWAY
