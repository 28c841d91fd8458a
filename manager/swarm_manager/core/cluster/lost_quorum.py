"""What brings a quorum back: the missing managers, a recovery, or new certificates."""

from collections.abc import Iterable

from swarm_api.states import quorum_of
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

OWN_DATA_COMMAND = "swarm-cli rejoin --from-own-data"


def names_of(view: View, node_ids: Iterable[str]) -> str:
    """Name the nodes for a sentence: `n1, n2 and n3`."""
    names = sorted(map(view.name_of_node, node_ids))
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def locked_out(view: View, voter_ids: Iterable[str], wall_ns: int) -> list[str]:
    """Return the managers whose certificates have ended, if the others are no quorum. Then no join token helps."""
    voters = list(voter_ids)
    ended = [node_id for node_id in voters if certificate_has_ended(view, node_id, wall_ns)]
    return ended if len(voters) - len(ended) < quorum_of(len(voters)) else []


def certificate_has_ended(view: View, node_id: str, wall_ns: int) -> bool:
    """Return whether the node's certificate has ended. Raft's links have their own, but no call gets through."""
    node = view.nodes.get(node_id)
    return node is not None and node.HasField("certificate_ends") and ns(node.certificate_ends) <= wall_ns


def quorum_remedy(view: View, own_id: str, missing_ids: Iterable[str], locked_out_ids: Iterable[str]) -> Remedy:
    """Say what to do about a manager that reaches too few others."""
    own, missing = view.name_of_node(own_id), names_of(view, missing_ids)
    if ended := names_of(view, locked_out_ids):
        return Remedy(
            action=f"The certificates of {ended} have ended: have each sign a new one from its own data.",
            cli=f"run '{OWN_DATA_COMMAND}' on {ended}, whose certificates have ended",
        )
    return Remedy(
        action=f"Bring {missing} back. If only {own} is cut off, use another manager. If the others are lost for "
        f"good, recover the cluster on {own}.",
        cli=f"run 'swarm-cli doctor' on {missing} or, only if they are lost for good, 'swarm-cli recover "
        f"--force-new-cluster' on {own}",
    )
