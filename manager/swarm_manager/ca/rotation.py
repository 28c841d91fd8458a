"""Replacing the CA while everything runs: what each step changes in the state.

Theory of operation
    No node may meet a certificate whose CA it does not trust yet.  So there are three steps, and the leader takes the
    next one when all nodes have done the last (`leader/ca_rotation.py`):

        trust   a next CA and new join tokens exist; nodes renew their certificates, and learn to trust both CAs
        issue   nodes renew them again, and get certificates of the next CA; managers' API ports still show the old
        end     the next CA takes the old one's place, with new join tokens; nodes renew once more, and forget the old

    The managers accept certificates of both CAs from the first step to the end.  `trusted` is what nodes should trust
    at the moment, the CA of their own certificate first.  So its digest tells how far a node is.

    A CA is replaced because someone may have its key.  So from the first step on, that key is not enough to pass for a
    node or a manager (`doubted`): else a thief would have a forged certificate renewed, or be sent the next CA's key.
"""

from datetime import datetime

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.ids import base36
from swarm_api.objects_pb2 import CaRotation, Cluster, RootCa
from swarm_api.security.identity import ca_digest, make_token
from swarm_api.security.join_token import DIGEST_DIGITS

from swarm_manager.ca import pki
from swarm_manager.ca.unlock_key import new_unlock_key

_RETIRED = 4  # a node that is further behind has no CA in common with the others


def trusted(root: RootCa) -> bytes:
    """The CA certificates that nodes and people should trust now (PEM)."""
    if not root.HasField("rotation"):
        return root.certificate_pem
    parts = (root.certificate_pem, root.rotation.certificate_pem)
    return b"".join(reversed(parts) if root.rotation.issues else parts)


def authority(root: RootCa, *, for_people: bool = False) -> pki.CertificateAuthority:
    """The CA that signs certificates now.

    Those of people are of the next CA from the beginning: they are shown only to managers, which trust both.
    """
    is_next = root.rotation.issues or (for_people and root.HasField("rotation"))
    of = root.rotation if is_next else root
    return pki.CertificateAuthority(of.certificate_pem, of.key_pem)


def authority_trusted_by(root: RootCa, ca_pem: bytes) -> pki.CertificateAuthority | None:
    """Of the CAs whose key the state has, the first in `ca_pem`, which is what `trusted` returned once; None: none."""
    known = [of for of in (root, root.rotation) if of.certificate_pem and of.certificate_pem in ca_pem]
    if not known:
        return None
    first = min(known, key=lambda of: ca_pem.index(of.certificate_pem))
    return pki.CertificateAuthority(first.certificate_pem, first.key_pem)


def doubted(cluster: Cluster) -> list[bytes]:
    """The certificates (PEM) of the CAs that are still trusted, but whose key a thief may have.

    Their signature alone admits no one: the state must know the certificate, or the key that endorses it.
    """
    root = cluster.root_ca
    if not root.HasField("rotation"):
        return [root.certificate_pem] if cluster.keys_exposed else []
    knew_the_next = cluster.keys_exposed or root.rotation.again
    return [root.certificate_pem, root.rotation.certificate_pem] if knew_the_next else [root.certificate_pem]


def begin(cluster: Cluster, now: datetime, *, force: bool) -> None:
    """Begin to replace the cluster's CA.  The join tokens change at once: a thief of the CA's key has them, too."""
    replace_join_tokens(cluster.root_ca)
    ca = pki.create_ca(cluster.id, now)
    started_at = Timestamp()
    started_at.FromDatetime(now)
    cluster.root_ca.rotation.CopyFrom(
        CaRotation(certificate_pem=ca.certificate_pem, key_pem=ca.key_pem, force=force, started_at=started_at)
    )


def advance(cluster: Cluster, now: datetime) -> None:
    """Take the next step: issue certificates of the next CA, or put it in the old one's place."""
    root = cluster.root_ca
    if not root.rotation.issues:
        root.rotation.issues = True
        return
    again = root.rotation.again
    install(root, authority(root))
    if again:
        begin(cluster, now, force=True)


def replace_exposed(cluster: Cluster, now: datetime) -> None:
    """Replace every key that a compromised node knew: join tokens and unlock key at once, the CA step by step."""
    cluster.keys_exposed = False
    if cluster.unlock_key:
        cluster.unlock_key = new_unlock_key()
    if cluster.root_ca.HasField("rotation"):  # the node may have known the next CA's key, too
        replace_join_tokens(cluster.root_ca)
        cluster.root_ca.rotation.force = cluster.root_ca.rotation.again = True
    else:
        begin(cluster, now, force=True)


def install(root: RootCa, ca: pki.CertificateAuthority) -> None:
    """Make this the only CA.  Join tokens name their CA, so they change, too."""
    root.ClearField("rotation")
    if root.certificate_pem:  # a new cluster has none
        root.retired_pem[:] = [*root.retired_pem, root.certificate_pem][-_RETIRED:]
    root.certificate_pem, root.key_pem = ca.certificate_pem, ca.key_pem
    root.digest = base36(int.from_bytes(ca_digest(ca.certificate_pem), "big"), DIGEST_DIGITS)
    replace_join_tokens(root)


def replace_join_tokens(root: RootCa) -> None:
    """Make all join tokens invalid, and a new pair to be printed."""
    root.ClearField("limited_tokens")
    root.join_tokens.worker, root.join_tokens.manager = (
        str(make_token(root.certificate_pem, pki.new_secret())) for _ in range(2)
    )
