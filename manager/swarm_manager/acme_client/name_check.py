"""Tries an HTTP-01 challenge before the CA does, because the CA counts failures and we need not."""

import asyncio
import contextlib
import secrets
import socket
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address

from swarm_manager.acme_client.session import OrderError

Resolve = Callable[[str], Awaitable[Collection[str]]]

_TIMEOUT_S = 3.0
_MAX_ADDRESSES = 16
_CHECKS_AT_ONCE = 8
_PROXIES_AT_ONCE = 32
_PROXIES_WAIT_S, _PROXIES_PAUSE_S = 10.0, 0.2
_lookups = ThreadPoolExecutor(_CHECKS_AT_ONCE, "names")  # a silent name server must not occupy the default threads


async def resolve_name(host: str) -> Collection[str]:
    """Return the addresses that this machine finds for a name."""
    try:
        found = await asyncio.get_running_loop().run_in_executor(_lookups, socket.getaddrinfo, host, None)
    except (OSError, UnicodeError):
        return ()
    return {str(address[0]) for *_, address in found}


class NameCheck:
    """Asks the proxies, and whatever a name leads to, for the answer to a challenge."""

    def __init__(self, resolve: Resolve = resolve_name) -> None:
        self._resolve = resolve
        self._checks = asyncio.Semaphore(_CHECKS_AT_ONCE)
        self._probes = asyncio.Semaphore(_PROXIES_AT_ONCE)
        self._waiting = asyncio.Lock()
        self._awaited: set[tuple[str, int, str]] = set()

    def forget_proxies(self) -> None:
        """Wait for the proxies again before the next order, because they stop with the last route."""
        self._awaited.clear()

    async def wait_for_proxies(self, addresses: Collection[str], host: str, port: int, thumbprint: str) -> None:
        """Wait until each proxy has the thumbprint. One that is broken holds up orders only once, and briefly."""

        async def wait_for(address: str) -> None:
            while True:
                async with self._probes:
                    if await _answers(address, port, host, thumbprint):
                        return
                await asyncio.sleep(_PROXIES_PAUSE_S)

        async with self._waiting:
            new = [address for address in addresses if (address, port, thumbprint) not in self._awaited]
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_PROXIES_WAIT_S):
                    await asyncio.gather(*map(wait_for, new))
            self._awaited.update((address, port, thumbprint) for address in new)

    async def check(self, host: str, port: int, thumbprint: str) -> None:
        """Raise OrderError unless the name leads to this cluster only.

        A silent address next to a good one passes: the leader may lack IPv6, or a node may be down.
        """
        async with self._checks:
            addresses = sorted(filter(_is_routable, await self._resolve(host)))[:_MAX_ADDRESSES]
            answers = await asyncio.gather(*(_answers(address, port, host, thumbprint) for address in addresses))
        if not addresses:
            raise OrderError(f"The name {host} does not resolve; point it at the routing nodes in DNS.")
        if False in answers:
            raise OrderError(
                f"The name {host} points to {addresses[answers.index(False)]}, where another server answers on port "
                f"{port}; point it at the routing nodes in DNS."
            )
        if not any(answers):
            raise OrderError(
                f"The name {host} points to {addresses[0]}, where the leading manager gets no answer on port {port}; "
                "correct DNS or the firewall, or turn the name check off if that address works only from outside."
            )


def _is_routable(address: str) -> bool:
    """Return whether a CA could connect there. Users choose the names, and clouds keep secrets on link-local ones."""
    return not ip_address(address).is_link_local


async def _answers(address: str, port: int, host: str, thumbprint: str) -> bool | None:
    """Return whether the server answers a challenge as this cluster does, or None if there is no answer."""
    token = secrets.token_urlsafe(32)
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(address, port)
            with contextlib.closing(writer):
                # An answer to HTTP/1.0 has no chunks, and ends with the connection.
                writer.write(f"GET /.well-known/acme-challenge/{token} HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
                await reader.readuntil(f"\r\n\r\n{token}.{thumbprint}".encode())
    except asyncio.IncompleteReadError as error:
        return False if error.partial else None
    except asyncio.LimitOverrunError:
        return False
    except OSError:
        return None
    return True
