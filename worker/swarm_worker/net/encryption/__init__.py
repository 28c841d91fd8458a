"""WireGuard between the nodes of encrypted networks: which tunnels there are, their device, and this node's keys.

May import kernel and the plan.
"""
