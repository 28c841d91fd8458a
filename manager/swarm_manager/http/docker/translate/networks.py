"""Networks in Docker's form. A bridge becomes an overlay, because its containers are on several nodes."""

from ipaddress import ip_address, ip_network

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import OVERLAY, ipv4_config, ipv6_config, is_ipv6_config, is_macvlan
from swarm_api.spec.validation_network import driver_options
from swarm_api.specs_pb2 import IpamConfig, NetworkSpec, WrittenNetwork

from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import format_time

FILTERS = ("name", "id", "label", "driver", "scope", "type", "dangling")
#: Marks an overlay that was asked for as a bridge. docker-compose 1 refuses a network whose driver has changed.
_BRIDGE_LABEL = "docker.network.driver"
_SWARM_SCOPE = "swarm"  # also of a bridge: `docker stack deploy` and Traefik overlook networks of any other


def network_spec(body: Fields) -> tuple[NetworkSpec, list[str]]:
    """Return the spec of a new network, and warnings."""
    driver = body.text("Driver")
    is_bridge = driver in ("", "bridge", "default")
    spec = NetworkSpec(
        driver=OVERLAY if is_bridge else driver,
        internal=body.flag("Internal"),
        # Containers of this API can join any network. An attachable one would be set up on every node.
        attachable=body.flag("Attachable") and driver == OVERLAY,
        ingress=body.flag("Ingress"),
        ipv6=body.flag("EnableIPv6"),
        written=_written(Fields(body.data)),  # from a copy, so that what has no effect stays unread
    )
    spec.annotations.name = body.text("Name")
    spec.annotations.labels.update(body.mapping("Labels"))
    if is_bridge:
        spec.annotations.labels[_BRIDGE_LABEL] = "bridge"
    options = body.child("Options")
    spec.driver_opts.update({name: options.text(name) for name in driver_options(spec) if options.has(name)})
    ipam = body.child("IPAM")
    ipam.allow("Driver", "default")
    for pool, written in zip(ipam.children("Config"), spec.written.pools, strict=True):
        _add_pool(spec, pool, written)
    body.ignore("CheckDuplicate", "EnableIPv4")
    body.allow("Scope", _SWARM_SCOPE, "global")
    warnings = body.warnings()
    if spec.written.no_ipv4:
        warnings.append("Raftswarm ignores EnableIPv4: every network has IPv4.")
    return spec, warnings


def _written(body: Fields) -> WrittenNetwork:
    ipam = body.child("IPAM")
    return WrittenNetwork(
        scope=body.text("Scope"),
        attachable=body.flag("Attachable"),
        no_ipv4=body.has("EnableIPv4") and not body.flag("EnableIPv4"),
        options=body.mapping("Options"),
        ipam_options=ipam.mapping("Options"),
        pools=map(_read_pool, ipam.children("Config")),
    )


def _read_pool(pool: Fields) -> IpamConfig:
    return IpamConfig(
        subnet=pool.text("Subnet"),
        ip_range=pool.text("IPRange"),
        gateway=pool.text("Gateway"),
        reserved=pool.mapping("AuxiliaryAddresses"),
    )


def _add_pool(spec: NetworkSpec, pool: Fields, written: IpamConfig) -> None:
    """Add the settings of a pool that have an effect, and leave the others unread."""
    if is_macvlan(spec):
        spec.ipam.append(_read_pool(pool))
    elif not is_ipv6_config(written):
        config = spec.ipam.add(
            subnet=pool.text("Subnet"), ip_range=pool.text("IPRange"), reserved=pool.mapping("AuxiliaryAddresses")
        )
        if _contains_gateway(written):  # each node has its own, but no container may get this address
            config.reserved["its gateway"] = written.gateway
    elif spec.ipv6:  # the addresses follow those of IPv4
        spec.ipam.add(subnet=pool.text("Subnet"))


def _contains_gateway(pool: IpamConfig) -> bool:
    try:
        return ip_address(pool.gateway) in ip_network(pool.subnet)
    except ValueError:
        return False


def network_json(network: Network) -> Json:
    """Return a network without its containers."""
    spec, written = network.spec, network.spec.written
    labels = dict(spec.annotations.labels)
    idle_options = {name: value for name, value in written.options.items() if name not in driver_options(spec)}
    return {
        "Name": spec.annotations.name,
        "Id": network.id,
        "Created": format_time(network.meta.created_at),
        "Scope": written.scope or _SWARM_SCOPE,
        "Driver": labels.pop(_BRIDGE_LABEL, spec.driver or OVERLAY),
        "EnableIPv4": not written.no_ipv4,
        "EnableIPv6": spec.ipv6,
        "IPAM": {"Driver": "default", "Options": dict(written.ipam_options) or None, "Config": _pools_json(network)},
        "Internal": spec.internal,
        "Attachable": spec.attachable or written.attachable,
        "Ingress": spec.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": {},
        "Options": idle_options | dict(spec.driver_opts),
        "Labels": labels,
    }


def _pools_json(network: Network) -> list[Json]:
    asked = NetworkSpec(ipam=network.spec.written.pools or network.spec.ipam)
    pools = (_pool_json(ipv4_config(asked), network.subnet), _pool_json(ipv6_config(asked), network.ipv6_subnet))
    return list(filter(None, pools))


def _pool_json(config: IpamConfig, subnet: str) -> Json:
    pool = {
        "Subnet": subnet or config.subnet,
        "IPRange": config.ip_range,
        "Gateway": config.gateway,
        "AuxiliaryAddresses": dict(config.reserved),
    }
    return {name: value for name, value in pool.items() if value}


def engine_networks() -> list[Json]:
    """Return the networks that each node's engine has of its own."""
    return [
        network_json(Network(id=hex_id(name)))
        | {"Name": name, "Scope": "local", "Driver": name.replace("none", "null")}
        for name in sorted(ENGINE_NETWORKS)
    ]


def passes(network: Json, filters: Filters) -> bool:
    """Return whether a network in Docker's form matches the filters."""
    return (
        filters.searches("name", network["Name"])
        and filters.begins("id", network["Id"])
        and filters.labels(network["Labels"])
        and filters.equals("driver", network["Driver"])
        and filters.equals("scope", network["Scope"])
        and filters.equals("type", "builtin" if network["Name"] in ENGINE_NETWORKS else "custom")
    )
