"""A container's `NetworkSettings`: its addresses and names in each network."""

from collections.abc import Mapping
from dataclasses import replace

from swarm_api.addresses import mac_of
from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.types_pb2 import NetworkAttachmentConfig

from swarm_manager.core.state.objects import left_network
from swarm_manager.http.docker.translate.container_networks import DEFAULT_MODES, prefix_length
from swarm_manager.http.docker.translate.container_notes import Notes, notes_of
from swarm_manager.http.docker.translate.container_shapes import ENDPOINT
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.shapes import difference, shaped
from swarm_manager.http.docker.translate.versions import Version

BRIDGE = "bridge"
WITH_ADDRESSES = (ClusterContainer.STATE_RUNNING, ClusterContainer.STATE_PAUSED)
_SHORT_ID_LENGTH = 12
_NO_CHOICES: Json = shaped(ENDPOINT, {})
_NO_ADDRESSES: Json = {
    **dict.fromkeys(("EndpointID", "Gateway", "IPAddress", "IPv6Gateway", "GlobalIPv6Address", "MacAddress"), ""),
    "IPPrefixLen": 0,
    "GlobalIPv6PrefixLen": 0,
}
_UNCONNECTED = _NO_CHOICES | _NO_ADDRESSES | {"DNSNames": None}
_UNUSED_SETTINGS: Json = {
    **dict.fromkeys(("Bridge", "SandboxID", "SandboxKey", "LinkLocalIPv6Address"), ""),
    **dict.fromkeys(("SecondaryIPAddresses", "SecondaryIPv6Addresses")),
    "HairpinMode": False,
    "LinkLocalIPv6PrefixLen": 0,
}


def noted_endpoints(body: Fields, spec: TaskSpec) -> dict[str, Json]:
    """Return the notes on the networks of a new container."""
    endpoints = body.child("NetworkingConfig").named_children("EndpointsConfig")
    if not spec.networks:
        return {BRIDGE: _noted(next(iter(endpoints.values()), Fields({})), NetworkAttachmentConfig())}
    return {
        wanted.target: _noted(endpoints[wanted.target], wanted)
        for wanted in spec.networks
        if wanted.target in endpoints
    }


def notes_after_connect(
    spec: TaskSpec, network: Network, endpoint: Fields, wanted: NetworkAttachmentConfig
) -> str | None:
    """Return the notes of a container that joins a network, or None if they stay as they are."""
    notes, noted = notes_of(spec), _noted(endpoint, wanted)
    if noted == _notes_on(network, notes):
        return None
    return replace(notes, endpoints=notes.endpoints | {network.spec.annotations.name: noted}).text()


def _noted(endpoint: Fields, wanted: NetworkAttachmentConfig) -> Json:
    written = shaped(ENDPOINT, endpoint.data)
    if endpoint.text("EndpointID"):  # it was copied from an answer, and no one chose that address
        written["MacAddress"] = ""
    return difference(written, _NO_CHOICES | _choices(wanted))


def _choices(wanted: NetworkAttachmentConfig) -> Json:
    fixed = {"IPv6Address" if ":" in address else "IPv4Address": address for address in wanted.addresses}
    return {"IPAMConfig": fixed or None, "Aliases": list(wanted.aliases) or None}


def _notes_on(network: Network, notes: Notes) -> Json:
    keys = (network.spec.annotations.name, network.id, network.id[:_SHORT_ID_LENGTH])
    return next((notes.endpoints[key] for key in keys if key in notes.endpoints), {})


def endpoints_json(container: ClusterContainer, spec: TaskSpec, notes: Notes, networks: Mapping[str, Network]) -> Json:
    """Return a container's endpoints by the names of their networks."""
    shown = {}
    has_only_default = not spec.networks and notes.host.get("NetworkMode", "") in DEFAULT_MODES
    if has_only_default or BRIDGE in notes.endpoints or container.task.status.container.run.HasField("bridge"):
        default = _in_engine_network(container, BRIDGE, notes) | _ingress_addresses(container, networks)
        # A container that joins a network before its first start is made again, without the default one.
        if has_only_default or default["IPAddress"] or container.state not in WITH_ADDRESSES:
            shown[BRIDGE] = default
    for wanted in spec.networks:
        if wanted.target in ENGINE_NETWORKS:
            shown[wanted.target] = _in_engine_network(container, wanted.target, notes)
        elif is_network(wanted.target):
            network = networks.get(wanted.target) or Network(id=wanted.target)
            endpoint = _UNCONNECTED | _choices(wanted) | _notes_on(network, notes) | _addresses(container, network)
            shown[network.spec.annotations.name or network.id] = endpoint
    shown.pop(left_network(container.service), None)
    return shown


def _in_engine_network(container: ClusterContainer, name: str, notes: Notes) -> Json:
    shown = {**_UNCONNECTED, **notes.endpoints.get(name, {}), "NetworkID": hex_id(name)}
    if container.state in WITH_ADDRESSES:
        bridge = container.task.status.container.run.bridge
        shown |= {
            "EndpointID": container.task.id,
            "Gateway": bridge.gateway,
            "IPAddress": bridge.address,
            "IPPrefixLen": bridge.prefix_length,
            "MacAddress": bridge.mac_address,
        }
    return shown


def _ingress_addresses(container: ClusterContainer, networks: Mapping[str, Network]) -> Json:
    """Return the addresses of a container with published ports, which is in the ingress network instead of `bridge`."""
    for joined in container.task.networks:
        network = networks.get(joined.network_id)
        if network is not None and network.spec.ingress:
            return _addresses(container, network) | {"NetworkID": hex_id(BRIDGE)}
    return {}


def _addresses(container: ClusterContainer, network: Network) -> Json:
    task = container.task
    joined = next((joined for joined in task.networks if joined.network_id == network.id), None)
    if joined is None or container.state not in WITH_ADDRESSES:
        return {"NetworkID": network.id}
    return {
        "NetworkID": network.id,
        "EndpointID": task.id,
        "Gateway": "" if network.spec.internal else network.gateways.get(task.node_id, ""),
        "IPAddress": joined.address,
        "IPPrefixLen": prefix_length(network.subnet),
        "GlobalIPv6Address": joined.ipv6_address,
        "GlobalIPv6PrefixLen": prefix_length(network.ipv6_subnet),
        "MacAddress": joined.address and mac_of(joined.address),
    }


def network_settings(container: ClusterContainer, endpoints: Json, hostname: str, version: Version) -> Json:
    """Return `NetworkSettings` without the ports. Its own addresses are those in the default network."""
    named = {
        name: endpoint if name in ENGINE_NETWORKS else _with_names(container, endpoint, hostname, version)
        for name, endpoint in endpoints.items()
    }
    default = endpoints.get(BRIDGE, _NO_ADDRESSES)
    return _UNUSED_SETTINGS | {name: default[name] for name in _NO_ADDRESSES} | {"Networks": named}


def _with_names(container: ClusterContainer, endpoint: Json, hostname: str, version: Version) -> Json:
    names = [*(endpoint["Aliases"] or ()), container.id[:_SHORT_ID_LENGTH], hostname]
    shown = dict(endpoint)
    if version < (1, 45):  # clients of that time connect a container again if its id is not an alias
        shown["Aliases"] = list(dict.fromkeys(names))
    if container.state != container.STATE_CREATED:
        shown["DNSNames"] = list(dict.fromkeys([container.name, *names]))
    return shown
