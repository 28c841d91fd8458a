"""Asks name servers of the outside world, and remembers which of them do not answer."""

import asyncio
import contextlib
import os
import time
from collections.abc import Iterable, Sequence
from itertools import takewhile

from swarm_worker.net.dns import wire

_NEXT_SERVER_DELAY_S = 0.4  # without an answer, the next server is asked as well
_TIMEOUT_S = 4.0  # a client waits for five seconds
_SHORT_TIMEOUT_S = 0.5  # while all servers are silent
_SILENT_FOR_S = 30.0  # how long a server that did not answer is asked last
_FAILURES = frozenset({wire.SERVFAIL, wire.REFUSED, wire.NOTIMP})  # of the server, not of the name


class Exchanges:
    """Queries to name servers on a port."""

    def __init__(self, port: int, timeout_s: float = _TIMEOUT_S) -> None:
        self._port = port
        self._timeout_s = timeout_s
        self._silent_until: dict[str, float] = {}  # by server

    async def ask(self, servers: Sequence[str], query: wire.Query, *, tcp: bool) -> bytes | None:
        """The first useful answer of a server, else one that says why there is none, else None."""
        now = time.monotonic()
        self._silent_until = {server: until for server, until in self._silent_until.items() if until > now}
        all_silent = all(server in self._silent_until for server in servers)
        order = sorted(servers, key=lambda server: server in self._silent_until)
        asked: dict[asyncio.Task[bytes | None], str] = {}
        try:
            async with asyncio.timeout(_SHORT_TIMEOUT_S if all_silent else self._timeout_s):
                return await self._first(order * 2, asked, query, tcp=tcp)
        except TimeoutError:
            self._note_silence(servers)
            return None
        finally:
            for task in asked:
                task.cancel()

    async def _first(
        self, order: Sequence[str], asked: dict[asyncio.Task[bytes | None], str], query: wire.Query, *, tcp: bool
    ) -> bytes | None:
        """Ask one server after the other, without giving up on the earlier ones."""
        failure = None
        waiting = list(order)
        while waiting or asked:
            if waiting:
                server = waiting.pop(0)
                asked[asyncio.create_task(self._exchange(server, query, tcp=tcp))] = server
            delay_s = _NEXT_SERVER_DELAY_S if waiting else None
            done, _ = await asyncio.wait(asked, timeout=delay_s, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                answer = task.result()
                slower = [asked[earlier] for earlier in takewhile(lambda other: other is not task, asked)]  # noqa: B023
                server = asked.pop(task)
                if answer is None:
                    self._note_silence([server])
                elif wire.code(answer) in _FAILURES:
                    failure = answer
                else:
                    self._note_silence(slower)
                    self._silent_until.pop(server, None)
                    return answer
        return failure

    def _note_silence(self, servers: Iterable[str]) -> None:
        self._silent_until |= dict.fromkeys(servers, time.monotonic() + _SILENT_FOR_S)

    async def _exchange(self, server: str, query: wire.Query, *, tcp: bool) -> bytes | None:
        """What the server answers; None when it cannot be reached."""
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            return await (self._over_tcp(server, query) if tcp else self._over_udp(server, query))
        return None

    async def _over_udp(self, server: str, query: wire.Query) -> bytes:
        # One socket for each query: its random source port protects against forged answers, as does the random id.
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[bytes] = loop.create_future()
        identity = os.urandom(2)
        transport, _ = await loop.create_datagram_endpoint(
            lambda: _OneAnswer(answer, query, identity), remote_addr=(server, self._port)
        )
        try:
            transport.sendto(identity + query.packet[2:])
            return query.packet[:2] + (await answer)[2:]
        finally:
            transport.close()

    async def _over_tcp(self, server: str, query: wire.Query) -> bytes:
        reader, writer = await asyncio.open_connection(server, self._port)
        try:
            writer.write(len(query.packet).to_bytes(2, "big") + query.packet)
            return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        finally:
            writer.close()


class _OneAnswer(asyncio.DatagramProtocol):
    def __init__(self, answer: asyncio.Future[bytes], query: wire.Query, identity: bytes) -> None:
        self._answer = answer
        self._query = query
        self._identity = identity

    def datagram_received(self, data: bytes, addr: object) -> None:  # noqa: ARG002 - asyncio's signature; connected
        if not self._answer.done() and wire.is_answer(data, self._query, self._identity):
            self._answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(exc)
