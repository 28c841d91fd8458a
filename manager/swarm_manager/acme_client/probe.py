"""One request for the answer to an HTTP-01 challenge, sent to a chosen address."""

import asyncio
import re
from dataclasses import dataclass
from importlib import import_module
from typing import TYPE_CHECKING

from swarm_api.releases import VERSION

if TYPE_CHECKING:
    from aiohttp import ClientResponse

_TIMEOUT_S = 3.0
_MAX_BYTES = 64 * 1024  # of a header, and of the body
_LOCATION = re.compile(r"[!-~]{1,2000}")
_REDIRECTS = (301, 302, 307, 308)


@dataclass(frozen=True, slots=True)
class Target:
    """What is asked for. The path includes any query."""

    scheme: str
    host: str
    port: int
    path: str

    @property
    def origin(self) -> str:
        """The URL without its path."""
        return f"{self.scheme}://{self.authority}"

    @property
    def authority(self) -> str:
        """The value of the header Host."""
        return self.host if (self.scheme, self.port) in (("http", 80), ("https", 443)) else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Answer:
    """What a server said."""

    is_ours: bool = False
    location: str = ""  # of a redirect


async def probe(address: str, target: Target, expected: str) -> Answer | None:
    """Return the server's answer, or None if there is none. Use no proxy, and follow no redirect."""
    # Most managers never need aiohttp, and importing it would hold up the event loop.
    await asyncio.to_thread(import_module, "aiohttp")
    import aiohttp
    from yarl import URL

    origin = URL.build(scheme=target.scheme, host=address, port=target.port)
    try:
        async with (
            asyncio.timeout(_TIMEOUT_S),
            aiohttp.ClientSession(auto_decompress=False, max_field_size=_MAX_BYTES) as session,
            session.get(
                URL(f"{origin}{target.path}", encoded=True),
                headers={"Host": target.authority, "User-Agent": f"raftswarm/{VERSION}", "Accept-Encoding": "identity"},
                allow_redirects=False,
                ssl=False,  # a CA accepts any certificate here, because the host has yet to get a good one
                server_hostname=target.host if target.scheme == "https" else None,
            ) as response,
        ):
            return await _read(response, expected.encode())
    except (aiohttp.ClientResponseError, aiohttp.ClientPayloadError):  # something answers, but not in HTTP
        return Answer()
    except (aiohttp.ClientError, OSError):
        return None


async def _read(response: "ClientResponse", expected: bytes) -> Answer:
    location = response.headers.get("Location", "").strip()
    if response.status in _REDIRECTS and _LOCATION.fullmatch(location):
        return Answer(location=location)
    if response.status != 200:
        return Answer()
    body = b""
    while expected not in body and (part := await response.content.read(_MAX_BYTES - len(body))):
        body += part
    return Answer(is_ours=expected in body)
