"""Reads a certificate, its chain and its key from a file as people save it.

The parts may come in any order, twice, or between other text. Line breaks may be missing, indented or escaped.
"""

import re
from collections.abc import Iterator

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from swarm_api.route_certificates_pb2 import CertifiedKey
from swarm_api.security.identity import CertificateError

UNREADABLE = (TypeError, ValueError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension)
NO_CERTIFICATE = "it holds no readable certificate in PEM format"

_MAX_BYTES = 64 * 1024
_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----([^-]*(?:-[^-]+)*)-----END \1-----")
_SPACE = re.compile(r"\s|\\[rn]")
_DER_STARTS = (b"\x30\x80", b"\x30\x81", b"\x30\x82")


def read_key(data: bytes) -> PrivateKeyTypes:
    """Return the first key. Raise CertificateError with a clause that says what is wrong."""
    block = next(_blocks(data, ".*PRIVATE KEY"), None)
    if block is None:
        raise CertificateError("it holds no private key in PEM format")
    if b"ENCRYPTED" in block:
        raise CertificateError("its key is encrypted with a passphrase")
    try:
        # Testing the primes of a large key would stall the manager for seconds.
        return load_pem_private_key(block, password=None, unsafe_skip_rsa_key_validation=True)
    except UNREADABLE as error:
        raise CertificateError("its key cannot be read") from error


def read_chain(data: bytes, key: PrivateKeyTypes) -> list[x509.Certificate]:
    """Return the key's certificate, then its issuers. Raise CertificateError with a clause that says what is wrong."""
    blocks = dict.fromkeys(_blocks(data, "(X509 )?CERTIFICATE"))
    try:
        chain = _in_order(x509.load_pem_x509_certificates(b"".join(blocks)), key)
    except UNREADABLE as error:
        raise CertificateError(NO_CERTIFICATE) from error
    if not chain:
        raise CertificateError("its key does not belong to its certificate")
    return chain


def validity_of(certificate: x509.Certificate) -> CertifiedKey:
    """Return a record that has only the certificate's times: its end, and when it is due for renewal."""
    begins_s = int(certificate.not_valid_before_utc.timestamp())
    ends_s = int(certificate.not_valid_after_utc.timestamp())
    return CertifiedKey(ends_s=ends_s, renew_s=begins_s + (ends_s - begins_s) * 2 // 3)


def write_pem(chain: list[x509.Certificate], key: PrivateKeyTypes) -> tuple[bytes, bytes]:
    """Return the chain and the key in the form that every program reads."""
    chain_pem = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)
    return chain_pem, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def pem_text(data: bytes) -> str:
    """Return the ASCII of a stored secret, whose parts may be joined from files in different encodings."""
    return data.decode("ascii", errors="ignore").replace("\0", "")


def _blocks(data: bytes, label_pattern: str) -> Iterator[bytes]:
    if len(data) > _MAX_BYTES:
        raise CertificateError(f"it is larger than {_MAX_BYTES // 1024} KiB")
    if data.startswith(_DER_STARTS):
        raise CertificateError("it is in a binary format such as PKCS #12 or DER, and must be converted to PEM")
    for label, body in _BLOCK.findall(pem_text(data)):
        if re.fullmatch(label_pattern, label):
            yield f"-----BEGIN {label}-----\n{_SPACE.sub('', body)}\n-----END {label}-----\n".encode()


def _in_order(certificates: list[x509.Certificate], key: PrivateKeyTypes) -> list[x509.Certificate]:
    """Put each issuer after what it signed. A renewal that was added to the file replaces the older certificate."""
    leaves = [certificate for certificate in certificates if certificate.public_key() == key.public_key()]
    if not leaves:
        return []
    versions = (leaf for leaf in leaves if leaf.subject == leaves[0].subject)
    chain = [max(versions, key=lambda leaf: leaf.not_valid_before_utc)]
    others = [certificate for certificate in certificates if certificate not in leaves]
    while issuer := next((other for other in others if other.subject == chain[-1].issuer), None):
        others.remove(issuer)
        chain.append(issuer)
    return chain + others
