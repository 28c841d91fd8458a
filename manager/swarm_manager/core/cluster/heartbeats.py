"""How often nodes send heartbeats, and after how much silence a node is down.

A heartbeat costs the leader and the node about a third of a millisecond each.  In a very large cluster all nodes send
them less often, so that the leader has time for its other work, and silence is tolerated for longer in proportion.

Most of what a heartbeat costs an idle leader is waking up.  So nodes send theirs in groups: a period has as many
beats as there are groups, and each node keeps to the beat that it was last heard on.
"""

import math

from swarm_api.defaults import HEARTBEAT_PERIOD_S, NODE_DOWN_AFTER_S

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, seconds_ns

MAX_HEARTBEATS_PER_SECOND = 500  # of all nodes together
MAX_AT_ONCE = 50  # they keep the leader from other work for a few hundredths of a second


def period_ns(view: View) -> int:
    """The time between two heartbeats of a node: the cluster's setting, or more when there are very many nodes."""
    return max(_configured_period_ns(view), len(view.nodes) * SECOND_NS // MAX_HEARTBEATS_PER_SECOND)


def until_next_ns(view: View, now_ns: int) -> int:
    """When a node whose heartbeat came at `now_ns` should send the next one: within about a period."""
    period = period_ns(view)
    beat_ns = period // max(1, math.ceil(len(view.nodes) / MAX_AT_ONCE))
    late_ns = now_ns % beat_ns
    if beat_ns - late_ns <= beat_ns // 10:  # it came a little early
        late_ns -= beat_ns
    return period - late_ns


def down_after_ns(view: View) -> int:
    """The silence after which a node is down: the cluster's setting, scaled like the heartbeat period."""
    configured_ns = duration_ns(view.cluster.spec.node_down_after) if view.cluster is not None else 0
    return (configured_ns or seconds_ns(NODE_DOWN_AFTER_S)) * period_ns(view) // _configured_period_ns(view)


def _configured_period_ns(view: View) -> int:
    configured_ns = duration_ns(view.cluster.spec.heartbeat_period) if view.cluster is not None else 0
    return configured_ns or seconds_ns(HEARTBEAT_PERIOD_S)
