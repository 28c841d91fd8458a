"""The certificates that this manager accepts: the cluster CA's, and those of each valid join token's own small CA.

While the CA is replaced, there are two.  While a user has a password, there is also the small CA of guests, whose key
anyone can derive: else no one could connect to log in.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from immutables import Map
from swarm_api.objects_pb2 import Cluster, User
from swarm_api.security.identity import GUEST, GUEST_SECRET, joiner_anchor, utc_now
from swarm_api.security.trust_digest import trust_digest

from swarm_manager.ca.limited_tokens import joiner_role, printed_anchors
from swarm_manager.ca.rotation import trusted

Users = Map[str, User]


@dataclass(frozen=True, slots=True)
class Trust:
    """The CA, or both CAs, and the anchors of joiners by their role; all PEM."""

    ca_pem: bytes
    anchors: Mapping[str, bytes]
    digest: str = ""  # of what people and nodes should trust

    @property
    def roots(self) -> bytes:
        """The trusted roots for TLS."""
        return b"".join([self.ca_pem, *self.anchors.values()])


class TrustSource:
    """The current trust, which follows the cluster's CA and join tokens, and whether a user has a password.

    `current` is also called from gRPC's threads (at each handshake): it only reads the snapshot's
    reference and replaces one tuple, so it needs no lock.
    """

    def __init__(
        self, cluster: Callable[[], Cluster | None], ca_pem: bytes, users: Callable[[], Users] = Map[str, User]
    ) -> None:
        self._cluster = cluster
        self._users = users
        self._guests: tuple[Users | None, bool] = (None, False)
        self._known: tuple[tuple[object, ...], Trust] = ((ca_pem, "", ""), Trust(ca_pem, {}, trust_digest(ca_pem)))

    def current(self) -> Trust:
        """The trust of the latest state; before there is a state, the CA that the manager was started with."""
        cluster = self._cluster()
        key, trust = self._known
        if cluster is None:
            return trust
        root = cluster.root_ca
        ca_pem, tokens = trusted(root), root.join_tokens
        guests = self._admits_guests()
        wanted = (ca_pem, guests, tokens.worker, tokens.manager, *(token.id for token in root.limited_tokens))
        if wanted != key:
            anchors = printed_anchors(root)
            for token in root.limited_tokens:
                anchors[joiner_role(token.role)] += token.anchor_pem
            if guests:
                anchors[GUEST] = joiner_anchor(GUEST_SECRET, GUEST, utc_now())
            trust = Trust(ca_pem, anchors, trust_digest(ca_pem))
            self._known = (wanted, trust)
        return trust

    def _admits_guests(self) -> bool:
        users = self._users()
        known, admits = self._guests
        if known is not users:
            admits = any(user.password_hash and not user.spec.disabled for user in users.values())
            self._guests = (users, admits)
        return admits
