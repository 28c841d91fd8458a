"""Pushes lines in Loki's JSON format. Errors quote neither the URL nor an answer, which may repeat a key or a line."""

import asyncio
import base64
import json
import os
import ssl
from collections.abc import Mapping, Sequence
from http import HTTPStatus

import aiohttp
from swarm_api._outgoing.rules import client_context
from swarm_api._outgoing.web import WebClient
from swarm_api.log_drain_pb2 import LogReceiver

from swarm_worker.engine.frames import STDERR, STDOUT
from swarm_worker.log_drain.cursor import Line

_TIMEOUT_S = 30.0
_MAX_ANSWER_BYTES = 4096
_BLOCKED = 260  # Loki's status for lines of a blocked tenant, which it does not store
_STREAMS = {STDOUT: "stdout", STDERR: "stderr"}
_ADVICE: dict[int, str] = {
    _BLOCKED: "it blocks the tenant or these lines, so check its limits",
    HTTPStatus.UNAUTHORIZED: "check the login and the tenant",
    HTTPStatus.FORBIDDEN: "check the login and the tenant",
    HTTPStatus.TOO_MANY_REQUESTS: "raise its rate limits",
}


class PushError(Exception):
    """The receiver did not take the lines, but may do so later. The text is a sentence."""


class LinesRefusedError(Exception):
    """The receiver will never take these lines together."""

    def __init__(self, status: int) -> None:
        self.is_too_large = status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
        cause = "too long" if self.is_too_large else "too old or too long"
        super().__init__(f"The receiver refused lines with the HTTP status {status}; they may be {cause} for it.")


class Receiver:
    """The server that takes this node's lines."""

    def __init__(self, client: WebClient, settings: LogReceiver, node_labels: Mapping[str, str]) -> None:
        self._client = client
        self._url = settings.url
        self._headers = _headers(settings)
        self._node_labels = node_labels
        self._ca_pem = settings.ca_pem
        self._tls: ssl.SSLContext | bool = True  # at first, the client's

    async def push(self, labels: Mapping[str, str], lines: Sequence[Line]) -> None:
        """Send lines of one container. Raises PushError and LinesRefusedError."""
        status, answer = await self._post(_body({**self._node_labels, **labels}, lines))
        if status < HTTPStatus.MULTIPLE_CHOICES and status != _BLOCKED:
            return
        if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            raise LinesRefusedError(status)
        # A wrong path or scheme gets a 400 too, but then a push without lines gets the same.
        if status == HTTPStatus.BAD_REQUEST and await self._post(_body({}, ())) != (status, answer):
            raise LinesRefusedError(status)
        usual = "read its own log" if status >= HTTPStatus.INTERNAL_SERVER_ERROR else "check the drain's URL"
        raise PushError(f"The receiver answered with the HTTP status {status}; {_ADVICE.get(status, usual)}.")

    async def _post(self, body: bytes) -> tuple[int, list[bytes]]:
        """Return the status, and the words of the answer without ids, times and ports."""
        try:
            async with (
                asyncio.timeout(_TIMEOUT_S),
                await self._client.request(
                    "POST", self._url, data=body, headers=self._headers, ssl=self._tls
                ) as answer,
            ):
                text = await answer.content.read(_MAX_ANSWER_BYTES)
                return answer.status, [word for word in text.split() if word.isalpha()]
        except TimeoutError:
            raise PushError("The receiver did not answer in time.") from None
        except aiohttp.ClientSSLError:
            self._tls = await asyncio.to_thread(client_context, self._ca_pem)  # a CA may have been installed since
            raise PushError("TLS with the receiver failed; check its certificate, and the drain's CA.") from None
        except aiohttp.ClientConnectorError as error:
            cause = os.strerror(error.errno).lower() if error.errno and error.errno > 0 else "check its name"
            raise PushError(f"The receiver cannot be reached ({cause}).") from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise PushError(f"The receiver gave no valid answer ({type(error).__name__}).") from None


def _headers(settings: LogReceiver) -> dict[str, str]:
    headers = {"Content-Type": "application/json"}
    if settings.token:
        headers["Authorization"] = f"Bearer {settings.token}"
    if settings.username:
        login = base64.b64encode(f"{settings.username}:{settings.password}".encode())
        headers["Authorization"] = f"Basic {login.decode()}"
    if settings.tenant:
        headers["X-Scope-OrgID"] = settings.tenant
    return headers


def _body(labels: Mapping[str, str], lines: Sequence[Line]) -> bytes:
    """Encode a push. Equal times are set a nanosecond apart, or Loki would take equal lines for one."""
    values: dict[int, list[tuple[str, str]]] = {}
    for line in lines:
        entry = (str(line.at_ns + line.ordinal), line.text.decode(errors="replace"))
        values.setdefault(line.stream, []).append(entry)
    named = {name: value for name, value in labels.items() if value}
    streams = [{"stream": named | {"stream": _STREAMS[stream]}, "values": values[stream]} for stream in values]
    return json.dumps({"streams": streams}, ensure_ascii=False, separators=(",", ":")).encode()
