"""Which peers are trusted proxies, and for which client they speak."""

import hmac
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import TYPE_CHECKING

from swarm_api.addresses import is_ip, join_address
from swarm_api.objects_pb2 import Cluster
from swarm_api.specs_pb2 import WebConfig

from swarm_manager.core.routes.web_page import PROOF_HEADER, proxy_proof

if TYPE_CHECKING:
    from aiohttp import web


def is_proxy(config: WebConfig, host: str) -> bool:
    """Return whether this IP address belongs to a trusted proxy."""
    return any(_ip(host) in ip_network(proxy, strict=False) for proxy in config.trusted_proxies)


def trusting_route(config: WebConfig, cluster: Cluster | None, request: "web.Request") -> WebConfig:
    """Return the settings for one request: if it proves that it came by the page's route, its proxies are trusted."""
    proof, shown = proxy_proof(cluster), request.headers.get(PROOF_HEADER, "")
    if not (cluster and request.remote and proof and shown.isascii() and hmac.compare_digest(proof, shown)):
        return config
    trusting = WebConfig(trusted_proxies=[str(_ip(request.remote)), *cluster.spec.routing.trusted_proxies])
    trusting.MergeFrom(config)
    return trusting


def client_behind(config: WebConfig, peer: str, forwarded_for: str) -> str:
    """Return the client's IP address.

    Each proxy appends its own peer to `X-Forwarded-For`. Anything before the first trusted proxy's entry is the
    client's invention.
    """
    for entry in map(str.strip, reversed(forwarded_for.split(","))):
        if not (is_proxy(config, peer) and is_ip(entry)):
            break
        peer = entry
    return peer


def peer_address(host: str, port: int) -> str:
    """Return an address in the form of `Caller.address`."""
    ip = _ip(host)
    return f"ipv{ip.version}:{join_address(str(ip), port)}"


def _ip(host: str) -> IPv4Address | IPv6Address:
    ip = ip_address(host.partition("%")[0])
    return ip.ipv4_mapped if isinstance(ip, IPv6Address) and ip.ipv4_mapped else ip
