"""This member's certificate for the Raft links, and what a peer's certificate must say."""

import ssl
from collections.abc import Callable
from typing import Any, Protocol

from swarm_api.files._key_file import key_file

from swarm_manager.raft.errors import InvalidConfig

#: The version of the messages (codec.py), agreed on in the handshake. A peer that names none speaks this one.
PROTOCOL = "raftswarm-raft/1"


class Subject(Protocol):
    """What a certificate says: the node id is its CN, the role its OU, the cluster's id its O."""

    @property
    def node_id(self) -> str: ...
    @property
    def role(self) -> str: ...
    @property
    def cluster_id(self) -> str: ...


class Credentials(Protocol):
    """A node's certificate, its key and the CA's certificate, as PEM."""

    @property
    def ca_pem(self) -> bytes: ...
    @property
    def certificate_pem(self) -> bytes: ...
    @property
    def key_pem(self) -> bytes: ...
    def identity(self) -> Subject: ...


class TlsIdentity:
    """TLS 1.3 contexts made from PEM bytes.  `replace` sets the certificate and increments `generation`.

    There must be one before the Raft member starts: a member may have to read its own data first to make it.
    """

    def __init__(
        self, node_id: str, cluster_id: str, *, role: str, admits: Callable[[str, bytes], bool] = lambda *_: True
    ) -> None:
        """`role` is what the certificates of all members must say.

        `admits` has the last word on a peer, given its id and certificate (DER).  The Raft thread asks it after the
        handshake, and again in each tick, so it must be fast.
        """
        self.admits = admits
        self.node_id = node_id
        self.cluster_id = cluster_id
        self._role = role
        self.server: ssl.SSLContext
        self.client: ssl.SSLContext
        self.certificate_der = b""
        self.generation = 0

    def replace(self, credentials: Credentials) -> None:
        """Use these for new links from now on; InvalidConfig when they are not this member's.  From any thread."""
        me = credentials.identity()
        if me.role != self._role:
            raise InvalidConfig(f"the certificate's role is {me.role}, but only a {self._role} takes part")
        if (me.node_id, me.cluster_id) != (self.node_id, self.cluster_id):
            raise InvalidConfig("the certificate is of another node or cluster")
        self.server = _context(ssl.PROTOCOL_TLS_SERVER, credentials)
        self.server.num_tickets = 0  # no resumption: every link shows its certificate
        self.client = _context(ssl.PROTOCOL_TLS_CLIENT, credentials)
        self.certificate_der = ssl.PEM_cert_to_DER_cert(credentials.certificate_pem.decode("ascii"))
        self.generation += 1

    def peer_id(self, certificate: dict[str, Any] | None) -> str | None:
        """The peer's node id if its certificate, which the CA signed, is of our cluster and role; otherwise None."""
        subject: dict[str, list[str]] = {}
        for part in (certificate or {}).get("subject", ()):
            for key, value in part:
                subject.setdefault(key, []).append(value)
        ids = subject.get("commonName", [])
        wanted = [self.cluster_id], [self._role]
        found = subject.get("organizationName"), subject.get("organizationalUnitName")
        return ids[0] if found == wanted and len(ids) == 1 else None


def _context(protocol: int, credentials: Credentials) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols([PROTOCOL])
    context.check_hostname = False  # the node id is in the subject, and TlsLink compares it with the one dialled
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=credentials.ca_pem.decode("ascii"))
    with key_file(credentials.certificate_pem + credentials.key_pem) as path:
        context.load_cert_chain(path)
    return context
