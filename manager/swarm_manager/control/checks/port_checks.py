"""Whether a service may publish its ports.  It keeps those that it publishes already; `info` warns of what is wrong."""

from swarm_api.naming import STACK_LABEL, node_name
from swarm_api.objects_pb2 import Service
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig, Remedy

from swarm_manager.control.permitted import described, sees
from swarm_manager.core.port_ledger import cluster_ports, host_port_owners, listening_node, purpose
from swarm_manager.core.routes.own_router import routing_ports
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import port_key, port_text, published_ports
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError

INGRESS = PortConfig.PUBLISH_MODE_INGRESS


def refuse_taken_ports(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Raise RefusedError when another service, the cluster or a program on a node has one of the service's new ports.

    `existing` is the service that gets the spec; None for a new one.
    """
    held = _held(existing)
    named = [p for p in ports_to_publish(spec.endpoint) if p.published_port and _place(p) not in held]
    if not named:
        return
    own_id = existing.id if existing is not None else ""
    of_cluster, on_hosts = cluster_ports(view), host_port_owners(view, own_id)
    for port in named:
        key = port_key(port)
        text = f"Port {port_text(port)}"
        if use := purpose(view, port, of_cluster):
            raise RefusedError(f"{text} of the nodes is {use}; publish another port.")
        owner = view.published.get(key)
        publisher = view.services.get(owner) if owner is not None else None
        if publisher is None and port.publish_mode == INGRESS:
            publisher = on_hosts.get(key)
        if publisher is not None and publisher.id != own_id:
            stack = spec.annotations.labels.get(STACK_LABEL)
            is_sibling = stack and sees(view)(publisher) and stack == publisher.spec.annotations.labels.get(STACK_LABEL)
            how = " (with --prune, if the compose file no longer has it)" if is_sibling else ""
            raise RefusedError(
                f"{text} is already published by {described(view, publisher)}",
                Remedy(
                    action="Publish another port, or remove that service first.",
                    cli=f"publish another port, or remove that service first{how}",
                ),
            )
        if key in routing_ports(view) and route_table(view).routes:
            continue  # the program there is the cluster's proxy, and route_checks.py decides whether it gives way
        if port.publish_mode == INGRESS and not port.force and (node := listening_node(view, port)) is not None:
            where = f"node {node_name(node)}" if sees(view)(node) else "a node"
            raise RefusedError(
                f"{text} is in use by a program on {where}, which would get no more connections",
                Remedy(
                    action="Publish another port, stop the program, or force the port.",
                    cli="publish another port, stop the program, or add --force-port (compose: x-force-port)",
                ),
            )


def _held(service: Service | None) -> set[tuple[str, int, str]]:
    if service is None:
        return set()
    ports = (*ports_to_publish(service.spec.endpoint), *published_ports(service).values())
    return set(map(_place, ports))


def _place(port: PortConfig) -> tuple[str, int, str]:
    return port_key(port), port.publish_mode, port.host_ip
