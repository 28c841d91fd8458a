"""Which routes may lead to a port of the nodes themselves, as those of a service in the host's network do."""

from swarm_api.spec.networks import uses_host_network
from swarm_api.specs_pb2 import PrivilegePolicy

from swarm_manager.core.port_ledger import cluster_ports
from swarm_manager.core.releases import lingering_specs
from swarm_manager.core.routes.declared import EffectiveRoute
from swarm_manager.core.routes.own_router import routing_ports
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View


def leads_to_nodes(view: View, route: EffectiveRoute) -> bool:
    """Return whether the route sends requests to a service in the host's network."""
    service = view.route_services.get(route.service_id)
    return service is not None and uses_host_network(service.spec.task) and not route.route.HasField("redirect")


def may_reach_nodes(view: View, route: EffectiveRoute) -> bool:
    """Return whether tasks in the host's network may get the route's requests, also those of an earlier release."""
    service = view.route_services.get(route.service_id)
    if service is None or route.closed or route.route.HasField("redirect"):
        return False
    if not any(uses_host_network(spec.task) for spec in (service.spec, *lingering_specs(service))):
        return False
    policy, _ = policy_of(view.cluster, route.service)
    return policy == PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED


def reserved_ports(view: View) -> dict[str, str]:
    """Return the ports of nodes that no route may lead to, by `port_key`, and what each is for."""
    return cluster_ports(view) | dict.fromkeys(routing_ports(view), "for the proxy itself")


def why_off_limits(view: View, route: EffectiveRoute) -> str:
    """Return a sentence on why the route may not lead to its port of the nodes. It is empty if it may.

    Any program could listen there. A service keeps its network when its policy becomes stricter, and those who may
    then change only its routes must not reach more than before.
    """
    if not leads_to_nodes(view, route):
        return ""
    closed = "The route is closed: its service is in the host's network"
    policy, _ = policy_of(view.cluster, route.service)
    if policy != PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED:
        return f"{closed}, where routes need the policy privileged."
    if purpose := reserved_ports(view).get(f"tcp/{route.route.port}"):
        return f"{closed}, where port {route.route.port} is {purpose}; name the port of the application."
    return ""
