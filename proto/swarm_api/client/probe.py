"""Examining a manager's address without gRPC.

gRPC reports connection errors as text that changes between releases.  `probe` repeats the first steps of a connection -
TCP, TLS, the first bytes of HTTP/2 - to find out which one fails.
"""

import contextlib
import enum
import errno
import selectors
import socket
import ssl
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Self

from swarm_api.addresses import split_address
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.files._key_file import key_file
from swarm_api.naming import MANAGER_SERVER_NAME

_CERT_NOT_YET_VALID = 9  # X509_V_ERR_CERT_NOT_YET_VALID of OpenSSL
_STAGGER_S = 0.2  # delay before the next address is tried in parallel


class ProbeOutcome(enum.Enum):
    """How far a connection gets."""

    ANSWERS = "answers"
    REFUSED = "refuses the connection"
    SILENT = "does not answer"
    UNKNOWN_HOST = "is not a known host name"
    NO_TLS = "does not speak TLS"
    OTHER_CLUSTER = "has no certificate of this cluster"
    NOT_YET_VALID = "has a certificate that is not valid yet"
    NO_HTTP2 = "is not the API port"
    CERTIFICATE_REFUSED = "refuses our certificate"

    @property
    def is_final(self) -> bool:
        """Whether a retry is useless."""
        return self not in (ProbeOutcome.ANSWERS, ProbeOutcome.REFUSED, ProbeOutcome.SILENT)


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The outcome, and the system's error message."""

    outcome: ProbeOutcome
    detail: str = ""


#: The kernel accepts the connection, and the program behind it is slow or frozen.
STALLED = ProbeResult(ProbeOutcome.SILENT, "connected, but nothing was answered")


class Reached(NamedTuple):
    """The address that accepted a connection first, and how long its handshake took."""

    number: int
    connect_s: float


def quickest(addresses: Sequence[str], deadline: float) -> Reached | None:
    """The first `host:port` that accepts a TCP connection before `deadline` (monotonic seconds).

    The next address is tried immediately when one refuses, and after a short delay when one does not answer, as a
    machine without power.  None: none accepts.
    """
    with _Race() as race:
        return race.run(iter(enumerate(addresses)), deadline)


class _Race:
    """Connection attempts in parallel."""

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self._open: list[socket.socket] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._selector.close()
        for connection in self._open:
            connection.close()

    def run(self, waiting: Iterator[tuple[int, str]], deadline: float) -> Reached | None:
        """The first to connect."""
        exhausted = False
        while (left := deadline - time.monotonic()) > 0:
            exhausted = exhausted or not self._start_next(waiting)
            if exhausted and not self._selector.get_map():
                return None
            for key, _ in self._selector.select(left if exhausted else min(_STAGGER_S, left)):
                connection: socket.socket = key.fileobj  # type: ignore[assignment]  # only sockets are registered
                if connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0:
                    index, began = key.data
                    return Reached(index, time.monotonic() - began)
                self._selector.unregister(connection)
        return None

    def _start_next(self, waiting: Iterator[tuple[int, str]]) -> bool:
        """Start connecting to the next address that resolves; False when there is none left."""
        for index, address in waiting:
            # An unknown host name is reported by `probe`, if no other address answers.
            with contextlib.suppress(OSError):
                family, kind, proto, _, target = socket.getaddrinfo(*split_address(address), type=socket.SOCK_STREAM)[0]
                connection = socket.socket(family, kind, proto)
                self._open.append(connection)
                connection.setblocking(False)
                if connection.connect_ex(target) in (0, errno.EINPROGRESS):
                    self._selector.register(connection, selectors.EVENT_WRITE, (index, time.monotonic()))
                    return True
        return False


def probe(endpoint: Endpoint, timeout_s: float) -> ProbeResult:
    """How far a connection to the endpoint gets within `timeout_s`."""
    try:
        if endpoint.is_local or endpoint.credentials is None:
            return _connect_local(endpoint.address.removeprefix("unix:"), timeout_s)
        with socket.create_connection(split_address(endpoint.address), timeout=timeout_s) as connection:
            return _handshake(connection, endpoint.credentials)
    except ConnectionRefusedError as error:
        return ProbeResult(ProbeOutcome.REFUSED, error.strerror or "")
    except socket.gaierror as error:
        return ProbeResult(ProbeOutcome.UNKNOWN_HOST, error.strerror or "")
    except OSError as error:
        return ProbeResult(ProbeOutcome.SILENT, error.strerror or "no answer")


def _connect_local(path: str, timeout_s: float) -> ProbeResult:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(timeout_s)
        try:
            connection.connect(path)
        except FileNotFoundError as error:
            return ProbeResult(ProbeOutcome.REFUSED, error.strerror or "")
        return ProbeResult(ProbeOutcome.ANSWERS)


def _handshake(connection: "socket.socket", credentials: Credentials) -> ProbeResult:
    try:
        context = _tls_context(credentials)
    except ssl.SSLError as error:
        return ProbeResult(ProbeOutcome.CERTIFICATE_REFUSED, f"it cannot be read: {error.reason or error}")
    try:
        tls = context.wrap_socket(connection, server_hostname=MANAGER_SERVER_NAME)
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == _CERT_NOT_YET_VALID:
            return ProbeResult(ProbeOutcome.NOT_YET_VALID)
        return ProbeResult(ProbeOutcome.OTHER_CLUSTER, error.verify_message)
    except TimeoutError:
        return STALLED
    except (ssl.SSLError, ConnectionResetError) as error:
        return ProbeResult(ProbeOutcome.NO_TLS, str(error))
    with tls:
        if tls.selected_alpn_protocol() != "h2":
            return ProbeResult(ProbeOutcome.NO_HTTP2)
        return _first_bytes(tls)


def _first_bytes(tls: "ssl.SSLSocket") -> ProbeResult:
    """In TLS 1.3 the server checks our certificate after our handshake is complete: its first bytes show the result."""
    try:
        if tls.recv(1):
            return ProbeResult(ProbeOutcome.ANSWERS)
    except TimeoutError:
        return STALLED
    except OSError as error:
        return ProbeResult(ProbeOutcome.CERTIFICATE_REFUSED, str(error))
    return ProbeResult(ProbeOutcome.CERTIFICATE_REFUSED, "the connection was closed")


def _tls_context(credentials: Credentials) -> "ssl.SSLContext":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["h2"])
    context.load_verify_locations(cadata=credentials.ca_pem.decode("ascii", "replace"))
    with key_file(credentials.certificate_pem + b"\n" + credentials.key_pem) as path:
        context.load_cert_chain(path)
    return context
