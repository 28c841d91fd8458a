"""A manager's identity key: what tells it from a thief of the CA's key while the CA is replaced.

Theory of operation
    Each manager makes a key once, and keeps it on its own disk.  With it, it endorses the key of each certificate that
    it shows on the Raft port, and the certificate carries the endorsement as a URI.  The cluster object has the public
    halves (`membership/pinned_keys.py`).

    The key alone is of no use: a certificate also takes the CA's key.  So it is not encrypted, and not rotated.
"""

import re
from functools import lru_cache
from pathlib import Path

import structlog
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from swarm_api.files.atomic_file import write_private

from swarm_manager.ca import pki

_log = structlog.get_logger("ca")
_PREFIX = "urn:raftswarm:endorsement:"
_ENDORSEMENT = re.compile(_PREFIX + "([0-9a-f]{64}):([0-9a-f]{128})")  # the public key, and the signature
_CONTEXT = b"raftswarm endorsement 1\n"


class IdentityKey:
    """The key of this manager."""

    def __init__(self, path: Path) -> None:
        """Read the key, or make one where the file is missing or damaged.  Raises OSError."""
        try:
            self._key = Ed25519PrivateKey.from_private_bytes(path.read_bytes())
        except (FileNotFoundError, ValueError):
            if path.exists():
                _log.warning("this manager's identity key is damaged, and is replaced", path=str(path))
            self._key = Ed25519PrivateKey.generate()
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(path, self._key.private_bytes_raw())

    @property
    def public(self) -> bytes:
        """The public half."""
        return self._key.public_key().public_bytes_raw()

    def endorse(self, csr_pem: bytes) -> str:
        """The endorsement of the key that signed this request."""
        signature = self._key.sign(_statement(pki.requested_key(csr_pem)))
        return f"{_PREFIX}{self.public.hex()}:{signature.hex()}"


def endorser(endorsement: str, endorsed: PublicKeyTypes) -> bytes:
    """The public half of the identity key that made this endorsement; empty unless it is one of that key."""
    found = _ENDORSEMENT.fullmatch(endorsement)
    if found is None:
        return b""
    public, signature = map(bytes.fromhex, found.groups())
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, _statement(endorsed))
    except (InvalidSignature, ValueError):
        return b""
    return public


@lru_cache(maxsize=64)
def endorser_of(certificate_der: bytes) -> bytes:
    """The public half of the identity key that endorses this certificate; empty: none does."""
    try:
        certificate = x509.load_der_x509_certificate(certificate_der)
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        (uri,) = names.get_values_for_type(x509.UniformResourceIdentifier)
        return endorser(uri, certificate.public_key())
    except Exception:  # noqa: BLE001 - a thief chooses the content, and any error would end the Raft thread
        return b""


def _statement(endorsed: PublicKeyTypes) -> bytes:
    return _CONTEXT + endorsed.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
