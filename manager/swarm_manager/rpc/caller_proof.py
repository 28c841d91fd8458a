"""How a follower proves to the leader for whom it forwards a call.

Theory of operation
    The leader authorizes the original caller, not the manager that forwards, so it needs what that caller showed: its
    certificate, or `LOCAL_ROOT` for root on a manager's socket.  The follower sends it in the call's metadata with a
    MAC.  The MAC's key is derived from the CA's key in the replicated state.  So a certificate of a manager is not
    enough to speak for others, and neither is a disk whose Raft data are locked.

    The MAC covers the method, the manager that forwards, and the term.  A proof that was recorded somewhere is thus
    useless for another method, on another manager's connection, and after the next election.  A term needs no clocks:
    the managers' may differ by minutes, and calls must be forwarded all the same.

    A proof that does not match comes from a manager that is behind (an election, another CA), or from a thief.  The
    first must try again, and the second gets no further by it: both get NotLeaderError.
"""

import hmac
from collections.abc import Iterable, Mapping

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from swarm_manager.errors import NotLeaderError
from swarm_manager.store.interface import Store

#: The proof of root on a manager's socket, where a certificate would be.
LOCAL_ROOT = b"root on the manager's socket"
PROOF, ADDRESS, MAC = "swarm-caller-bin", "swarm-caller-address", "swarm-caller-mac-bin"
Metadata = tuple[tuple[str, str | bytes], ...]


class CallerProofs:
    """Makes proofs on the manager that forwards, and checks them on the one that leads."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._derived: tuple[bytes, bytes] = (b"", b"")  # the CA's key, and ours from it

    def make(self, method: str, proof: bytes, address: str) -> Metadata:
        """The metadata of a forwarded call whose caller showed `proof` and calls from `address`."""
        raft = self._store.raft
        _, term = raft.leader_to_ask
        mac = self._mac(method, raft.node_id, term, proof, address)
        return ((PROOF, proof), (ADDRESS, address), (MAC, mac))

    def check(self, method: str, forwarder: str, metadata: Mapping[str, str | bytes]) -> tuple[bytes, str]:
        """(proof, address) of the caller for whom manager `forwarder` calls; NotLeaderError when the MAC is wrong."""
        proof, address, mac = (metadata.get(key, b"") for key in (PROOF, ADDRESS, MAC))
        proof, address, mac = _bytes(proof), _bytes(address).decode(errors="replace"), _bytes(mac)
        if not hmac.compare_digest(mac, self._mac(method, forwarder, self._store.raft.term, proof, address)):
            raise NotLeaderError(
                f"Manager {forwarder} forwarded a call without a valid proof of its caller: it has not caught up with "
                "the others; try again."
            )
        return proof, address

    def _mac(self, method: str, forwarder: str, term: int, proof: bytes, address: str) -> bytes:
        parts = (method.encode(), forwarder.encode(), str(term).encode(), address.encode(), proof)
        return hmac.digest(self._key(), _framed(parts), "sha256")

    def _key(self) -> bytes:
        cluster = self._store.snapshot.cluster
        if cluster is None or not cluster.root_ca.key_pem:
            raise NotLeaderError("This manager has not caught up with the others yet; try again.")
        ca_key, derived = self._derived
        if ca_key != cluster.root_ca.key_pem:
            ca_key = cluster.root_ca.key_pem
            derived = HKDF(hashes.SHA256(), 32, salt=None, info=b"raftswarm forwarded calls").derive(ca_key)
            self._derived = (ca_key, derived)
        return derived


def _framed(parts: Iterable[bytes]) -> bytes:
    """The parts in one piece from which they can be told apart."""
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)


def _bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value
