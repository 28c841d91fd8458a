"""The brake on replacing tasks when many nodes are lost at once.

Such nodes are usually cut off and soon back, and their tasks would swamp the rest of the cluster.  So they are DOWN,
which ends their traffic, but their tasks are held, and then replaced in waves.  The hold is in the state
(`status.is_held`), so the next leader continues it.
"""

from collections.abc import Collection, Iterable, Iterator
from math import ceil

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import Node
from swarm_api.states import has_left, is_rebooting
from swarm_api.types_pb2 import NODE_STATE_DOWN

from swarm_manager.core.cluster.heartbeats import down_after_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import is_held
from swarm_manager.core.state.times import ns

HOLD_S = 15.0  # before the first wave
WAVE_INTERVAL_S = 5.0
_WAVE_SHARE = 0.2  # of all nodes
_MANY, _MANY_SHARE = 3, 0.1


def are_many(view: View, count: int) -> bool:
    """Whether so many silent nodes are likely to have one cause."""
    if count < _MANY:
        return False
    return count >= _MANY_SHARE * sum(node.status.state != NODE_STATE_DOWN for node in view.nodes.values())


def must_hold(view: View, missing: Collection[str], now: Timestamp) -> bool:
    """Whether the missing nodes are many, together with those that were lost just before."""
    since_ns = ns(now) - 2 * down_after_ns(view)
    down = (node for node in view.nodes.values() if node.status.state == NODE_STATE_DOWN)
    just_lost = sum(ns(node.status.since) > since_ns and not has_left(node) and not is_rebooting(node) for node in down)
    return are_many(view, len(missing) + just_lost)


def next_wave(view: View, due: Iterable[Node], taken: Collection[str]) -> list[Node]:
    """The held nodes that join those which the wave has `taken`: those that have waited longest.

    A wave stays open until it is full, because nodes that were lost together are noticed a moment apart.
    """
    held = (node for node in due if is_held(node) and node.id not in taken)
    room = max(0, ceil(_WAVE_SHARE * len(view.nodes)) - len(taken))
    return sorted(held, key=lambda node: (ns(node.status.since), node.id))[:room]


def about_held_nodes(view: View) -> Iterator[str]:
    """A warning while tasks are held."""
    if count := sum(map(is_held, view.nodes.values())):
        yield (
            f"Many nodes fell silent at once, so the tasks on {count} of them are replaced slowly: check the network. "
            "'swarm-cli node drain NODE' replaces a node's tasks now."
        )
