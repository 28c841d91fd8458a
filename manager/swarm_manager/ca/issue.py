"""Certificates of the cluster's CA, valid as long as the cluster's settings say, and the record of them."""

from datetime import timedelta

from swarm_api.defaults import CERTIFICATE_VALIDITY_S
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.security.identity import (
    ROLE_ADMIN,
    ROLE_MANAGER,
    NodeCredentials,
    fingerprint,
    load_certificate,
    new_key_and_csr,
    utc_now,
)

from swarm_manager.ca import pki, rotation
from swarm_manager.core.state.times import duration_ns

_REMEMBERED = 3  # certificates of a node


def issue(cluster: Cluster, csr_pem: bytes, holder: str, role: str, valid_for_ns: int = 0) -> bytes:
    """A certificate (PEM) for a node's id or a person's name; PkiError when the request is not valid."""
    return pki.issue_from_csr(
        rotation.authority(cluster.root_ca, for_people=role == ROLE_ADMIN),
        csr_pem,
        node_id=holder,
        role=role,
        cluster_id=cluster.id,
        now=utc_now(),
        validity=timedelta(seconds=valid_for_ns / 1e9) if valid_for_ns else validity(cluster),
    )


def manager_credentials(
    cluster: Cluster, ca: pki.CertificateAuthority, node_id: str, trusted_pem: bytes
) -> NodeCredentials:
    """A new key and its certificate from `ca`, for a manager that issues its own while it is offline."""
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = pki.issue_from_csr(
        ca,
        csr_pem,
        node_id=node_id,
        role=ROLE_MANAGER,
        cluster_id=cluster.id,
        now=utc_now(),
        validity=validity(cluster),
    )
    return NodeCredentials(trusted_pem, certificate_pem, key_pem)


def validity(cluster: Cluster) -> timedelta:
    """How long certificates are valid."""
    return timedelta(seconds=duration_ns(cluster.spec.certificate_validity) / 1e9 or CERTIFICATE_VALIDITY_S)


def remember(node: Node, certificate_pem: bytes, *, in_use: str = "") -> None:
    """Write into the node which certificate it has now: only those admit it while the CA is replaced.

    The one with the fingerprint `in_use` is not forgotten: the answer with the new one may be lost, again and again.
    """
    node.certificate_ends.FromDatetime(load_certificate(certificate_pem).not_valid_after_utc)
    earlier = sorted(node.certificate_fingerprints, key=lambda known: known == in_use)
    node.ClearField("certificate_fingerprints")
    node.certificate_fingerprints.extend([*earlier, fingerprint(certificate_pem)][-_REMEMBERED:])
