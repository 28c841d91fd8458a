"""A client of routed sites. It runs in this process, with sockets in the network of a host."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from testbed.errors import NotReached
from testbed.forward import socket_in
from testbed.host import Host

FAILURES = (OSError, http.client.HTTPException)
_TIMEOUT_S = 40.0
_TEXT_FRAME, _MASKED = 0x81, 0x80


@dataclass(frozen=True)
class Answer:
    """A response, with the issuer and serial number of the certificate if it came by HTTPS."""

    status: int
    headers: http.client.HTTPMessage
    text: str
    issuer: str
    serial: str

    def is_ok(self) -> bool:
        return self.status == HTTPStatus.OK

    def json(self) -> Any:
        return json.loads(self.text)


class Connection:
    """One connection to a site, for any number of requests."""

    def __init__(self, url: str, connected: socket.socket) -> None:
        parts = urlsplit(url)
        self._target = parts._replace(scheme="", netloc="").geturl() or "/"
        self._socket = connected
        self._http = http.client.HTTPConnection(parts.netloc)
        self._http.sock, self._http.auto_open = connected, 0  # it would reconnect from this machine's own network
        certificate: Any = connected.getpeercert() if isinstance(connected, ssl.SSLSocket) else {}
        self._issuer = dict(part[0] for part in certificate.get("issuer", ())).get("commonName", "")
        self._serial = certificate.get("serialNumber", "")

    @property
    def is_open(self) -> bool:
        """False once an answer has announced the connection's end."""
        return self._http.sock is not None

    def ask(self, headers: Mapping[str, str] | None = None, body: bytes | None = None) -> Answer:
        """Send a GET, or a POST if there is a body."""
        self._http.request("GET" if body is None else "POST", self._target, body, headers or {})
        response = self._http.getresponse()
        text = response.read().decode(errors="replace")
        return Answer(response.status, response.headers, text, self._issuer, self._serial)

    def echoes(self, text: str = "hello") -> bool:
        """On a WebSocket, send a message of under 126 bytes and tell whether it comes back."""
        payload = text.encode()
        expected = bytes([_TEXT_FRAME, len(payload)]) + payload
        with contextlib.suppress(OSError), self._socket.makefile("rb") as frames:
            self._socket.sendall(bytes([_TEXT_FRAME, _MASKED | len(payload), 0, 0, 0, 0]) + payload)
            return frames.read(len(expected)) == expected
        return False


@dataclass
class Tally:
    """How the requests of a load fared."""

    answers: Counter[str] = field(default_factory=Counter)  # by their header X-Version
    failures: list[str] = field(default_factory=list)


class Visitor:
    """Visits sites from a host, and trusts only the roots in a file. `via` is the node or address to connect to."""

    def __init__(self, host: Host, roots_file: Path) -> None:
        self.host = host
        self._roots_file = roots_file

    @contextlib.contextmanager
    def connect(self, url: str, via: Host | str, timeout_s: float = _TIMEOUT_S) -> Iterator[Connection]:
        parts = urlsplit(url)
        is_secure = parts.scheme == "https"
        address = via if isinstance(via, str) else via.address
        with socket_in(self.host, socket.AF_INET6 if ":" in address else socket.AF_INET) as plain:
            plain.settimeout(timeout_s)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            plain.connect((address, parts.port or (443 if is_secure else 80)))
            if not is_secure:
                yield Connection(url, plain)
                return
            context = ssl.create_default_context(cafile=self._roots_file)
            with context.wrap_socket(plain, server_hostname=parts.hostname) as secure:
                yield Connection(url, secure)

    def get(self, url: str, via: Host | str, headers: Mapping[str, str] | None = None) -> Answer:
        """Ask once, and follow no redirect. Raises one of FAILURES if no answer comes."""
        with self.connect(url, via) as connection:
            return connection.ask(headers)

    def wait_for(
        self,
        url: str,
        via: Host | str,
        wanted: Callable[[Answer], bool] = Answer.is_ok,
        timeout_s: float = 90,
        period_s: float = 0.1,
    ) -> Answer:
        """Ask until the wanted answer comes, and return it."""
        deadline = time.monotonic() + timeout_s
        while True:
            try:
                with self.connect(url, via, timeout_s=3) as connection:
                    answer = connection.ask()
                if wanted(answer):
                    return answer
                last = f"{answer.status} {answer.text[:200]!r}, certified by {answer.issuer or 'nobody'}"
            except FAILURES as error:
                last = repr(error)
            if time.monotonic() > deadline:
                raise NotReached(f"{url} via {via} did not answer as wanted within {timeout_s:g} s; last: {last}")
            time.sleep(period_s)

    @contextlib.contextmanager
    def websocket(self, url: str, via: Host | str) -> Iterator[Connection]:
        """Open a WebSocket at an http or https URL."""
        key = base64.b64encode(os.urandom(16)).decode()
        headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        with self.connect(url, via) as connection:
            answer = connection.ask(headers | {"Sec-WebSocket-Key": key})
            if answer.status != HTTPStatus.SWITCHING_PROTOCOLS:
                raise NotReached(f"{url} via {via} answered {answer.status} to the request for a WebSocket")
            yield connection

    @contextlib.contextmanager
    def load(self, url: str, vias: Sequence[Host | str], pause_s: float = 0.02) -> Iterator[Tally]:
        """Send POSTs, which no proxy may repeat, until the block ends. The tally is complete after it.

        Each address has a client that keeps its connection, and one that makes a new one for each request.
        """
        total, ended = Tally(), threading.Event()

        def keep_asking(via: Host | str, keeps_connection: bool) -> Tally:
            tally = Tally()
            while not ended.wait(pause_s):
                try:
                    with self.connect(url, via) as connection:
                        _post(connection, tally)
                        while keeps_connection and connection.is_open and not ended.wait(pause_s):
                            _post(connection, tally)
                except FAILURES as error:
                    kind = "kept" if keeps_connection else "new"
                    tally.failures.append(f"{time.strftime('%X')} via {via}, {kind} connection: {error!r}")
            return tally

        with ThreadPoolExecutor(2 * len(vias)) as pool:
            clients = [pool.submit(keep_asking, via, keeps) for via in vias for keeps in (True, False)]
            try:
                yield total
            finally:
                ended.set()
        for client in clients:
            total.answers += client.result().answers
            total.failures += client.result().failures


def _post(connection: Connection, tally: Tally) -> None:
    answer = connection.ask(body=b"order")
    if not answer.is_ok():
        raise http.client.HTTPException(f"answered {answer.status}")
    tally.answers[answer.headers.get("X-Version", "")] += 1
