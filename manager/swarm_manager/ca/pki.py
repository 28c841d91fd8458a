"""The cluster's certificate authority: pure functions from (CA, request, time) to certificates.

Subject of every certificate: CN = node id, OU = role, O = cluster id (`swarm_api.security.identity` reads it back).
The request only proves that the node holds its key: whatever subject it asks for is ignored.

Errors
    PkiError(ValueError)   the request cannot be granted; the text says why
"""

import secrets
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from swarm_api.defaults import CERTIFICATE_VALIDITY_S
from swarm_api.ids import base36
from swarm_api.naming import MANAGER_SERVER_NAME, NODE_SERVER_NAME
from swarm_api.security.identity import (
    ROLE_MANAGER,
    ROLE_RAFT,
    ROLE_SERVER,
    ROLE_WORKER,
    ROLES,
    certificate_builder,
    key_to_pem,
    key_usage,
    load_certificate,
    load_key,
)
from swarm_api.security.join_token import SECRET_DIGITS

DEFAULT_VALIDITY = timedelta(seconds=CERTIFICATE_VALIDITY_S)
CA_VALIDITY = timedelta(days=7300)
_SUBJECT_LIMIT = 64  # X.520's upper bound for CN, OU and O


class PkiError(ValueError):
    """A certificate cannot be made from what was asked."""


@dataclass(frozen=True, slots=True)
class CertificateAuthority:
    """The CA's certificate and private key, PEM.  The key never appears in a repr."""

    certificate_pem: bytes
    key_pem: bytes = field(repr=False)


def create_ca(cluster_id: str, now: datetime) -> CertificateAuthority:
    """A new self-signed CA of this cluster, valid for 20 years, which may sign leaves only (pathlen 0)."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name("swarm-ca", None, cluster_id)
    builder = certificate_builder(name, name, key.public_key(), now, now + CA_VALIDITY)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(key_usage(signs_certificates=True), critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    certificate = builder.sign(key, hashes.SHA256())
    return CertificateAuthority(certificate.public_bytes(Encoding.PEM), key_to_pem(key))


def issue_from_csr(
    ca: CertificateAuthority,
    csr_pem: bytes,
    *,
    node_id: str,
    role: str,
    cluster_id: str,
    now: datetime,
    validity: timedelta = DEFAULT_VALIDITY,
    uri: str = "",
) -> bytes:
    """A certificate (PEM) for the key that signed the request, with `uri` among its names.

    PkiError when the request is not valid.
    """
    public_key = requested_key(csr_pem)
    if role not in ROLES:
        raise PkiError(f"{role!r} is not a role; the roles are {', '.join(sorted(ROLES))}")
    issuer, key = load_certificate(ca.certificate_pem), load_key(ca.key_pem)
    until = min(now + validity, issuer.not_valid_after_utc)
    if until <= now:
        raise PkiError("the certificate would be expired at birth: check the validity and the CA's own end")
    builder = certificate_builder(_name(node_id, role, cluster_id), issuer.subject, public_key, now, until)
    for extension, critical in _leaf_extensions(node_id, role, key.public_key(), uri):
        builder = builder.add_extension(extension, critical=critical)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)


def requested_key(csr_pem: bytes) -> ec.EllipticCurvePublicKey:
    """The key that signed the request; PkiError when the request is not valid."""
    try:
        csr = x509.load_pem_x509_csr(csr_pem)
        public_key = csr.public_key()
        proven = csr.is_signature_valid
    except Exception as error:
        raise PkiError(f"the certificate request cannot be read: {error}") from error
    if not proven:
        raise PkiError("the certificate request is not signed by the key it names")
    if not isinstance(public_key, ec.EllipticCurvePublicKey) or not isinstance(public_key.curve, ec.SECP256R1):
        raise PkiError("only ECDSA P-256 keys are certified")
    return public_key


def new_secret() -> str:
    """A fresh secret for a join token: 25 base-36 digits, 128 bits of randomness."""
    return base36(secrets.randbits(128), SECRET_DIGITS)


def _leaf_extensions(
    node_id: str, role: str, ca_key: ec.EllipticCurvePublicKey, uri: str
) -> list[tuple[x509.ExtensionType, bool]]:
    client, server = ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH
    names, purposes = {
        ROLE_SERVER: ([MANAGER_SERVER_NAME], [server]),
        ROLE_RAFT: ([node_id], [client, server]),  # between managers, either side may begin a connection
        ROLE_MANAGER: ([node_id, NODE_SERVER_NAME], [client, server]),  # a node also serves its metrics
        ROLE_WORKER: ([node_id, NODE_SERVER_NAME], [client, server]),
    }.get(role, ([node_id], [client]))
    uris = [x509.UniformResourceIdentifier(uri)] if uri else []
    return [
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (key_usage(signs_certificates=False), True),
        (x509.ExtendedKeyUsage(purposes), False),
        (x509.SubjectAlternativeName([*map(x509.DNSName, names), *uris]), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key), False),
    ]


def _name(common_name: str, role: str | None, cluster_id: str) -> x509.Name:
    for value in (common_name, cluster_id):
        if not value or len(value) > _SUBJECT_LIMIT or not value.isascii() or not value.isprintable():
            raise PkiError(f"{value!r} cannot stand in a certificate: 1 to 64 printable ASCII characters")
    attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster_id)]
    if role is not None:
        attributes.append(x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, role))
    attributes.append(x509.NameAttribute(NameOID.COMMON_NAME, common_name))
    return x509.Name(attributes)
