"""What is closed by default: a database's port without a host address, and all around internal networks.

The decision is written into the spec. A spec from before 0.8 lacks it and stays open, also when it is scaled, healed or
restored. `control/checks/reach_checks.py` refuses to deploy such a spec again, and a rollback to it opens nothing anew.
"""

from swarm_api.addresses import LOOPBACK
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.port_reach import is_database_port, ports_to_publish
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.objects import port_key
from swarm_manager.core.state.snapshot import View


def closes_by_default(view: View) -> bool:
    """Say whether the rules have begun. Nodes of 0.7 would not follow them."""
    return cluster_version(view.cluster) >= Release(0, 8)


def close_by_default(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Write the decisions into a spec that names its networks by id. `existing` is the service that gets it."""
    applies = closes_by_default(view)
    is_internal = applies and has_only_internal_networks(view, spec) and not _stays_as_it_is(view, spec, existing)
    if is_internal != spec.endpoint.internal:
        spec.endpoint.internal = is_internal
        if not spec.endpoint.ByteSize():  # it has to equal the spec of a service that never was internal
            spec.ClearField("endpoint")
    had = () if existing is None else ports_to_publish(existing.spec.endpoint)
    for port in spec.endpoint.ports:
        if port.has_default_address and port.host_ip == LOOPBACK:
            port.host_ip = ""
        port.has_default_address = False
        port.any_address = applies and port.any_address and is_database_port(port) and not port.host_ip
        if applies and _names_no_address(port) and port not in had:
            port.host_ip = LOOPBACK
            port.has_default_address = True


def keep_closed(view: View, earlier: ServiceSpec, current: ServiceSpec) -> None:
    """Close in the spec of a rollback what a default would close, unless it is open now.

    Users have to close it in their first release after the upgrade, and may take that back for any other reason.
    """
    if not closes_by_default(view):
        return
    if current.endpoint.internal and has_only_internal_networks(view, earlier):
        earlier.endpoint.internal = True
    addresses = {port_key(port): port.host_ip for port in ports_to_publish(current.endpoint)}
    for port in ports_open_by_omission(earlier):
        port.host_ip = addresses.get(port_key(port), LOOPBACK)
        port.has_default_address = port.host_ip == LOOPBACK


def has_only_internal_networks(view: View, spec: ServiceSpec) -> bool:
    """Say whether the service names networks, and none of them leads out."""
    networks = [view.networks.get(attachment.target) for attachment in spec.task.networks]
    return bool(networks) and all(network is not None and network.spec.internal for network in networks)


def is_open_despite_internal(view: View, service: Service) -> bool:
    """Say whether a service with only internal networks still has its ports, or a way out by its routes."""
    spec = service.spec
    if spec.endpoint.internal or not has_only_internal_networks(view, spec):
        return False
    return bool(spec.endpoint.ports) or is_routed(view, service)


def ports_open_by_omission(spec: ServiceSpec) -> list[PortConfig]:
    """Return the database ports that answer on all addresses, although nobody has asked for that."""
    return list(filter(_names_no_address, ports_to_publish(spec.endpoint)))


def _names_no_address(port: PortConfig) -> bool:
    return is_database_port(port) and not port.host_ip and not port.any_address


def _stays_as_it_is(view: View, spec: ServiceSpec, existing: Service | None) -> bool:
    """An open service is closed when its user removes its ports or, if it has none, forces an update.

    One that has neither ports nor routes keeps its spec until a change could give it some.
    """
    if existing is None or existing.spec.endpoint.internal or not has_only_internal_networks(view, existing.spec):
        return False
    had = existing.spec
    if had.endpoint.ports:
        return bool(spec.endpoint.ports)
    if is_routed(view, existing):
        return spec.task.force_update <= had.task.force_update
    return not spec.endpoint.ports and (spec.task, spec.routes, spec.annotations) == (
        had.task,
        had.routes,
        had.annotations,
    )
