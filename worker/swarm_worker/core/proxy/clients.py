"""Who the client is: the PROXY protocol, and the headers of trusted proxies."""

import contextlib
from collections.abc import Iterable, Iterator

from swarm_api.routing_pb2 import RoutingConfig

from swarm_worker.core.proxy.plan import UnusableError
from swarm_worker.core.proxy.syntax import network

UNKNOWN_CLIENT = "0.0.0.0"  # noqa: S104 (stands for an address that cannot be read; no route allows it)
_MAX_HOPS = 5
_FORGET_CLIENT = f"http-request set-src ipv4({UNKNOWN_CLIENT})"
_PORT_OF_HOST = "req.fhdr(host),field(2,:)"
#: The proxy's own headers, but not spelt with dashes. CGI and WSGI read X_Forwarded_User as X-Forwarded-User.
_MISSPELT_HEADERS = (
    "^(?=.*[^a-z0-9-])x[^a-z0-9](forwarded[^a-z0-9]|real[^a-z0-9]ip$|replaced[^a-z0-9]path$|request[^a-z0-9]id$)"
)
_GIVEN_ID = "req.fhdr(x-request-id,-1)"
_HOST_HAS_PORT = f"{{ {_PORT_OF_HOST} -m int gt 0 }}"


def address_files(config: RoutingConfig) -> dict[str, str]:
    """Return the lists of addresses that the rules refer to."""
    return {"trusted.list": network_list(config.trusted_proxies), "balancers.list": network_list(config.proxy_protocol)}


def connection_rules(config: RoutingConfig) -> Iterator[str]:
    """Yield the rules for a new connection."""
    if config.proxy_protocol:
        yield "tcp-request connection expect-proxy layer4 if { src -f balancers.list }"


def client_rules(config: RoutingConfig) -> Iterator[str]:
    """Yield the rules after which `src`, the variable req.scheme and the headers describe the true client."""
    yield "http-request set-var(req.scheme) ssl_fc,iif(https,http)"
    yield f"http-request del-header '{_MISSPELT_HEADERS}' -m reg"  # a trusted proxy may pass a client's on
    yield from request_id_rules()
    if config.proxy_protocol:
        yield from _without_address()
    if config.trusted_proxies:
        yield from _behind_proxies()
    else:
        yield "http-request del-header x-forwarded- -m beg"
        yield "http-request del-header forwarded"
        yield "http-request add-header x-forwarded-for %[src]"
        yield "http-request add-header x-forwarded-proto %[var(req.scheme)]"
        yield "http-request add-header x-forwarded-host %[req.fhdr(host)]"
        yield "http-request add-header x-forwarded-port %[ssl_fc,iif(443,80)]"
        yield f"http-request set-header x-forwarded-port %[{_PORT_OF_HOST}] if {_HOST_HAS_PORT}"
    yield "http-request set-header x-real-ip %[src]"


def request_id_rules() -> Iterator[str]:
    """Yield the rules that give a request and its answer an id where they have none.

    Senders of webhooks sign theirs, and applications log the one that they answer with. One that could forge a line of
    the access log is replaced.
    """
    is_harmless = f"{{ {_GIVEN_ID} -m reg '^[A-Za-z0-9_.:=+/@-]{{1,200}}$' }}"
    lacks_id = "{ var(txn.request_id) -m found } !{ res.fhdr(x-request-id) -m found }"
    yield "http-request set-var(txn.request_id) uuid"
    yield f"http-request set-var(txn.request_id) {_GIVEN_ID} if {is_harmless}"
    yield "http-request set-header x-request-id %[var(txn.request_id)]"
    yield f"http-after-response set-header x-request-id %[var(txn.request_id)] if {lacks_id}"


def _without_address() -> Iterator[str]:
    """A PROXY header that names no client leaves the address and the port of the balancer in place."""
    yield "http-request set-var-fmt(req.peer) %[fc_src]:%[fc_src_port]"
    yield "http-request set-var-fmt(req.named) %[src]:%[src_port]"
    yield f"{_FORGET_CLIENT} if {{ fc_src -f balancers.list }} {{ var(req.peer),strcmp(req.named) eq 0 }}"


def _behind_proxies() -> Iterator[str]:
    yield "acl trusted src -f trusted.list"  # of use only until the first set-src
    yield "http-request del-header x-forwarded- -m beg unless trusted"
    yield "http-request del-header forwarded unless trusted"
    yield from _forwarded_address()
    yield "http-request set-header x-forwarded-for %[src]"
    yield "http-request set-var(req.scheme) str(https) if { req.hdr(x-forwarded-proto,-1) -m str -i https wss }"
    yield "http-request set-var(req.scheme) str(http) if { req.hdr(x-forwarded-proto,-1) -m str -i http ws }"
    yield "acl is_https var(req.scheme) -m str https"
    yield "http-request set-var(req.relayed) int(1) if is_https !{ ssl_fc }"  # the balancer has ended TLS
    yield "http-request set-header x-forwarded-proto %[var(req.scheme)]"
    yield "http-request set-header x-forwarded-host %[req.fhdr(host)] unless { req.fhdr(x-forwarded-host) -m found }"
    yield "acl has_port req.fhdr(x-forwarded-port) -m found"
    yield f"http-request add-header x-forwarded-port %[{_PORT_OF_HOST}] if !has_port {_HOST_HAS_PORT}"
    yield "http-request add-header x-forwarded-port 443 if !has_port is_https"
    yield "http-request add-header x-forwarded-port 80 if !has_port"


def _forwarded_address() -> Iterator[str]:
    """Set `src` from the headers. Only a request that has none of them is the trusted proxy's own."""
    yield "acl has_chain req.fhdr(x-forwarded-for) -m found"
    yield "acl has_real_ip req.fhdr(x-real-ip) -m found"
    yield "http-request set-header x-forwarded-for %[req.hdr(x-real-ip,-1)] if !has_chain trusted has_real_ip"
    yield f"{_FORGET_CLIENT} if !has_chain {{ req.fhdr(forwarded) -m found }}"
    # A client's open quote would swallow the address that the proxy has appended.
    yield """http-request deny deny_status 400 if { req.fhdr(x-forwarded-for) -m sub '"' }"""
    yield r"http-request replace-value x-forwarded-for '^\[(\w*:[\w:.]+)\](:\d+)?$' '\1'"
    # Each proxy appends its peer, so an entry counts only if all after it are trusted.
    condition = "has_chain"
    yield f"{_FORGET_CLIENT} if {condition}"
    for hop in range(1, _MAX_HOPS + 1):
        address = f"req.hdr_ip(x-forwarded-for,-{hop})"
        yield f"http-request set-src {address} if {condition}"  # does nothing if the entry cannot be read
        condition += f" {{ {address} -f trusted.list }}"
        yield f"{_FORGET_CLIENT} if {condition} {{ req.hdr_cnt(x-forwarded-for) gt {hop} }}"


def network_list(addresses: Iterable[str]) -> str:
    """Write the text of a file with these addresses and subnets."""
    lines = []
    for address in addresses:
        with contextlib.suppress(UnusableError):  # what is not an address is not trusted
            lines.append(f"{network(address)}\n")
    return "".join(lines)
