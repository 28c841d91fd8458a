"""Certificates in the form that HAProxy takes. It would not start with a single one that it cannot load."""

import functools
import hashlib
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

from swarm_worker.core.proxy.plan import UnusableError

FALLBACK_FILE, FALLBACK_HOST = "no.route.pem", "no-route.invalid"
_MIN_RSA_BITS = 2048


@functools.lru_cache(maxsize=4096)
def clean_pem(pem: bytes) -> bytes:
    """Return only the chain and the key. On the admin socket, text after an empty line would be a command."""
    try:
        chain = x509.load_pem_x509_certificates(pem)
        # The key is only compared and written here, and testing its primes would block the worker.
        key = serialization.load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=True)
        is_pair = chain[0].public_key() == key.public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion):
        raise UnusableError("it is not a certificate with an unencrypted key in PEM form") from None
    if not is_pair:
        raise UnusableError("its key belongs to another certificate")
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size < _MIN_RSA_BITS:
        raise UnusableError(f"its RSA key has fewer than {_MIN_RSA_BITS} bits")
    return _pem(chain, key)


@functools.lru_cache(maxsize=1)
def fallback_pem(seed: str) -> bytes:
    """Return the certificate for unknown names, which no one trusts. The same seed gives the same bytes.

    Without it HAProxy would show one of the sites' certificates to anybody who connects to the address.
    """
    secret = int.from_bytes(hashlib.sha224(f"fallback {seed}".encode()).digest())
    key = ec.derive_private_key(secret, ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, FALLBACK_HOST)])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(hashlib.sha256(f"serial {seed}".encode()).digest()[:16]))
        .not_valid_before(datetime(2020, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(2120, 1, 1, tzinfo=UTC))
        .sign(key, hashes.SHA256(), ecdsa_deterministic=True)
    )
    return _pem([certificate], key)


def _pem(chain: list[x509.Certificate], key: PrivateKeyTypes) -> bytes:
    encoding = serialization.Encoding.PEM
    private = key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return b"".join(certificate.public_bytes(encoding) for certificate in chain) + private
