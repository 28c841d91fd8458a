"""The names, addresses and ports of a local cluster. Nothing here has an effect."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network, ip_address
from typing import Any
from urllib.parse import urlsplit

from swarm_api.defaults import API_PORT, STATE_DIR
from swarm_api.types_pb2 import PortConfig

LABEL = "raftswarm.local"  # its value is the kind of the object
NETWORK = "raftswarm-local"
LOOPBACK = "127.0.0.1"
NODES = {"n1": 23770, "n2": 23780, "n3": 23790}  # with the local port that its manager gets, if that is free
_PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")
_OTHER_PORTS = 10
_RELAY_PORT = 2370
_LIMITS = ("global", "maxconn 2000", "defaults", "timeout connect 1s", "timeout client 24d", "timeout server 24d")


@dataclass(frozen=True)
class Addresses:
    """The parts of a free subnet: the nodes' network, and the default bridge of each node's engine."""

    subnet: IPv4Network

    @property
    def network(self) -> IPv4Network:
        return next(self.subnet.subnets())

    @property
    def for_forwarders(self) -> IPv4Network:
        """Where Docker chooses addresses, so that it never gives away that of a node which is off."""
        return list(self.network.subnets())[1]

    @property
    def inner_bridge(self) -> str:
        upper_half = list(self.subnet.subnets())[1]
        return f"{upper_half[1]}/{upper_half.prefixlen}"

    @property
    def nodes(self) -> dict[str, str]:
        return {node: str(self.subnet[index]) for index, node in enumerate(NODES, start=2)}


def container_of(node: str) -> str:
    return f"raftswarm-{node}"


def volumes_of(node: str) -> dict[str, str]:
    """Return the folders of a node by their volumes. All nodes share the last, as a target for backups."""
    name = container_of(node)
    return {f"{name}-docker": "/var/lib/docker", f"{name}-state": STATE_DIR, f"{NETWORK}-backups": "/backups"}


def engine_refusal(version: Mapping[str, Any], security_options: Iterable[str]) -> str:
    """Return why nodes cannot run on an engine with this `docker version`; empty if they can."""
    components = [component["Name"] for component in version.get("Components") or ()]
    if "Raftswarm" in components:
        return "is the Docker API of a Raftswarm cluster"
    if "Podman Engine" in components:
        return "is Podman"
    if "name=rootless" in security_options:
        return "is rootless"
    return "" if version["Os"] == "linux" else "does not run Linux containers"


def local_ports_for(port: int, reserved: Collection[int] = ()) -> list[int]:
    """Return the local ports to try for a port: itself, and then others that resemble it, such as 28080 for 8080."""
    first = 20000 + port % 10000
    return [port, *(other for other in range(first, first + _OTHER_PORTS) if other != port and other not in reserved)]


def proxy_variables(environ: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Return the proxy variables for containers, and the names of those left out: their loopback is not ours."""
    given = {name: environ[name] for name in _PROXIES if environ.get(name)}
    left_out = [name for name, proxy in given.items() if _is_on_loopback(proxy)]
    passed = {name: proxy for name, proxy in given.items() if name not in left_out}
    exceptions = environ.get("NO_PROXY") or environ.get("no_proxy") or ""
    return passed | {"NO_PROXY": exceptions, "no_proxy": exceptions}, left_out


def for_nodes(variables: Mapping[str, str], addresses: Addresses) -> dict[str, str]:
    """Return the proxy variables with exceptions for what is inside the cluster."""
    inside = ["localhost", LOOPBACK, str(addresses.subnet), *NODES]
    exceptions = ",".join(filter(None, [variables["NO_PROXY"], *inside]))
    return {**variables, "NO_PROXY": exceptions, "no_proxy": exceptions}


def _is_on_loopback(proxy: str) -> bool:
    try:
        host = urlsplit(proxy if "://" in proxy else f"//{proxy}").hostname or ""
    except ValueError:
        return False
    return host in ("localhost", "::1") or host.startswith("127.")


def forwarder_settings(port: int, nodes: Iterable[str], *, to_loopback: bool) -> str:
    """Return HAProxy's settings for passing a port on to any node that takes the connection.

    The check asks the manager's port, so that applications see no connections but the user's.
    """
    target = f"{_RELAY_PORT} send-proxy" if to_loopback else str(port)
    lines = [*_LIMITS, "listen port", f"bind :{port}", "balance roundrobin"]
    lines += ["retries 5", "option redispatch 1", "option allbackups"]
    for node in nodes:
        lines.append(f"server {node} {node}:{target} check port {API_PORT} inter 1s fall 2 rise 1")
        lines.append(f"server {node}-unchecked {node}:{target} backup")  # tasks also run while no manager does
    return "\n".join([*lines, ""])


def relay_settings(addresses: Addresses) -> str:
    """Return HAProxy's settings for a node's relay, by which forwarders reach ports such as `127.0.0.1:8000:80`.

    A server without a port gets the one that the forwarder names in the PROXY header.
    """
    lines = [*_LIMITS, "listen relay", f"bind :{_RELAY_PORT} accept-proxy", f"server loopback {LOOPBACK}"]
    lines.append(f"tcp-request connection reject unless {{ src {addresses.for_forwarders} }}")
    return "\n".join([*lines, ""])


def is_forwardable(port: PortConfig) -> bool:
    """Say whether a forwarder can reach the port. A relay cannot try another node, so all nodes must have its port."""
    if port.protocol != PortConfig.PROTOCOL_TCP:
        return False
    if port.host_ip == LOOPBACK:
        return port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS and port.local != PortConfig.LOCAL_ONLY
    return not port.host_ip or ip_address(port.host_ip).is_unspecified
