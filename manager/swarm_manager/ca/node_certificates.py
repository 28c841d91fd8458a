"""The certificates that the state remembers of a node: only these admit it while the CA is replaced."""

from swarm_api.objects_pb2 import Node
from swarm_api.security.identity import fingerprint, load_certificate

_REMEMBERED = 3


def remember(node: Node, certificate_pem: bytes, *, in_use: str = "") -> None:
    """Write into the node which certificate it has now.

    The one with the fingerprint `in_use` is not forgotten: the answer with the new one may be lost, again and again.
    """
    node.certificate_ends.FromDatetime(load_certificate(certificate_pem).not_valid_after_utc)
    earlier = sorted(node.certificate_fingerprints, key=lambda known: known == in_use)
    node.ClearField("certificate_fingerprints")
    node.certificate_fingerprints.extend([*earlier, fingerprint(certificate_pem)][-_REMEMBERED:])
