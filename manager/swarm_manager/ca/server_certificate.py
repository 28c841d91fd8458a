"""The certificate of this manager's API port: short-lived, made from the CA's key in the state, never on a disk.

Theory of operation
    Clients cannot ask whether a manager's certificate was revoked.  So a node's certificate, which is on disk for
    months, is not accepted as a server's: it lacks the name that clients check.  The one with that name is made by the
    manager itself, for hours, and kept in memory.  What someone copied from a manager's node folder therefore never
    passes for a manager.  The CA's key does; `swarm-cli ca rotate` is for that.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import ROLE_SERVER, new_key_and_csr, utc_now

from swarm_manager.ca import pki

VALIDITY = timedelta(hours=6)


@dataclass(frozen=True, slots=True)
class ServerCertificate:
    """A certificate, its key and the CA's certificate, as PEM."""

    certificate_pem: bytes
    key_pem: bytes
    ca_pem: bytes
    renew_at: datetime


class ServerCertificates:
    """Makes this manager's server certificates as they are needed.

    `current` is also called from gRPC's threads.  Two that find the certificate old both make one: either is good.
    """

    def __init__(self, node_id: str, cluster: Callable[[], Cluster | None]) -> None:
        """`cluster` returns the latest state's."""
        self._node_id = node_id
        self._cluster = cluster
        self._made: ServerCertificate | None = None

    def current(self) -> ServerCertificate | None:
        """The certificate for a new connection; the same object until it is renewed.  None before there is a state."""
        cluster, made, now = self._cluster(), self._made, utc_now()
        if cluster is None or not cluster.root_ca.key_pem:
            return made
        if made is None or made.ca_pem != cluster.root_ca.certificate_pem or not _is_fresh(made, now):
            authority = pki.CertificateAuthority(cluster.root_ca.certificate_pem, cluster.root_ca.key_pem)
            key_pem, csr_pem = new_key_and_csr()
            certificate_pem = pki.issue_from_csr(
                authority,
                csr_pem,
                node_id=self._node_id,
                role=ROLE_SERVER,
                cluster_id=cluster.id,
                now=now,
                validity=VALIDITY,
            )
            made = ServerCertificate(certificate_pem, key_pem, authority.certificate_pem, now + VALIDITY / 2)
            self._made = made
        return made


def _is_fresh(made: ServerCertificate, now: datetime) -> bool:
    """Whether the certificate is in the first half of its validity; a clock that was set back makes it stale, too."""
    return made.renew_at - VALIDITY / 2 <= now < made.renew_at
