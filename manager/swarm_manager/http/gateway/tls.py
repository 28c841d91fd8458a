"""Chooses the certificate for each new connection, so that a renewal, a new CA or a new secret counts at once."""

import contextlib
import socket
import ssl
from collections.abc import Iterable
from functools import lru_cache
from urllib.parse import urlsplit

from swarm_api.kinds import SECRET
from swarm_api.naming import PAGE_SERVER_NAME
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import CertificateError, utc_now
from swarm_api.spec.web import origin_of, web_urls

from swarm_manager.ca import web_certificate
from swarm_manager.ca.pki import CertificateAuthority
from swarm_manager.core.state.snapshot import View

_LOOPBACK = ("localhost", "127.0.0.1", "::1")  # for tunnels, such as ssh's
# One for browsers, and one for the cluster's proxies.
_issue = lru_cache(maxsize=2)(web_certificate.issue)
_context = lru_cache(maxsize=2)(web_certificate.server_context)


def current_context(view: View, cluster: Cluster, node_id: str, addresses: Iterable[str]) -> ssl.SSLContext:
    """Return the TLS settings of the manager that has these IP addresses."""

    def serve_proxies(connection: ssl.SSLObject | ssl.SSLSocket, name: str | None, _: object) -> None:
        if name == PAGE_SERVER_NAME:  # they cannot check a certificate from elsewhere
            connection.context = _context(_issued(cluster, node_id, {PAGE_SERVER_NAME}))

    context = _for_browsers(view, cluster, node_id, addresses)
    context.sni_callback = serve_proxies
    return context


def _for_browsers(view: View, cluster: Cluster, node_id: str, addresses: Iterable[str]) -> ssl.SSLContext:
    config = cluster.spec.web
    if (secret := view.named(SECRET, config.certificate_secret)) is not None:
        with contextlib.suppress(CertificateError):  # the leader has checked it, but its OpenSSL may be less strict
            return _context(secret.spec.data)
    return _context(own_certificate(cluster, node_id, addresses))


def own_certificate(cluster: Cluster, node_id: str, addresses: Iterable[str]) -> bytes:
    """Return that manager's certificate from the cluster's CA, and its key."""
    urls = [*web_urls(cluster.spec.web), origin_of(f"https://{socket.gethostname()}")]
    return _issued(cluster, node_id, {*_LOOPBACK, *addresses, *(str(urlsplit(url).hostname) for url in urls if url)})


def _issued(cluster: Cluster, node_id: str, hosts: Iterable[str]) -> bytes:
    ca = CertificateAuthority(cluster.root_ca.certificate_pem, cluster.root_ca.key_pem)
    return _issue(ca, node_id, frozenset(hosts), web_certificate.period_start(utc_now()))
