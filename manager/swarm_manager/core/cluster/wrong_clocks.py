"""The leader's findings about wall clocks as part of the state, from which the other managers show them."""

from swarm_api.alert_state_pb2 import WrongClocks

from swarm_manager.core.cluster.warnings import Clocks
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS

_TOLERANCE_S = 1.0  # each heartbeat gives a slightly different reading, which is not worth a commit


def stored_clocks(view: View, now_ns: int) -> Clocks:
    """Return what a leader has committed. `now_ns` is the cluster clock."""
    stored = next((alerting.clocks for alerting in view.alertings.values()), WrongClocks())
    step_ago_s = (now_ns - stored.step_at_ns) / SECOND_NS if stored.step_s else 0.0
    return Clocks(dict(stored.nodes_ahead_s), stored.step_s, step_ago_s)


def clocks_to_store(view: View, found: Clocks, now_ns: int) -> WrongClocks | None:
    """Return the findings in their stored form, or None if the state has them already."""
    if _are_alike(stored_clocks(view, now_ns), found):
        return None
    step_at_ns = now_ns - round(found.step_ago_s * SECOND_NS) if found.step_s else 0
    return WrongClocks(nodes_ahead_s=found.nodes_ahead_s, step_s=found.step_s, step_at_ns=step_at_ns)


def _are_alike(stored: Clocks, found: Clocks) -> bool:
    if stored.step_s != found.step_s or stored.nodes_ahead_s.keys() != found.nodes_ahead_s.keys():
        return False
    gaps_s = [ahead_s - stored.nodes_ahead_s[node_id] for node_id, ahead_s in found.nodes_ahead_s.items()]
    return all(abs(gap_s) < _TOLERANCE_S for gap_s in [*gaps_s, found.step_ago_s - stored.step_ago_s])
