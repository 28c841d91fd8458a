"""Docker's HTTP API on the event loop, for everything that streams: a thread for each log that is followed would cost
too much, and Docker's own library loses what arrives with the headers of an upgraded connection.
"""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Any
from urllib.parse import urlencode

import aiohttp
from swarm_api.addresses import split_address

from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RefusedError, UnavailableError

_MOVED, _NOT_FOUND, _UNAVAILABLE, _FIRST_ERROR = 301, 404, 503, 400
_HEADERS_LIMIT = 64 * 1024
DELETE_TIMEOUT_S = 600  # the engine answers when all files are gone, and there may be millions

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class EngineHttp:
    """Requests to one engine. Every failure is an EngineError."""

    def __init__(self, api: DockerApi) -> None:
        self.api = api
        scheme, _, place = api.address.partition("://")
        self._socket = place if scheme == "unix" else None
        self._host = "engine" if scheme == "unix" else place
        self._session: aiohttp.ClientSession | None = None

    async def get(self, path: str, **parameters: str) -> Any:
        """The JSON that the engine answers."""
        async with self.request("GET", path, params=parameters, timeout_s=SHORT_TIMEOUT_S) as response:
            return await response.json()

    async def post(self, path: str, body: Any = None, **parameters: str) -> Any:
        """The JSON that the engine answers; None when it answers nothing."""
        async with self.request("POST", path, params=parameters, json=body, timeout_s=SHORT_TIMEOUT_S) as response:
            text = await response.text()
            return json.loads(text) if text else None

    async def delete(self, path: str, **parameters: str) -> None:
        """Delete an object; one that is gone already is fine."""
        with suppress(NotFoundError):
            async with self.request("DELETE", path, params=parameters, timeout_s=DELETE_TIMEOUT_S) as response:
                await response.read()

    @asynccontextmanager
    async def request(
        self, method: str, path: str, *, timeout_s: float | None = None, **options: Any
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """A response whose body can be streamed; `options` are aiohttp's. Without `timeout_s` it may last forever."""
        url = f"http://{self._host}/{await self._version()}{path}"
        timeout = aiohttp.ClientTimeout(total=timeout_s, sock_connect=SHORT_TIMEOUT_S)
        try:
            # The engine redirects a name with `/../` in it to another object.
            async with self._client().request(
                method, url, timeout=timeout, allow_redirects=False, **options
            ) as response:
                if response.status == _MOVED:
                    raise RefusedError(f"Docker has nothing at {path}.")
                if response.status >= _FIRST_ERROR:
                    raise _error(response.status, await response.text())
                yield response
        except TimeoutError as error:
            raise UnavailableError("Docker did not answer in time.") from error
        except (aiohttp.ClientError, OSError) as error:
            raise _unavailable(error) from error

    def upgraded(self, path: str, body: Any = None, **parameters: str) -> AbstractAsyncContextManager[Streams]:
        """A connection that carries the streams of a process after this POST request."""
        target = path + (f"?{urlencode(parameters)}" if parameters else "")
        content = b"" if body is None else json.dumps(body).encode()
        return self.switched(target, "tcp", ["Content-Type: application/json"], content)

    @asynccontextmanager
    async def switched(
        self, path: str, protocol: str, headers: list[str], content: bytes = b""
    ) -> AsyncIterator[Streams]:
        """A connection that speaks another protocol after this POST request."""
        lines = [f"POST /{await self._version()}{path} HTTP/1.1", f"Host: {self._host}", "Connection: Upgrade"]
        head = "\r\n".join([*lines, f"Upgrade: {protocol}", *headers, f"Content-Length: {len(content)}", "", ""])
        try:
            reader, writer = await self._connect()
        except OSError as error:
            raise _unavailable(error) from error
        try:
            writer.write(head.encode() + content)
            await _read_upgrade(reader)
            yield reader, writer
        except OSError as error:
            raise _unavailable(error) from error
        finally:
            writer.close()

    async def close(self) -> None:
        """Close idle connections."""
        if self._session is not None:
            await self._session.close()

    async def _version(self) -> str:
        if self.api.version == (0, 0):
            await asyncio.to_thread(self.api.negotiate)
        major, minor = self.api.version
        return f"v{major}.{minor}"

    def _client(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector: aiohttp.BaseConnector = aiohttp.TCPConnector(limit=0)
            if self._socket is not None:
                connector = aiohttp.UnixConnector(self._socket, limit=0)
            as_it_is = {"Accept-Encoding": "identity"}  # else the engine compresses archives, at 6 MB/s
            self._session = aiohttp.ClientSession(connector=connector, headers=as_it_is)
        return self._session

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._socket is not None:
            return await asyncio.open_unix_connection(self._socket, limit=_HEADERS_LIMIT)
        host, port = split_address(self._host)
        return await asyncio.open_connection(host, port, limit=_HEADERS_LIMIT)


async def _read_upgrade(reader: asyncio.StreamReader) -> None:
    """Read the headers of the engine's answer; an EngineError unless it upgrades the connection."""
    try:
        status, *headers = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
    except (asyncio.IncompleteReadError, asyncio.LimitOverrunError) as error:
        raise UnavailableError("Docker closed the connection without an answer.") from error
    code = int(status.split()[1])
    if code < _FIRST_ERROR:
        return
    lengths = (line.partition(":")[2] for line in headers if line.lower().startswith("content-length:"))
    raise _error(code, (await reader.read(int(next(lengths, "65536")))).decode(errors="replace"))


def _unavailable(error: Exception) -> UnavailableError:
    """A failed connection in plain words; aiohttp's own name its classes."""
    why = os.strerror(error.errno).lower() if isinstance(error, OSError) and error.errno else "the connection broke"
    return UnavailableError(f"Docker does not answer on the node ({why}); try again when it runs.")


def _error(status: int, body: str) -> EngineError:
    """The engine's own message, as one of our errors."""
    try:
        text = str(json.loads(body)["message"])
    except (ValueError, KeyError, TypeError):
        text = body.strip() or f"Docker answers with status {status}"
    kind = {_NOT_FOUND: NotFoundError, _UNAVAILABLE: UnavailableError}.get(status, RefusedError)
    return kind(text[:1].upper() + text[1:])
