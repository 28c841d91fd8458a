"""The certificates of routes: issuing them from a CA of their own, and reading those of others.

No node trusts that CA, so a route for any name at all gives no identity in the cluster.
"""

import secrets
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from swarm_api.addresses import is_ip
from swarm_api.route_certificates_pb2 import CertifiedKey
from swarm_api.routing.hosts import wildcard_of
from swarm_api.security.identity import (
    CertificateError,
    certificate_builder,
    key_to_pem,
    key_usage,
    load_certificate,
    load_key,
)

from swarm_manager.ca.pki import CA_VALIDITY
from swarm_manager.ca.web_certificate import server_context
from swarm_manager.core.certificates.pem_files import (
    NO_CERTIFICATE,
    UNREADABLE,
    read_chain,
    read_key,
    validity_of,
    write_pem,
)

_VALIDITY = timedelta(days=90)
_CLOCK_SKEW_S = 300


def new_key_pem() -> bytes:
    """Return a new P-256 key."""
    return key_to_pem(ec.generate_private_key(ec.SECP256R1()))


def create_route_ca(now_s: float) -> CertifiedKey:
    """Return a new root. Its name is unique, because browsers confuse roots that share one."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.fromtimestamp(now_s, UTC)
    name = _name(f"Raftswarm routes {secrets.token_hex(4)}")
    root = (
        certificate_builder(name, name, key.public_key(), now, now + CA_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return _certified([root], key)


def issue(ca: CertifiedKey, host: str, now_s: float) -> CertifiedKey:
    """Return a server certificate for the host, with a new key."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.fromtimestamp(now_s, UTC)
    signer, issuer = load_key(ca.key_pem), load_certificate(ca.chain_pem).subject
    name = x509.IPAddress(ip_address(host)) if is_ip(host) else x509.DNSName(host)
    leaf = (
        certificate_builder(_name(host[:64]), issuer, key.public_key(), now, now + _VALIDITY)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName([name]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        .sign(signer, hashes.SHA256())
    )
    return _certified([leaf], key)


@dataclass(frozen=True, slots=True)
class Bundle:
    """A certificate of another CA, with its chain and key, that a proxy can load."""

    key: CertifiedKey = field(repr=False)
    names: tuple[str, ...]
    begins_s: float

    def valid_for(self, host: str, now_s: float) -> CertifiedKey:
        """Return the certificate. Raise CertificateError if clients of the host would refuse it."""
        if host not in self.names and wildcard_of(host) not in self.names:
            names = ", ".join(self.names[:3]) + (" and others" if self.names[3:] else "")
            raise CertificateError(f"its certificate is for {names[:200]}, not for {host}")
        if now_s >= self.key.ends_s:
            raise CertificateError(f"its certificate expired on {time_text(self.key.ends_s)}")
        if now_s + _CLOCK_SKEW_S < self.begins_s:
            raise CertificateError(f"its certificate is not valid before {time_text(self.begins_s)}")
        return self.key


def read_bundle(pem: bytes) -> Bundle:
    """Read certificates and a key in any order. Raise CertificateError with a clause that says what is wrong."""
    key = read_key(pem)
    if not _suits_browsers(key):
        raise CertificateError("its key is neither RSA of 2048 to 8192 bits nor ECDSA with P-256, P-384 or P-521")
    chain = read_chain(pem, key)
    try:
        bundle = Bundle(_certified(chain, key), _names(chain[0]), chain[0].not_valid_before_utc.timestamp())
    except (*UNREADABLE, x509.UnsupportedGeneralNameType) as error:
        raise CertificateError(NO_CERTIFICATE) from error
    if not bundle.names:
        raise CertificateError("its certificate has no subject alternative name, which browsers require")
    try:
        server_context(bundle.key.chain_pem + bundle.key.key_pem)  # what OpenSSL refuses must not reach a proxy
    except CertificateError as error:
        raise CertificateError("a signature or key in its chain is too weak") from error
    return bundle


def time_text(moment_s: float) -> str:
    """Return a time as messages about certificates show it."""
    return f"{datetime.fromtimestamp(moment_s, UTC):%Y-%m-%d at %H:%M} UTC"


def _suits_browsers(key: PrivateKeyTypes) -> bool:
    if isinstance(key, rsa.RSAPrivateKey):
        return 2048 <= key.key_size <= 8192
    return isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name in ("secp256r1", "secp384r1", "secp521r1")


def _names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(name.value).lower() for name in names if isinstance(name, x509.DNSName | x509.IPAddress))


def _certified(chain: list[x509.Certificate], key: PrivateKeyTypes) -> CertifiedKey:
    leaf = chain[0]
    common_names = leaf.issuer.get_attributes_for_oid(NameOID.COMMON_NAME)
    certified = validity_of(leaf)
    certified.chain_pem, certified.key_pem = write_pem(chain, key)
    certified.issuer = str(common_names[0].value if common_names else leaf.issuer.rfc4514_string())[:200]
    return certified


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
