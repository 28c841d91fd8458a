"""Who the client is: the PROXY protocol, and the headers of trusted proxies."""

import contextlib
from collections.abc import Iterable, Iterator

from swarm_api.routing_pb2 import RoutingConfig

from swarm_worker.core.proxy.plan import UnusableError
from swarm_worker.core.proxy.syntax import network

_MAX_HOPS = 5


def address_files(config: RoutingConfig) -> dict[str, str]:
    """Return the lists of addresses that the rules refer to."""
    return {"trusted.list": _networks(config.trusted_proxies), "balancers.list": _networks(config.proxy_protocol)}


def connection_rules(config: RoutingConfig) -> Iterator[str]:
    """Yield the rules for a new connection."""
    if config.proxy_protocol:
        yield "tcp-request connection expect-proxy layer4 if { src -f balancers.list }"


def client_rules(config: RoutingConfig) -> Iterator[str]:
    """Yield the rules after which `src`, the variable req.scheme and the headers describe the true client."""
    yield "http-request set-var(req.scheme) ssl_fc,iif(https,http)"
    if config.trusted_proxies:
        yield from _behind_proxies()
    else:
        yield "http-request del-header x-forwarded- -m beg"
        yield "http-request del-header forwarded"
        yield "http-request add-header x-forwarded-for %[src]"
        yield "http-request add-header x-forwarded-proto %[var(req.scheme)]"
        yield "http-request add-header x-forwarded-host %[req.fhdr(host)]"
    yield "http-request set-header x-real-ip %[src]"


def _behind_proxies() -> Iterator[str]:
    yield "acl trusted src -f trusted.list"  # of use only until the first set-src
    yield "acl has_chain req.fhdr(x-forwarded-for) -m found"
    yield "http-request del-header x-forwarded- -m beg unless trusted"
    yield "http-request del-header forwarded unless trusted"
    # A client's open quote would swallow the address that the proxy has appended.
    yield """http-request deny deny_status 400 if { req.fhdr(x-forwarded-for) -m sub '"' }"""
    yield "http-request set-src req.hdr_ip(x-real-ip,-1) if trusted !has_chain"
    # Each proxy appends its peer, so an entry counts only if all after it are trusted.
    condition = "has_chain"
    for hop in range(1, _MAX_HOPS + 1):
        address = f"req.hdr_ip(x-forwarded-for,-{hop})"
        yield f"http-request set-src {address} if {condition}"
        condition += f" {{ {address} -f trusted.list }}"
    yield "http-request set-header x-forwarded-for %[src]"
    yield "http-request set-var(req.scheme) str(https) if { req.hdr(x-forwarded-proto,-1) -m str -i https wss }"
    yield "http-request set-var(req.scheme) str(http) if { req.hdr(x-forwarded-proto,-1) -m str -i http ws }"
    yield "http-request set-header x-forwarded-proto %[var(req.scheme)]"
    yield "http-request set-header x-forwarded-host %[req.fhdr(host)] unless { req.fhdr(x-forwarded-host) -m found }"


def _networks(addresses: Iterable[str]) -> str:
    lines = []
    for address in addresses:
        with contextlib.suppress(UnusableError):  # what is not an address is not trusted
            lines.append(f"{network(address)}\n")
    return "".join(lines)
