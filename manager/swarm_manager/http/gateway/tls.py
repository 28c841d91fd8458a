"""Chooses the certificate for each new connection, so that a renewal, a new CA or a new secret counts at once."""

import contextlib
import socket
import ssl
from collections.abc import Iterable
from functools import lru_cache
from urllib.parse import urlsplit

from swarm_api.kinds import SECRET
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import CertificateError, utc_now
from swarm_api.spec.web import origin_of, web_urls

from swarm_manager.ca import web_certificate
from swarm_manager.ca.pki import CertificateAuthority
from swarm_manager.core.state.snapshot import View

_LOOPBACK = ("localhost", "127.0.0.1", "::1")  # for tunnels, such as ssh's
_issue = lru_cache(maxsize=1)(web_certificate.issue)
_context = lru_cache(maxsize=1)(web_certificate.server_context)


def current_context(view: View, cluster: Cluster, node_id: str, addresses: Iterable[str]) -> ssl.SSLContext:
    """Return the TLS settings of the manager that has these IP addresses."""
    config = cluster.spec.web
    if (secret := view.named(SECRET, config.certificate_secret)) is not None:
        with contextlib.suppress(CertificateError):  # the leader has checked it, but its OpenSSL may be less strict
            return _context(secret.spec.data)
    return _context(own_certificate(cluster, node_id, addresses))


def own_certificate(cluster: Cluster, node_id: str, addresses: Iterable[str]) -> bytes:
    """Return that manager's certificate from the cluster's CA, and its key."""
    urls = [*web_urls(cluster.spec.web), origin_of(f"https://{socket.gethostname()}")]
    hosts = frozenset({*_LOOPBACK, *addresses, *(str(urlsplit(url).hostname) for url in urls if url)})
    ca = CertificateAuthority(cluster.root_ca.certificate_pem, cluster.root_ca.key_pem)
    return _issue(ca, node_id, hosts, web_certificate.period_start(utc_now()))
