"""What the leader, a copy of a node's machine and the clients on it agree on."""

#: Trailing metadata of a refused session: the caller is a copy, and the node runs at this address.
ORIGINAL_ADDRESS = "original-address"
REPORT_PERIOD_S = 60.0


def about_this_copy(original_address: str) -> str:
    """Return what a user of the copy is told."""
    return (
        f"This machine is a copy of the node at {original_address}, so it runs nothing: if that machine is gone for "
        "good, run 'swarm-cli rejoin --advertise-address ADDRESS' here; if not, work there, and run 'swarm-cli leave' "
        "here."
    )
