"""The problems of an upgraded cluster that is more open than a new one would be."""

from collections.abc import Iterator, Sequence

from swarm_api.defaults import WIREGUARD_PORT
from swarm_api.objects_pb2 import LimitedToken
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.state.snapshot import View


def open_door_problems(view: View) -> Iterator[Finding]:
    """Yield what an admin has yet to close, or to accept."""
    cluster = view.cluster
    if cluster is None or cluster_version(cluster) < Release(0, 8):
        return
    if not (cluster.spec.encrypted_overlays or cluster.spec.allows_plain_overlays):
        yield found(_plain_overlays())
    endless = [token for token in cluster.root_ca.limited_tokens if _is_endless(token)]
    if endless:
        yield found(_endless_tokens(endless), Scope("join-token"))


def _is_endless(token: LimitedToken) -> bool:
    is_used_up = token.HasField("uses_left") and not token.uses_left
    return not (token.HasField("ends_at") or is_used_up)


def _endless_tokens(tokens: Sequence[LimitedToken]) -> Problem:
    count = len(tokens)
    return Problem(
        kind="endless_join_token",
        severity=SEVERITY_WARNING,
        title="A join token has no end" if count == 1 else f"{count} join tokens have no end",
        reason="Anyone who finds such a token from before the upgrade can add a node, which gets secrets.",
        remedy=Remedy(
            action="Give the scripts that add machines a token with an end. Then remove the old tokens.",
            cli="give the scripts that add machines a token of 'swarm-cli join-token create --for 90d', then run "
            f"'swarm-cli join-token rm {' '.join(token.id for token in tokens)}'",
            rpc="RemoveJoinToken",
        ),
    )


def _plain_overlays() -> Problem:
    return Problem(
        kind="plain_overlays",
        severity=SEVERITY_WARNING,
        title="Traffic between nodes is not encrypted",
        reason="Nobody has chosen that, and anyone on the nodes' network can read what containers send each other.",
        remedy=Remedy(
            action=f"Open {WIREGUARD_PORT}/udp between the nodes, and turn encryption on. If you trust everyone on "
            "their network, turn it off instead.",
            cli=f"open {WIREGUARD_PORT}/udp between the nodes and run 'swarm-cli cluster update --overlay-encryption "
            "on', or accept plain traffic with 'swarm-cli cluster update --overlay-encryption off'",
        ),
    )
