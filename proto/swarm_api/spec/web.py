"""The settings of the web page: which are valid, and the URLs that follow from them."""

import contextlib
import re
from collections.abc import Iterable, Iterator
from ipaddress import IPv6Address, ip_network

from swarm_api.addresses import AddressError, is_ipv6, join_address, split_address
from swarm_api.defaults import WEB_PORT
from swarm_api.specs_pb2 import WebConfig

MAX_ENTRIES = 32  # public URLs, and trusted proxies
_HTTPS_PORT, _HIGHEST_PORT = 443, 65535
_MAX_URL_LENGTH = 255
_URL = re.compile(
    r"https://(?:\[(?P<ipv6>[0-9a-f:.]+)\]|(?P<name>[\w-]{1,63}(?:\.[\w-]{1,63})*))(?::(?P<port>\d{1,5}))?/?", re.ASCII
)


def web_port(config: WebConfig) -> int:
    """Return the port on which managers serve the page, or 0 when it is off."""
    return (config.port or WEB_PORT) if config.enabled else 0


def web_url(config: WebConfig, manager: str) -> str:
    """Return the page's URL on one manager, given as a host or as its API's address. It is empty if the page is off."""
    with contextlib.suppress(AddressError):
        manager = split_address(manager)[0]
    return _origin(manager, web_port(config)) if config.enabled and manager else ""


def web_urls(config: WebConfig, managers: Iterable[str] = ()) -> list[str]:
    """Return all URLs of the page: the public ones first, then those on these managers."""
    urls = [*map(origin_of, config.public_urls), *(web_url(config, manager) for manager in managers)]
    return [url for url in dict.fromkeys(urls) if url and config.enabled]


def origin_of(url: str) -> str | None:
    """Return `https://HOST[:PORT]` as a browser spells it, or None when the URL has any other form."""
    found = _URL.fullmatch(url.lower()) if len(url) <= _MAX_URL_LENGTH else None
    if found is None or (found["ipv6"] and not is_ipv6(found["ipv6"])):
        return None
    port = int(found["port"] or _HTTPS_PORT)
    return _origin(found["name"] or str(IPv6Address(found["ipv6"])), port) if 0 < port <= _HIGHEST_PORT else None


def _origin(host: str, port: int) -> str:
    return f"https://{join_address(host, port)}".removesuffix(f":{_HTTPS_PORT}")


def web_problems(config: WebConfig) -> Iterator[str]:
    """Yield a sentence for each invalid setting."""
    if config.port > _HIGHEST_PORT:
        yield f"The web page's port is {config.port}; ports are from 1 to {_HIGHEST_PORT}."
    if max(len(config.public_urls), len(config.trusted_proxies)) > MAX_ENTRIES:
        yield f"The web page can have at most {MAX_ENTRIES} URLs and {MAX_ENTRIES} proxies."
        return
    for url in config.public_urls:
        if origin_of(url) is None:
            yield f"{url[:_MAX_URL_LENGTH]!r} cannot be the web page's URL: write https://HOST[:PORT], without a path."
    for proxy in config.trusted_proxies:
        try:
            ip_network(proxy, strict=False)
        except ValueError:
            yield f"{proxy[:_MAX_URL_LENGTH]!r} cannot be a proxy: write an IP address or a subnet such as 10.0.0.0/24."
