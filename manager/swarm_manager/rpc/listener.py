"""The API's ports: TCP with mutual TLS, where no connection outlives its certificate, and a unix socket.

Theory of operation
    Both sides check certificates only when a connection begins.  Ours is looked up at each handshake, so new
    connections show a renewed one at once.  Older connections must end before the client's certificate does: gRPC asks
    the client for another connection at the age `_MAX_AGE`, and closes the old one `_MAX_AGE_GRACE` later.  Both are a
    share of the validity of nodes' certificates, which this node's own one shows.

    gRPC takes these ages when a server is created.  When the certificates' validity is changed a lot, the ages no
    longer fit: connections would outlive their certificate, or end every few seconds for nothing.  Then another server
    replaces this one, and clients reconnect as they do at the maximum age.
"""

import asyncio
import os
import socket
from collections.abc import Callable, Sequence
from pathlib import Path

import grpc
import structlog
from swarm_api.addresses import split_address
from swarm_api.security.identity import NodeCredentials, utc_now

from swarm_manager.ca.credentials import CredentialsFile
from swarm_manager.ca.server_certificate import ServerCertificate, ServerCertificates
from swarm_manager.ca.trust import Trust, TrustSource
from swarm_manager.errors import StartError

_log = structlog.get_logger("api")
# Seconds at most, and share of our certificate's validity.
_MAX_AGE = (3600.0, 0.05)
_MAX_AGE_GRACE = (30.0, 0.1)  # for calls in progress
_AGE_TOLERANCE = 2.0  # the factor by which the ages may be wrong before another server replaces this one
_REPLACEMENT_GRACE_S = 0.3  # for calls in progress on the server that is replaced
_POLL_INTERVAL_S = 0.02  # of the state, which a manager that starts has within moments
_SOCKET_PATH_LIMIT = 107  # Linux's, in bytes

Options = Sequence[tuple[str, int]]
_Settings = tuple[ServerCertificate, Trust]


class Listener:
    """Serves at one address for as long as it is open."""

    def __init__(
        self,
        address: str,
        make_server: Callable[[Options], grpc.aio.Server],
        credentials: CredentialsFile,
        certificates: ServerCertificates,
        trust: TrustSource,
    ) -> None:
        """`make_server` creates a server with all services and these gRPC options, not bound yet."""
        self._address = address
        self._make_server = make_server
        self._credentials = credentials
        self._certificates = certificates
        self._trust = trust
        self._server: grpc.aio.Server | None = None
        self._made_for: NodeCredentials | None = None
        self._age_s = 0.0

    async def open(self) -> None:
        """Start serving as soon as there is a state to make a certificate from.

        StartError when the address cannot be bound.
        """
        while (certificate := self._certificates.current()) is None:  # noqa: ASYNC110 - Raft has no event for it
            await asyncio.sleep(_POLL_INTERVAL_S)
        own = self._credentials.current()
        self._made_for = own
        self._age_s, grace_s = _ages_s(own)
        ages = (
            ("grpc.max_connection_age_ms", int(self._age_s * 1000)),
            ("grpc.max_connection_age_grace_ms", int(grace_s * 1000)),
        )
        server = self._server = self._make_server(ages)
        first = (certificate, self._trust.current())  # read once: the Raft thread may be applying the log
        credentials = grpc.dynamic_ssl_server_credentials(
            _tls(*first),
            _TlsFetcher(self._certificates, self._trust, first),  # type: ignore[arg-type]  # None means no change
            require_client_authentication=True,
        )
        bind(lambda: server.add_secure_port(self._address, credentials), self._address)
        await server.start()
        _log.info("serving", address=self._address)

    async def reconcile(self) -> None:
        """Limit connections to the validity of our certificate after a renewal; StartError as from `open`."""
        own = self._credentials.current()
        if self._made_for is None or own is self._made_for:
            return
        self._made_for = own
        age_s, _ = _ages_s(own)
        if self._age_s / _AGE_TOLERANCE <= age_s <= self._age_s * _AGE_TOLERANCE:
            return
        _log.info("replacing the server: the validity of certificates has changed", connection_age_s=round(age_s, 1))
        await self.close(_REPLACEMENT_GRACE_S)
        await self.open()

    async def close(self, grace_s: float) -> None:
        """Close every connection; calls in progress have `grace_s` seconds."""
        if self._server is not None:
            await self._server.stop(grace_s)


class _TlsFetcher:
    """gRPC calls this at each handshake, on its own thread, for new TLS settings; None: they have not changed."""

    def __init__(self, certificates: ServerCertificates, trust: TrustSource, first: _Settings) -> None:
        """`first` is what the server was created with."""
        self._certificates = certificates
        self._trust = trust
        self._last = first

    def __call__(self) -> grpc.ServerCertificateConfiguration | None:
        certificate, trust = (self._certificates.current(), self._trust.current())
        if certificate is None or (certificate is self._last[0] and trust is self._last[1]):
            return None
        self._last = (certificate, trust)
        return _tls(certificate, trust)


def _ages_s(own: NodeCredentials) -> tuple[float, float]:
    """The maximum age of connections, and the grace period after it."""
    life_s = (own.identity().not_after - utc_now()).total_seconds()
    age_s, grace_s = (max(1.0, min(limit_s, life_s * share)) for limit_s, share in (_MAX_AGE, _MAX_AGE_GRACE))
    return age_s, grace_s


def _tls(own: ServerCertificate, trust: Trust) -> grpc.ServerCertificateConfiguration:
    chain = own.certificate_pem + own.ca_pem  # joiners compare the CA with their token
    return grpc.ssl_server_certificate_configuration([(own.key_pem, chain)], root_certificates=trust.roots)


def refuse_taken_port(address: str) -> None:
    """Raise StartError when a server could not listen on HOST:PORT."""
    host, port = split_address(address)
    try:
        family, *_, target = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family) as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            trial.bind(target)
    except OSError as error:
        raise StartError(f"cannot listen on {address}: {error.strerror}; run 'swarm-cli doctor' there") from error


def bind(bind_port: Callable[[], int], address: str) -> None:
    """Bind a server's port; StartError when it is taken or not an address of this machine."""
    try:
        bound = bind_port()
    except RuntimeError as error:
        raise StartError(f"cannot listen on {address}: is another manager running there?") from error
    if not bound and not address.startswith("unix:"):
        raise StartError(f"cannot listen on {address}: is another manager running there?")


async def serve_on_socket(server: grpc.aio.Server, path: Path) -> None:
    """Start a server on a unix socket that only root can ever open; StartError when that fails."""
    if len(os.fsencode(path)) > _SOCKET_PATH_LIMIT:
        raise StartError(f"the path {path} is too long for a socket; choose a shorter --run-dir")
    address = f"unix:{path}"
    try:
        await asyncio.to_thread(path.parent.mkdir, mode=0o755, parents=True, exist_ok=True)
        await asyncio.to_thread(path.unlink, missing_ok=True)  # left by a manager that was killed
        before = os.umask(0o177)
        try:
            bind(lambda: server.add_insecure_port(address), address)
            await server.start()
        finally:
            os.umask(before)
    except OSError as error:
        raise StartError(f"{path} cannot be created: {error.strerror or error}") from error
