"""Which identity key is whose (`ca/identity_key.py`), and who may have a link while the CA is replaced.

Theory of operation
    While no CA is in doubt, its signature makes a manager, and the leader pins the identity keys that it sees on its
    links.  While one is, a certificate of that CA must be endorsed by the key that is pinned for its node, and the
    leader pins only its own key and those of managers that join.

    The same holds for a CA that was replaced: TLS trusts it until the node has renewed its files.  Certificates of
    later CAs need no pin.  So a manager that replays a past replacement accepts the present leader.
"""

import ssl
from collections.abc import Callable
from functools import lru_cache

from swarm_api.objects_pb2 import Cluster, RootCa
from swarm_api.security.identity import NodeCredentials, identify
from swarm_api.types_pb2 import NodeRole

from swarm_manager.ca.identity_key import endorser_of
from swarm_manager.ca.rotation import doubted, trusted
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.interface import RaftView
from swarm_manager.store.managers import cluster_of


def may_link(cluster: Cluster | None, own: Callable[[], NodeCredentials], node_id: str, certificate_der: bytes) -> bool:
    """Whether the holder of a certificate that TLS accepted is that node's manager.  From any thread.

    `own` returns this node's credentials, with the CAs that TLS trusts.
    """
    if cluster is None or not cluster.manager_keys:
        return True
    if node_id in cluster.manager_keys and cluster.manager_keys[node_id] == endorser_of(certificate_der):
        return True
    # Ask for a good CA, and not for a bad one: TLS accepts some certificates whose issuer we would not recognise.
    good_pem = trusted(cluster.root_ca) + own().ca_pem
    for ca_pem in (*doubted(cluster), *cluster.root_ca.retired_pem):
        good_pem = good_pem.replace(ca_pem, b"")
    return _is_signed(certificate_der, good_pem)


def for_links(cluster: Cluster) -> Cluster:
    """What `may_link` reads of the cluster, and its version: nothing confidential."""
    root = cluster.root_ca
    public = Cluster(meta=cluster.meta, keys_exposed=cluster.keys_exposed, manager_keys=cluster.manager_keys)
    public.root_ca.CopyFrom(RootCa(certificate_pem=root.certificate_pem, retired_pem=root.retired_pem))
    if root.HasField("rotation"):
        public.root_ca.rotation.CopyFrom(root.rotation)
        public.root_ca.rotation.ClearField("key_pem")
    return public


def pinned(view: View, raft: RaftView, joining: tuple[str, bytes] | None = None) -> Cluster | None:
    """The cluster with the keys that this leader knows; None when it has them.  `joining`: a node's id, and its key."""
    cluster = cluster_of(view)
    is_doubted = bool(doubted(cluster))
    if is_doubted and not cluster.manager_keys:
        return None  # a first key would shut out all managers that have none
    keys = {
        node_id: key
        for node_id, key in cluster.manager_keys.items()
        if node_id in raft.members
        or (node_id in view.nodes and view.nodes[node_id].spec.role == NodeRole.NODE_ROLE_MANAGER)
    }
    for member in raft.members.values():
        if (member.node_id == raft.node_id or not is_doubted) and (key := endorser_of(member.certificate_der)):
            keys[member.node_id] = key
    if joining is not None and joining[1]:
        keys[joining[0]] = joining[1]
    if keys == dict(cluster.manager_keys):
        return None
    changed = copy_of(cluster)
    changed.ClearField("manager_keys")
    changed.manager_keys.update(keys)
    return changed


@lru_cache(maxsize=64)
def _is_signed(certificate_der: bytes, ca_pem: bytes) -> bool:
    try:
        identify(ssl.DER_cert_to_PEM_cert(certificate_der).encode(), ca_pem)
    except ValueError:
        return False
    return True
