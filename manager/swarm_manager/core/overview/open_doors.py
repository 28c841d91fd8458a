"""The problems of an upgraded cluster that is more open than a new one would be."""

from collections.abc import Iterator

from swarm_api.defaults import WIREGUARD_PORT
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.overview.problems import Finding, found
from swarm_manager.core.state.snapshot import View


def open_door_problems(view: View) -> Iterator[Finding]:
    """Yield what an admin has yet to close, or to accept."""
    cluster = view.cluster
    if cluster is None or cluster_version(cluster) < Release(0, 8):
        return
    if not (cluster.spec.encrypted_overlays or cluster.spec.allows_plain_overlays):
        yield found(_plain_overlays())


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
