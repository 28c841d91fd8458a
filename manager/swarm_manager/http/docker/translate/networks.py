"""Networks in Docker's form. A bridge becomes an overlay, because its containers are on several nodes."""

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import OVERLAY, ipv4_config, ipv6_config, is_macvlan
from swarm_api.spec.validation_network import driver_options
from swarm_api.specs_pb2 import IpamConfig, NetworkSpec

from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import format_time

FILTERS = ("name", "id", "label", "driver", "scope", "type")
#: Marks an overlay that was asked for as a bridge. docker-compose 1 refuses a network whose driver has changed.
_BRIDGE_LABEL = "docker.network.driver"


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
    )
    spec.annotations.name = body.text("Name")
    spec.annotations.labels.update(body.mapping("Labels"))
    if driver == "bridge":
        spec.annotations.labels[_BRIDGE_LABEL] = driver
    options = body.child("Options")
    spec.driver_opts.update({name: options.text(name) for name in driver_options(spec) if options.has(name)})
    ipam = body.child("IPAM")
    ipam.allow("Driver", "default")
    for pool in ipam.children("Config"):
        spec.ipam.add(
            subnet=pool.text("Subnet"),
            ip_range=pool.text("IPRange"),
            gateway=pool.text("Gateway") if is_macvlan(spec) else "",
            reserved=pool.mapping("AuxiliaryAddresses"),
        )
    body.ignore("CheckDuplicate")
    body.allow("Scope", "swarm", "global")
    body.allow("EnableIPv4", True)
    return spec, body.warnings()


def network_json(network: Network) -> Json:
    """Return a network without its containers."""
    spec, labels = network.spec, dict(network.spec.annotations.labels)
    pools = (_pool_json(ipv4_config(spec), network.subnet), _pool_json(ipv6_config(spec), network.ipv6_subnet))
    return {
        "Name": spec.annotations.name,
        "Id": network.id,
        "Created": format_time(network.meta.created_at),
        "Scope": "swarm",
        "Driver": labels.pop(_BRIDGE_LABEL, spec.driver or OVERLAY),
        "EnableIPv4": True,
        "EnableIPv6": spec.ipv6,
        "IPAM": {"Driver": "default", "Options": None, "Config": list(filter(None, pools))},
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": spec.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": {},
        "Options": dict(spec.driver_opts),
        "Labels": labels,
    }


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
        and filters.equals("type", "builtin" if network["Scope"] == "local" else "custom")
    )
