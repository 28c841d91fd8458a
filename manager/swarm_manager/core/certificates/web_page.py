"""The reminder for the web page's own certificate, which the cluster cannot renew."""

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import lru_cache

from swarm_api.kinds import SECRET
from swarm_api.route_certificates_pb2 import CertifiedKey
from swarm_api.security.identity import CertificateError

from swarm_manager.core.certificates.needs import ends_soon
from swarm_manager.core.certificates.pem_files import read_chain, read_key, validity_of
from swarm_manager.core.state.snapshot import View


def about_web_certificate(view: View, now_s: float) -> Iterator[str]:
    """Yield a warning if the certificate expires soon, or has expired."""
    if view.cluster is None or not view.cluster.spec.web.enabled:
        return
    name = view.cluster.spec.web.certificate_secret
    secret = view.named(SECRET, name)
    validity = None if secret is None else _validity(secret.spec.data)
    if validity is not None and ends_soon(validity, now_s):
        verb = "expired" if now_s >= validity.ends_s else "expires"
        day = datetime.fromtimestamp(validity.ends_s, UTC).date()
        yield f"The web page's certificate {verb} on {day}: replace it with 'swarm-cli secret update {name} FILE'."


@lru_cache(maxsize=1)
def _validity(pem: bytes) -> CertifiedKey | None:
    try:
        return validity_of(read_chain(pem, read_key(pem))[0])
    except CertificateError:  # OpenSSL reads a few more kinds of files
        return None
