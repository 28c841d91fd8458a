"""Contexts of release 0.1, which had no users and kept no record of the certificates that it issued.

A cluster without users admits them as admins. With its first user it gets a second one that stands for all of them, so
that they keep working, and can be listed, restricted and revoked like anyone's. That user's record has the fingerprint
of the CA that signed them. A cluster that began with users has no such record, and admits none of them.
"""

from datetime import UTC

from cryptography import x509
from swarm_api.kinds import USER
from swarm_api.security.identity import fingerprint, load_certificate, utc_now

from swarm_manager.ca.issue import validity
from swarm_manager.ca.pki import DEFAULT_VALIDITY
from swarm_manager.ca.rotation import doubted
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.change_sets import ChangeSetBuilder

EARLY_USER = "contexts-of-0.1"


def is_early(certificate_pem: bytes) -> bool:
    """Whether a person's certificate is from before users: only those are also good for servers."""
    return any(
        isinstance(extension.value, x509.ExtendedKeyUsage) and x509.OID_SERVER_AUTH in extension.value
        for extension in load_certificate(certificate_pem).extensions
    )


def keep_early_contexts(view: View, changes: ChangeSetBuilder, new_user: str) -> None:
    """Add the user of the early contexts to changes that create the cluster's first user."""
    cluster = view.cluster
    if (
        view.users
        or cluster is None
        or not cluster.root_ca.certificate_pem
        or doubted(cluster)
        or new_user == EARLY_USER
    ):
        return
    user, now = new_admin(EARLY_USER), utc_now()
    record = user.certificates.add(fingerprint=fingerprint(cluster.root_ca.certificate_pem), name="all contexts of 0.1")
    record.issued_at.FromDatetime(now)
    record.ends_at.FromDatetime(now + max(validity(cluster), DEFAULT_VALIDITY))
    changes.create(user)


def early_fingerprint(view: View) -> str | None:
    """The fingerprint under which `EARLY_USER` holds the early contexts; None when no record counts for them."""
    user, cluster = view.named(USER, EARLY_USER), view.cluster
    if user is None or cluster is None or doubted(cluster):  # a thief of the CA's key can make such certificates
        return None
    current = {record.fingerprint for record in user.certificates if record.ends_at.ToDatetime(UTC) > utc_now()}
    signer = fingerprint(cluster.root_ca.certificate_pem)
    return signer if signer in current else None
