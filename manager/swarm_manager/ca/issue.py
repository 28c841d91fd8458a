"""Certificates of the CA that signs now, valid as long as the cluster's settings say, and the record of them."""

from datetime import timedelta

from swarm_api.defaults import CERTIFICATE_VALIDITY_S
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.security.identity import ROLE_ADMIN, fingerprint, load_certificate, utc_now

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
