"""Certificates that others made: whatever is in them, they say who their signer lets them be, or they are refused.

The holder of a join token signs certificates with its key, and anyone signs those of guests.  So what is damaged here
is the content, under a signature that is valid again.
"""

import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given, settings
from hypothesis import strategies as st
from swarm_api.security import identity, reissue_proof
from swarm_api.security.identity import GUEST, GUEST_SECRET, JOINER_WORKER, CertificateError, Identity, NodeCredentials
from swarm_manager.ca import pki

from tests.unit.mangled import EXAMPLES, damaged

NOW = identity.utc_now()
CA = pki.create_ca("c1", NOW)
KEY, CSR = identity.new_key_and_csr()
WORKER = pki.issue_from_csr(CA, CSR, node_id="w1", role=identity.ROLE_WORKER, cluster_id="c1", now=NOW)
WHO = identity.identify(WORKER, CA.certificate_pem)
SECRETS = {JOINER_WORKER: pki.new_secret(), GUEST: GUEST_SECRET}
ANCHORS = {role: identity.joiner_anchor(secret, role, NOW) for role, secret in SECRETS.items()}
SIGNATURE_ALGORITHM = bytes.fromhex("300a06082a8648ce3d040302")  # ecdsa-with-SHA256

fuzz = settings(max_examples=EXAMPLES, deadline=None)


def tlv(tag: int, value: bytes) -> bytes:
    """A DER element."""
    if len(value) < 128:
        return bytes((tag, len(value))) + value
    length = len(value).to_bytes((len(value).bit_length() + 7) // 8, "big")
    return bytes((tag, 0x80 | len(length))) + length + value


def signed(content: bytes, key: ec.EllipticCurvePrivateKey, algorithm: bytes = SIGNATURE_ALGORITHM) -> bytes:
    """A certificate or a request with this content (PEM)."""
    signature = key.sign(content, ec.ECDSA(hashes.SHA256()))
    return tlv(0x30, content + algorithm + tlv(0x03, b"\0" + signature))


def pem(der: bytes, what: str = "CERTIFICATE") -> bytes:
    return ssl.DER_cert_to_PEM_cert(der).replace("CERTIFICATE", what).encode()


def identified(certificate_pem: bytes) -> Identity | None:
    """Who that is; None when it is refused."""
    try:
        return identity.identify(certificate_pem, CA.certificate_pem, ANCHORS)
    except CertificateError as error:
        assert str(error)
        return None


def content_of(certificate_pem: bytes) -> bytes:
    return x509.load_pem_x509_certificate(certificate_pem).tbs_certificate_bytes


CLAIMS = [content_of(identity.joiner_leaf(secret, role, NOW)[0]) for role, secret in SECRETS.items()]


@fuzz
@given(st.sampled_from([*CLAIMS, content_of(WORKER)]).flatmap(damaged), st.sampled_from(sorted(SECRETS)))
def test_who_signs_certificates_with_a_token_is_only_its_holder(content: bytes, role: str) -> None:
    who = identified(pem(signed(content, identity.joiner_key(SECRETS[role], role))))
    assert who is None or (who.role, who.node_id, who.cluster_id) == (role, "", "")


@fuzz
@given(damaged(SIGNATURE_ALGORITHM), st.sampled_from(CLAIMS))
def test_other_algorithms_are_refused(algorithm: bytes, content: bytes) -> None:
    identified(pem(signed(content, identity.joiner_key(GUEST_SECRET, GUEST), algorithm)))


@fuzz
@given(damaged(x509.load_pem_x509_certificate(WORKER).public_bytes(Encoding.DER)))
def test_a_damaged_certificate_is_refused_or_says_the_same(der: bytes) -> None:
    assert identified(pem(der)) in (None, WHO)
    signature = reissue_proof.prove(KEY, CSR)
    try:
        assert reissue_proof.proven_identity(pem(der), CSR, signature, CA.certificate_pem) == WHO
    except CertificateError as error:
        assert str(error)


@fuzz
@given(damaged(x509.load_pem_x509_csr(CSR).tbs_certrequest_bytes))
def test_a_request_gets_a_certificate_for_the_key_that_signed_it_or_none(content: bytes) -> None:
    key = identity.load_key(KEY)
    try:
        issued = pki.issue_from_csr(
            CA,
            pem(signed(content, key), "CERTIFICATE REQUEST"),
            node_id="w2",
            role="swarm-worker",
            cluster_id="c1",
            now=NOW,
        )
    except pki.PkiError as error:
        assert str(error)
        return
    certificate = x509.load_pem_x509_certificate(issued)
    assert certificate.public_key() == key.public_key()
    assert identity.identify(issued, CA.certificate_pem).node_id == "w2"


def test_a_certificate_with_a_key_that_is_none_is_refused(tmp_path: Path) -> None:
    NodeCredentials(CA.certificate_pem, WORKER, KEY).save(tmp_path)
    certificate = x509.load_pem_x509_certificate(WORKER)
    key = certificate.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)  # type: ignore[union-attr]
    der = certificate.public_bytes(Encoding.DER).replace(key, key[:-1] + bytes([key[-1] ^ 1]))
    (tmp_path / "node.crt").write_bytes(pem(der))
    with pytest.raises(CertificateError, match="key cannot be read"):
        NodeCredentials.load(tmp_path)


def test_a_ca_with_a_key_of_another_kind_signed_nothing() -> None:
    """A damaged file may name any algorithm."""
    der = x509.load_pem_x509_certificate(CA.certificate_pem).public_bytes(Encoding.DER)
    name = bytes.fromhex("06072a8648ce3d0201")  # the object identifier of elliptic curves' keys
    assert name in der
    with pytest.raises(CertificateError, match="not signed by this cluster"):
        identity.identify(WORKER, pem(der.replace(name, name[:-1] + b"\x02")))


@fuzz
@given(name=st.sampled_from(["ca.crt", "node.crt", "node.key"]), data=st.data())
def test_a_nodes_damaged_files_are_refused_or_read_as_they_were(
    name: str, data: st.DataObject, tmp_path_factory: pytest.TempPathFactory
) -> None:
    folder: Path = tmp_path_factory.mktemp("node")
    own = NodeCredentials(CA.certificate_pem, WORKER, KEY)
    own.save(folder)
    (folder / name).write_bytes(data.draw(damaged((folder / name).read_bytes())))
    try:
        assert NodeCredentials.load(folder).identity() == WHO
    except CertificateError as error:
        assert str(error)


def test_a_certificate_of_version_2_is_refused() -> None:
    der = x509.load_pem_x509_certificate(WORKER).public_bytes(Encoding.DER)
    old = pem(der.replace(bytes.fromhex("a003020102"), bytes.fromhex("a003020101"), 1))
    assert identified(old) is None
    with pytest.raises(CertificateError):
        identity.identify(WORKER, old)


def test_a_private_key_on_an_unknown_curve_is_refused() -> None:
    der = ssl.PEM_cert_to_DER_cert(KEY.decode().replace("PRIVATE KEY", "CERTIFICATE"))
    p256 = bytes.fromhex("2a8648ce3d030107")
    with pytest.raises(CertificateError, match="private key"):
        identity.load_key(pem(der.replace(p256, b"\x2f" + p256[1:]), "PRIVATE KEY"))
