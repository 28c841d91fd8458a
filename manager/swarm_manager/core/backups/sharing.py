"""Whether the backups in a target outlive the node that wrote them.

A folder may be on one machine's disk, so a second node has to find what the leader writes there
(`leader/sharing_prober.py`). The leader in turn confirms each backup of another node. A server is known by its address.
A cluster of one node is not judged.
"""

from collections.abc import Sequence
from urllib.parse import urlsplit

from swarm_api.backup_target_state_pb2 import BackupTarget, SharingCheck
from swarm_api.node_claims import machine_hostname

from swarm_manager.core.backups.restore_places import is_up
from swarm_manager.core.state.snapshot import View

_LOOPBACK = ("localhost", "127.0.0.1", "::1")


def needs_probe(view: View, target: BackupTarget) -> bool:
    """Say whether the target is a folder that this cluster writes, and that a second node could read."""
    return target.spec.url.startswith("/") and not target.read_only and len(view.nodes) > 1


def probe_readers(view: View, writer_id: str) -> list[str]:
    """Return the ids of the nodes that can be asked for the writer's file."""
    others = (node_id for node_id in view.nodes if node_id != writer_id and is_up(view, node_id))
    return sorted(others, key=view.name_of_node)


def failed_probe(view: View, target: BackupTarget, writer_id: str, lacking_ids: Sequence[str]) -> SharingCheck:
    """Return the result of a probe that no node has found. If none has answered, an earlier result stands."""
    url = target.spec.url
    written = f"what {view.name_of_node(writer_id)} writes to {url}"
    if lacking_ids:
        return SharingCheck(url=url, error=f"No other node sees {written}.")
    if target.sharing.url == url:
        return target.sharing
    return SharingCheck(url=url, error=f"No other node has answered yet whether it sees {written}.")


def why_unshared(view: View, target: BackupTarget) -> str:
    """Return why the target's folder counts as one machine's own, or an empty text."""
    is_current = needs_probe(view, target) and target.sharing.url == target.spec.url
    return target.sharing.error if is_current else ""


def is_served_by(view: View, target: BackupTarget, node_id: str) -> bool:
    """Say whether the target's address names this node as its S3 or SFTP server."""
    node = view.nodes.get(node_id)
    if node is None or len(view.nodes) == 1 or target.spec.url.startswith("/"):
        return False
    host = urlsplit(target.spec.url.removeprefix("s3:")).hostname
    return host in (*_LOOPBACK, node.status.address, machine_hostname(node).lower())
