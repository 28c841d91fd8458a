"""The rules of outgoing connections, for aiohttp."""

import contextlib
import ssl
from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import urlsplit

import aiohttp

from swarm_api._outgoing.rules import proxy_for
from swarm_api.runtime import logs

_log = logs.get_logger("outgoing")
_TUNNEL_TIMEOUT = aiohttp.ClientTimeout(connect=4)  # leaves the callers time for a direct connection
# After each of these, nothing has reached the server.
_NO_TUNNEL = (
    aiohttp.ClientConnectorError,
    aiohttp.ClientHttpProxyError,
    aiohttp.ConnectionTimeoutError,
    aiohttp.InvalidURL,
)


class WebClient:
    """Makes the requests of one conversation."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session
        self._direct_hosts: set[str | None] = set()

    async def request(self, method: str, url: str, **options: Any) -> aiohttp.ClientResponse:
        """Send a request through the proxy, or else directly. A redirect is not followed."""
        host, proxy = urlsplit(url).hostname, proxy_for(url)
        if proxy and proxy.startswith("http") and host not in self._direct_hosts:
            try:
                return await self._session.request(
                    method, url, allow_redirects=False, proxy=proxy, timeout=_TUNNEL_TIMEOUT, **options
                )
            except _NO_TUNNEL as error:  # its text may have the proxy's password
                _log.warning("the proxy opened no tunnel; connecting directly", host=host, reason=type(error).__name__)
                self._direct_hosts.add(host)
        try:
            return await self._session.request(method, url, allow_redirects=False, **options)
        except BaseException:  # also a caller's timeout
            self._direct_hosts.discard(host)  # the proxy may be the only way, and be back by the next request
            raise


@contextlib.asynccontextmanager
async def web_client(tls: ssl.SSLContext) -> AsyncIterator[WebClient]:
    """Open a client, and close its connections afterwards."""
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as session:
        yield WebClient(session)
