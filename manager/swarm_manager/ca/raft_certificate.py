"""The certificate that a manager shows to the others on the Raft port: made from the CA's key, never on a disk.

Theory of operation
    Managers send the whole state to a peer with such a certificate.  So it is not the node's, which the daemon keeps on
    disk in the clear.  A manager that has the state has the CA's key in it, and makes its own certificate when it
    starts.  One without state gets its first certificate from the leader, when it joins (`membership/service.py`).

    It is made by the CA that the node trusts first, the one that issued the node's own certificate.  So the links
    follow a replacement of the CA in the same steps as the nodes (`rotation.py`).  It is valid for as long as its CA:
    whether a manager may take part is decided by the state, and managers whose clocks are wrong find each other.

    The manager's identity key endorses it (`identity_key.py`).
"""

from collections.abc import Callable

from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import CLOCK_SKEW, ROLE_RAFT, NodeCredentials, load_certificate, new_key_and_csr

from swarm_manager.ca import pki, rotation
from swarm_manager.ca.identity_key import IdentityKey


def issue(
    authority: pki.CertificateAuthority, csr_pem: bytes, endorsement: str, node_id: str, cluster_id: str
) -> bytes:
    """The certificate (PEM) for the key that signed the request; PkiError when the request is not valid."""
    begins = load_certificate(authority.certificate_pem).not_valid_before_utc + CLOCK_SKEW
    return pki.issue_from_csr(
        authority,
        csr_pem,
        node_id=node_id,
        role=ROLE_RAFT,
        cluster_id=cluster_id,
        now=begins,
        validity=pki.CA_VALIDITY,
        uri=endorsement,
    )


class RaftCertificates:
    """Makes this manager's certificates as they are needed."""

    def __init__(self, node: Callable[[], NodeCredentials], key: IdentityKey) -> None:
        """`node` returns the node's present certificate, and the CAs that it trusts."""
        self._node = node
        self._key = key
        self._made_for: tuple[bytes, bytes] | None = None

    def renewed(self, cluster: Cluster) -> NodeCredentials | None:
        """The credentials to use from now on; None when the present ones stay.

        The first call returns None when the state does not have the key of a CA that the node trusts: the CA was
        replaced since.
        """
        node = self._node()
        authority = rotation.authority_trusted_by(cluster.root_ca, node.ca_pem)
        if authority is None or self._made_for == (node.ca_pem, authority.certificate_pem):
            return None
        self._made_for = node.ca_pem, authority.certificate_pem
        key_pem, csr_pem = new_key_and_csr()
        certificate_pem = issue(authority, csr_pem, self._key.endorse(csr_pem), node.identity().node_id, cluster.id)
        return NodeCredentials(node.ca_pem, certificate_pem, key_pem)
