"""The certificate of a manager's web page: one from the cluster's CA, or the user's own.

Theory of operation
    A browser that does not know the cluster's CA asks its user to accept one particular certificate. With a new one
    after each restart, an open page could not reconnect. A key on the disk would be a way around autolock. So the key
    is derived from the CA's key and the signature is deterministic: a manager makes the very same certificate again,
    until the period ends or the CA or its names change.

    The certificate is no identity in the cluster. Its role is none of `ROLES`, it is not valid for clients, and it
    never has a name that the cluster's own clients look for.
"""

import contextlib
import hmac
import ssl
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from swarm_api.addresses import is_ip
from swarm_api.files._key_file import key_file
from swarm_api.naming import MANAGER_SERVER_NAME, NODE_SERVER_NAME
from swarm_api.security.identity import CertificateError, key_to_pem, key_usage, load_certificate, load_key

from swarm_manager.ca.pki import CertificateAuthority
from swarm_manager.core.certificates.pem_files import pem_text, read_chain, read_key, write_pem

PERIOD = timedelta(days=180)
_MARGIN = timedelta(days=7)  # of validity before and after the period, for clocks that are wrong
_FIRST_PERIOD = datetime(2020, 1, 1, tzinfo=UTC)
_ROLE = "swarm-web"


def period_start(now: datetime) -> datetime:
    """Return when the current certificates were due."""
    return now - (now - _FIRST_PERIOD) % PERIOD


def issue(ca: CertificateAuthority, node_id: str, hosts: Iterable[str], start: datetime) -> bytes:
    """Return a certificate for these names and addresses, followed by its key, as PEM."""
    names = sorted({host.lower() for host in hosts} - {MANAGER_SERVER_NAME, NODE_SERVER_NAME})
    seed = hmac.digest(ca.key_pem, " ".join([_ROLE, node_id, start.isoformat(), *names]).encode(), "sha512")
    key = ec.derive_private_key(int.from_bytes(seed[:31]) + 1, ec.SECP256R1())  # 31 bytes are below the curve's order
    signer = load_key(ca.key_pem)
    subject = [
        x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, _ROLE),
        x509.NameAttribute(NameOID.COMMON_NAME, f"Raftswarm manager {node_id}"),
    ]
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name(subject))
        .issuer_name(load_certificate(ca.certificate_pem).subject)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(seed[-16:]) + 1)
        .not_valid_before(start - _MARGIN)
        .not_valid_after(start + PERIOD + _MARGIN)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName(map(_alternative_name, names)), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        .sign(signer, hashes.SHA256(), ecdsa_deterministic=True)
    )
    return certificate.public_bytes(Encoding.PEM) + key_to_pem(key)


def _alternative_name(host: str) -> x509.GeneralName:
    return x509.IPAddress(ip_address(host)) if is_ip(host) else x509.DNSName(host)


def server_context(pem: bytes) -> ssl.SSLContext:
    """Return TLS settings for a certificate, its chain and its key. Raise CertificateError when they are unusable."""
    with contextlib.suppress(CertificateError):  # OpenSSL reads a few more kinds of files, and has the last word
        key = read_key(pem)
        pem = b"".join(write_pem(read_chain(pem, key), key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2  # nginx before 1.23 offers no more to its upstreams
    context.set_alpn_protocols(["http/1.1"])
    with key_file(pem_text(pem).encode()) as path:
        try:
            context.load_cert_chain(path, password=b"")  # None would ask the terminal
        except OSError as error:
            raise CertificateError(_reason(error)) from error
    return context


def _reason(error: OSError) -> str:
    return {
        "KEY_VALUES_MISMATCH": "its key does not belong to its first certificate",
        "EE_KEY_TOO_SMALL": "its key is too short",
    }.get(getattr(error, "reason", ""), "it does not hold a certificate and its unencrypted key as PEM")
