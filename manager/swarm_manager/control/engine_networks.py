"""Lets a new container leave `bridge` or `none` and join it again, as updaters do.

Nodes cannot take a container out of these networks. So one that has left is marked, and cannot start until it is back.
"""

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import ServiceSpec, Standalone
from swarm_api.types_pb2 import NetworkAttachmentConfig

from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.orchestrate.workloads.standalone import task_of
from swarm_manager.core.state.objects import LEFT_NETWORK_LABEL, left_network
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, RefusedError


def leave(service: Service, spec: ServiceSpec, network: str) -> None:
    """Mark `spec`, the container's next one, as disconnected from this network of the engines."""
    _refuse_unchangeable(service, network)
    targets = [attachment.target for attachment in spec.task.networks] or ["bridge"]
    if left_network(service) or network not in targets:
        raise RefusedError(f"Container {name_of(service)} is not connected to the network {network}.")
    spec.annotations.labels[LEFT_NETWORK_LABEL] = network


def join(service: Service, spec: ServiceSpec, wanted: NetworkAttachmentConfig) -> None:
    """Take the mark from `spec`, the container's next one."""
    _refuse_unchangeable(service, wanted.target)
    mode = next((joined.target for joined in spec.task.networks if not is_network(joined.target)), "bridge")
    if wanted.target != mode:
        raise RefusedError(f"Container {name_of(service)} has another network mode, and cannot join {wanted.target}.")
    if wanted.aliases or wanted.addresses:
        raise BadRequestError(f"The network {wanted.target} has no aliases or fixed addresses; leave them out.")
    if mode == "bridge":
        spec.task.standalone.default_network = Standalone.DEFAULT_NETWORK_BRIDGE
    if left_network(service):
        del spec.annotations.labels[LEFT_NETWORK_LABEL]


def note_default_network(view: View, service: Service, spec: ServiceSpec) -> None:
    """Note in `spec`, the container's next one, where it is without networks: the bridge only if it has been there."""
    standalone = spec.task.standalone
    had_networks, has_networks = bool(cluster_attachments(service.spec.task)), bool(cluster_attachments(spec.task))
    if standalone.default_network or had_networks == has_networks:
        return
    task = task_of(view, service)
    is_in_bridge = not had_networks or (task is not None and task.status.container.run.HasField("bridge"))
    standalone.default_network = Standalone.DEFAULT_NETWORK_BRIDGE if is_in_bridge else Standalone.DEFAULT_NETWORK_NONE


def refuse_start_outside(service: Service) -> None:
    """Raise RefusedError if the container would run in a network that it has left."""
    if network := left_network(service):
        raise RefusedError(
            f"Container {name_of(service)} cannot start while it is disconnected from {network}; connect it to "
            f"{network} again, or create it with another network."
        )


def _refuse_unchangeable(service: Service, network: str) -> None:
    if network == "host":
        raise RefusedError("No container can join or leave the network host; create it again with another network.")
    if service.run.number:
        raise RefusedError(
            f"Container {name_of(service)} can join or leave {network} only before its first start; create it again."
        )
