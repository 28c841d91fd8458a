"""Validation of networks, and of the address pools that subnets are allocated from."""

import ipaddress
import itertools
import re
from collections.abc import Iterator

from swarm_api.defaults import ATTACHABLE_PREFIX_LENGTH, ENGINE_NETWORKS, MIN_IPV6_MTU
from swarm_api.dual_stack import EXTRA_BITS
from swarm_api.naming import INGRESS_NETWORK, MTU_OPTION
from swarm_api.objects_pb2 import Cluster, Network
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import (
    MACVLAN,
    OVERLAY,
    PARENT_OPTION,
    ipv4_config,
    ipv6_config,
    is_ipv6_config,
    is_macvlan,
    shared_service,
)
from swarm_api.specs_pb2 import ClusterSpec, IpamConfig, NetworkSpec, ServiceSpec
from swarm_api.types_pb2 import PortConfig

#: The prefix lengths of a subnet.
_SMALLEST_PREFIX, _LARGEST_PREFIX = 8, 29
_SMALLEST_ATTACHABLE = ATTACHABLE_PREFIX_LENGTH - 3  # its upper half has parts for four nodes
_ENCRYPTED, _NOT = "encrypted", "false"  # a driver option of Docker, and its value where it is not wanted
#: No machine routes these to another, whatever its settings are.
_SPECIAL_RANGES = {
    ipaddress.IPv4Network("0.0.0.0/8"): "the machine itself",
    ipaddress.IPv4Network("127.0.0.0/8"): "loopback addresses",
    ipaddress.IPv4Network("169.254.0.0/16"): "link-local addresses",
    ipaddress.IPv4Network("224.0.0.0/4"): "multicast",
    ipaddress.IPv4Network("240.0.0.0/4"): "future use",
}
_SMALLEST_IPV6_PREFIX, _LARGEST_IPV6_PREFIX = 48, 120
_IPV6_RANGES = (ipaddress.IPv6Network("fc00::/7"), ipaddress.IPv6Network("2000::/3"))  # unique local, and global
_MACVLAN_MODE, _MACVLAN_MODES = "macvlan_mode", ("bridge", "private", "vepa")
_INTERFACE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,14}")
_SMALLEST_MTU, _LARGEST_MTU = 576, 65535


def is_encrypted(cluster: Cluster | None, network: Network) -> bool:
    """Whether a network's traffic between nodes is encrypted: all networks are, or this one demands it.

    As in Docker, the option needs no value.
    """
    if cluster is not None and cluster.spec.encrypted_overlays:
        return not is_macvlan(network.spec)
    return network.spec.driver_opts.get(_ENCRYPTED, _NOT) != _NOT


def driver_options(spec: NetworkSpec) -> tuple[str, ...]:
    """The options that have an effect with the network's driver."""
    return (PARENT_OPTION, _MACVLAN_MODE) if is_macvlan(spec) else (MTU_OPTION, _ENCRYPTED)


def network_problems(spec: NetworkSpec) -> Iterator[str]:
    """The problems of a network's spec, except for its name."""
    driver = spec.driver or OVERLAY
    if driver not in (OVERLAY, MACVLAN):
        yield (
            f"The driver {driver!r} is not supported: use {OVERLAY} or {MACVLAN}, or the nodes' own network by "
            "'network_mode: host' ('--network host')."
        )
        return
    if spec.annotations.name == INGRESS_NETWORK and not spec.ingress:
        yield f"The name {INGRESS_NETWORK} is reserved for the network of published ports."
    if spec.annotations.name in ENGINE_NETWORKS:
        yield f"The name {spec.annotations.name} is reserved: Docker has a network of that name on every node."
    options = driver_options(spec)
    for name in sorted(spec.driver_opts.keys() - options):
        yield f"The driver option {name!r} has no effect on {driver} networks; use {' or '.join(options)}."
    if len(spec.ipam) > len(set(map(is_ipv6_config, spec.ipam))):
        yield "The network has more than one subnet of the same IP version; give it one that is large enough."
    yield from _macvlan(spec) if is_macvlan(spec) else _overlay(spec)
    yield from _ipam(ipv4_config(spec))


def _overlay(spec: NetworkSpec) -> Iterator[str]:
    if any(config.gateway for config in spec.ipam):
        yield "The gateway of a network cannot be chosen: each node has one of its own, which the cluster assigns."
    mtu, smallest = spec.driver_opts.get(MTU_OPTION, "1500"), MIN_IPV6_MTU if spec.ipv6 else _SMALLEST_MTU
    if not (re.fullmatch("[0-9]{1,5}", mtu) and smallest <= int(mtu) <= _LARGEST_MTU):
        yield f"The option {MTU_OPTION} is {mtu!r}; an MTU is from {smallest} to {_LARGEST_MTU} bytes."
    if spec.driver_opts.get(_ENCRYPTED, "") not in ("", "true", _NOT):
        yield f"The option {_ENCRYPTED} is {spec.driver_opts[_ENCRYPTED]!r}; it is true or false."
    config = ipv4_config(spec)
    pool = ipv4_network(config.ip_range or config.subnet)
    if spec.attachable and pool is not None and pool.prefixlen > _SMALLEST_ATTACHABLE:
        yield (
            f"{pool} is too small for an attachable network, in which each node needs a part for plain containers: "
            f"use /{_SMALLEST_ATTACHABLE} or larger."
        )
    if ipv6_config(spec).subnet:
        yield from _ipv6_subnet(spec)


def _ipv6_subnet(spec: NetworkSpec) -> Iterator[str]:
    config = ipv6_config(spec)
    subnet = ipv6_network(config.subnet)
    if subnet is None or not any(map(subnet.subnet_of, _IPV6_RANGES)):
        yield f"The subnet {config.subnet!r} is not a unique local or global IPv6 subnet such as fd00:1::/64."
        return
    if not spec.ipv6:
        yield f"The subnet {subnet} needs IPv6: add '--ipv6' ('enable_ipv6: true')."
    ipv4 = ipv4_network(ipv4_config(spec).subnet)
    largest = ipv4.prefixlen + EXTRA_BITS if ipv4 is not None else _LARGEST_IPV6_PREFIX
    if not _SMALLEST_IPV6_PREFIX <= subnet.prefixlen <= largest:
        yield f"The subnet {subnet} has the wrong size: use /{_SMALLEST_IPV6_PREFIX} to /{largest}."
    if config.ip_range or config.reserved:
        yield f"The addresses in {subnet} follow the IPv4 addresses: set ranges and reserved addresses there."


def _macvlan(spec: NetworkSpec) -> Iterator[str]:
    if not _INTERFACE.fullmatch(spec.driver_opts.get(PARENT_OPTION, "")):
        yield f"A macvlan network needs the nodes' interface as a driver option, such as {PARENT_OPTION}=eth0."
    if (mode := spec.driver_opts.get(_MACVLAN_MODE, "bridge")) not in _MACVLAN_MODES:
        yield f"The option {_MACVLAN_MODE} is {mode!r}; it is one of {', '.join(_MACVLAN_MODES)}."
    config = ipv4_config(spec)
    needed = {
        "the subnet that the nodes are connected to ('--subnet'; compose: 'subnet')": config.subnet,
        "the address of the subnet's router ('--gateway'; compose: 'gateway')": config.gateway,
        "a range of addresses that nothing else there uses ('--ip-range'; compose: 'ip_range')": config.ip_range,
    }
    if missing := [what for what, given in needed.items() if not given]:
        yield f"A macvlan network needs {' and '.join(missing)}."
    has_ipv6 = spec.ipv6 or ipv6_config(spec).subnet
    refused = {"be internal": spec.internal, "be attachable": spec.attachable, "have IPv6": has_ipv6}
    yield from (f"A macvlan network cannot {what}; use an overlay network." for what, asked in refused.items() if asked)


def effective(network: Network) -> NetworkSpec:
    """The network's spec without the options that have no effect, which earlier versions accepted."""
    kept = NetworkSpec()
    kept.CopyFrom(network.spec)
    kept.ClearField("written")
    if network.subnet and not network.ipv6_subnet:
        kept.ipv6 = False
    for config in () if is_macvlan(kept) else kept.ipam:
        config.gateway = ""
    for name in kept.driver_opts.keys() - driver_options(kept):
        del kept.driver_opts[name]
    return kept


def _ipam(config: IpamConfig) -> Iterator[str]:
    subnet = ipv4_network(config.subnet)
    if config.subnet and subnet is None:
        yield f"The subnet {config.subnet!r} is not an IPv4 subnet such as 10.1.0.0/24."
    if subnet is not None and not _SMALLEST_PREFIX <= subnet.prefixlen <= _LARGEST_PREFIX:
        yield f"The subnet {config.subnet} has the wrong size: use /{_SMALLEST_PREFIX} to /{_LARGEST_PREFIX}."
    if subnet is not None and (use := _special_use(subnet)):
        yield f"The subnet {config.subnet} cannot be used for a network: its addresses are reserved for {use}."
    if not config.subnet and (config.ip_range or config.gateway):
        yield "An address range needs a subnet; give the network one."
    part = ipv4_network(config.ip_range)
    if config.ip_range and (part is None or subnet is None or not part.subnet_of(subnet)):
        yield f"The address range {config.ip_range!r} is not a part of the subnet {config.subnet}."
    for name, address in (("gateway", config.gateway), *config.reserved.items()):
        if address and not _is_in(address, subnet):
            yield f"The network has the address {address!r} for {name}, which is not in the subnet {config.subnet}."


def _special_use(subnet: ipaddress.IPv4Network) -> str:
    return next((use for special, use in _SPECIAL_RANGES.items() if special.overlaps(subnet)), "")


def ipv4_network(text: str) -> ipaddress.IPv4Network | None:
    """The subnet in CIDR format; None when it is not one."""
    try:
        return ipaddress.IPv4Network(text) if text else None
    except ValueError:
        return None


def ipv6_network(text: str) -> ipaddress.IPv6Network | None:
    """The same in IPv6, without a zone."""
    try:
        return ipaddress.IPv6Network(text) if "%" not in text else None
    except ValueError:
        return None


def _is_in(address: str, subnet: ipaddress.IPv4Network | None) -> bool:
    try:
        return subnet is not None and ipaddress.IPv4Address(address) in subnet
    except ValueError:
        return False


def cluster_network_problems(spec: ClusterSpec) -> Iterator[str]:
    """The problems of the address pools and the VXLAN port."""
    pools = [(text, ipv4_network(text)) for text in spec.address_pools]
    for text, pool in pools:
        if pool is None:
            yield f"address_pools has {text!r}, which is not an IPv4 subnet such as 10.128.0.0/11."
        elif use := _special_use(pool):
            yield f"address_pools has {text}, whose addresses are reserved for {use}."
        elif spec.subnet_prefix_length and pool.prefixlen > spec.subnet_prefix_length:
            yield f"address_pools has {text}, which is smaller than one subnet (/{spec.subnet_prefix_length})."
    known = sorted(pool for _, pool in pools if pool is not None)
    for one, other in itertools.pairwise(known):
        if one.overlaps(other):
            yield f"address_pools has {one} and {other}, which overlap."
    if spec.subnet_prefix_length and not _SMALLEST_PREFIX <= spec.subnet_prefix_length <= _LARGEST_PREFIX:
        yield f"subnet_prefix_length is {spec.subnet_prefix_length}; use {_SMALLEST_PREFIX} to {_LARGEST_PREFIX}."
    if spec.vxlan_port > 65535:
        yield f"vxlan_port is {spec.vxlan_port}; ports are from 1 to 65535."


def _shared_network(spec: ServiceSpec) -> Iterator[str]:
    """What a container that has another one's network cannot have of its own."""
    partner = shared_service(spec.task)
    if not partner:
        return
    sharing = f"The service shares the network of the service {partner}"
    if partner == spec.annotations.name:
        yield "The service shares its own network; name another service."
    if len(spec.task.networks) > 1:
        yield f"{sharing}, so it cannot be in others: put {partner} into them."
    if is_job(spec):
        yield f"{sharing}, which a job cannot: run it as a service."
    if spec.endpoint.ports:
        yield f"{sharing}: publish its ports there."
    container = spec.task.container
    dns = container.dns_config
    own = {
        "host name": container.hostname or container.domainname,
        "extra hosts": container.hosts,
        "DNS settings": dns.nameservers or dns.search or dns.options,
    }
    yield from (f"{sharing}, and with it the {what}: set them there." for what, value in own.items() if value)


def engine_network_problems(spec: ServiceSpec) -> Iterator[str]:
    """The engine's own networks: alone, and without the ports that the cluster publishes on every node."""
    yield from _shared_network(spec)
    targets = [attachment.target for attachment in spec.task.networks]
    ingress = any(port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS for port in spec.endpoint.ports)
    for target in sorted(ENGINE_NETWORKS.intersection(targets)):
        if len(targets) > 1:
            yield f"The service is in the network {target}, which is Docker's own, and in others; use {target} alone."
        if target != "bridge" and spec.endpoint.ports:
            reason = "the container has the node's own ports" if target == "host" else "it has no connections"
            yield f"No port can be published from Docker's network {target}: {reason}; remove the published ports."
        elif ingress:
            yield (
                "From Docker's network bridge, no port can be published on every node: publish it with mode=host "
                "on the task's node only, or use an overlay network."
            )
