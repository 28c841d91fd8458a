"""Finds the address at which this machine reaches the web page, and the certificate that a browser will see there."""

import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from cryptography import x509
from swarm_api.ca_pb2 import CreateLoginLinkResponse
from swarm_api.security.identity import fingerprint, is_signed_by, load_certificate
from swarm_api.spec.web import web_url

_CONNECT_S = 2.0


@dataclass(frozen=True, slots=True)
class WebPage:
    """An address of the page, and what this machine found there."""

    url: str
    answers: bool = False
    fingerprint: str = ""  # SHA-256 of its certificate, if the cluster's CA signed that


def find_web_page(link: CreateLoginLinkResponse, api_addresses: Sequence[str], given_url: str | None) -> WebPage:
    """Return the given or public URL, or else that of the first manager which answers.

    The client's own `api_addresses` come before those that the managers advertise, which may be private.
    """
    if chosen := given_url or next(iter(link.web.public_urls), None):
        return _probe(chosen.rstrip("/"), link.ca_pem)
    addresses = [*api_addresses, *(peer.address for peer in link.managers)]
    urls = list(dict.fromkeys(web_url(link.web, address) for address in addresses))
    for url in urls:
        page = _probe(url, link.ca_pem)
        # A forwarded port may lead to another cluster, which must not get the link.
        if page.fingerprint or (page.answers and link.web.certificate_secret):
            return page
    return WebPage(urls[0])


def _probe(url: str, ca_pem: bytes) -> WebPage:
    try:
        certificate_pem = _certificate_at(url)
        certificate = load_certificate(certificate_pem)
    except (OSError, ValueError):
        return WebPage(url)
    is_ours = any(is_signed_by(certificate, ca) for ca in x509.load_pem_x509_certificates(ca_pem))
    return WebPage(url, answers=True, fingerprint=fingerprint(certificate_pem) if is_ours else "")


def _certificate_at(url: str) -> bytes:
    parts = urlsplit(url)
    return ssl.get_server_certificate((parts.hostname or "", parts.port or 443), timeout=_CONNECT_S).encode()
