"""The one kind of node that may go without the table of firewall/port_rules.py.

WSL's kernel has no nftables for bridges. A node of `cluster local` finds that out as it boots, and leaves a mark. Its
tasks then lack NET_RAW, with which they could pose as those of other projects in the shared ingress network.
"""

from pathlib import Path

from swarm_api.defaults import NO_BRIDGE_RULES_MARK

_MARK = Path(NO_BRIDGE_RULES_MARK)


def goes_without_bridge_rules() -> bool:
    """Return whether this is such a node."""
    return _MARK.exists()


def dropped_capabilities(asked: list[str]) -> list[str]:
    """Return what a task's container goes without, given its `cap_drop`. Its `cap_add` outranks that."""
    return [*asked, "NET_RAW"] if goes_without_bridge_rules() else asked
