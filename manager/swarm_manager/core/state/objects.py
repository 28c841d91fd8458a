"""What follows from one object alone: whether a task is live, which ports a service publishes."""

import re
from collections.abc import Iterator
from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import NetworkAttachment, Service, Task
from swarm_api.routing.labels import has_router_labels
from swarm_api.routing.labels._forward_auth import auth_hosts
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec, TaskSpec
from swarm_api.states import is_at_rest, is_standalone
from swarm_api.text.enums import label
from swarm_api.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    NetworkAttachmentConfig,
    PortConfig,
)

from swarm_manager.core.state.times import ns

M = TypeVar("M", bound=Message)

#: The author of a spec that an automatic rollback restored. It is a stored name, so it is never reworded.
AUTOMATIC_ROLLBACK = "automatic rollback"
_ROUTER_IMAGE = re.compile(r"(^|/)(traefik|caddy-docker-proxy|nginx-proxy)([:@]|$)")
_PROTOCOLS = {number: label(PortConfig.Protocol, number) for number in PortConfig.Protocol.values()}
#: On the service of a standalone container, where Docker's clients do not see it.
LEFT_NETWORK_LABEL = "docker.network.left"


def copy_of(message: M) -> M:
    """A copy that may be changed (an object in a snapshot may not)."""
    copy = type(message)()
    copy.CopyFrom(message)
    return copy


def is_live(task: Task) -> bool:
    """Whether the task has not ended, as far as is known."""
    return task.status.state < TASK_STATE_COMPLETE


def is_assigned(task: Task) -> bool:
    """Whether the task has been assigned to a node."""
    return task.status.state >= TASK_STATE_ASSIGNED


def has_started(task: Task) -> bool:
    """Whether the task's container runs, healthy or not yet."""
    state = task.status.state
    return state == TASK_STATE_RUNNING or (state == TASK_STATE_STARTING and bool(task.status.container.pid))


def is_healthy(task: Task) -> bool:
    """Whether the task ran and passed its health check, if it has one, when its node last reported."""
    return task.status.state == TASK_STATE_RUNNING and not (task.status.unready or task.status.unhealthy)


def awaits_proof(task: Task) -> bool:
    """Whether a task without a health check has yet to listen where those before it did (readiness/proofs.py)."""
    return task.HasField("proof") and task.status.container.sockets.decide and not task.proof.HasField("proven_at")


def is_proven(task: Task) -> bool:
    """Whether the task has shown that it works, and still did when its node last reported."""
    return is_healthy(task) and not task.status.container.exited and not awaits_proof(task)


def was_proven(task: Task) -> bool:
    """Whether the task has shown that it works, whatever became of it."""
    was_running = task.status.state == TASK_STATE_RUNNING or task.status.HasField("running_since")
    return was_running and not awaits_proof(task)


def proven_since_ns(task: Task) -> int:
    """When the task showed that it works; if it never did, when it began to run or reached its state."""
    return ns(task.proof.proven_at) or ns(task.status.running_since) or ns(task.status.timestamp)


def is_withheld(task: Task) -> bool:
    """Whether the task leaves the traffic to the proven tasks of its service."""
    return awaits_proof(task) and task.proof.withheld


def is_serving(task: Task) -> bool:
    """Whether a task on a node that is up gets traffic: it runs as wanted, and is not unready, paused or withheld."""
    container = task.status.container
    if task.run.stopped or task.status.unready or is_withheld(task):
        return False
    return task.status.state == task.desired_state == TASK_STATE_RUNNING and not (container.paused or container.exited)


def claimed_address(attachment: NetworkAttachment) -> str:
    """Return the task's address in the network, unless another container has it for now."""
    return "" if attachment.unclaimed else attachment.address


def stack_of(service: Service) -> str:
    """The stack that both its label and its name say it is part of: a label alone takes no names from others."""
    stack = service.spec.annotations.labels.get(STACK_LABEL, "")
    return stack if service.spec.annotations.name.startswith(f"{stack}_") else ""


def data_references(container: ContainerSpec) -> Iterator[str]:
    """The ids of the secrets and configs that a container reads."""
    yield from (reference.secret_id for reference in container.secrets)
    yield from (reference.config_id for reference in container.configs)


def port_key(port: PortConfig) -> str:
    """What must be unique among published ports: `tcp/8080`."""
    return f"{_PROTOCOLS.get(port.protocol, port.protocol)}/{port.published_port}"


def port_text(port: PortConfig, *, target: bool = False) -> str:
    """The published port, or its `target`, as people write it: `8080/tcp`."""
    return f"{port.target_port if target else port.published_port}/{_PROTOCOLS.get(port.protocol, port.protocol)}"


def published_ports(service: Service) -> dict[str, PortConfig]:
    """The ports a service holds on every node: those it names, and those the allocator gave it, by `port_key`."""
    if service.pending_delete or service.retiring.pruned or is_at_rest(service) or service.spec.endpoint.internal:
        return {}
    named = [p for p in service.spec.endpoint.ports if p.published_port and not is_standalone(service)]
    return {
        port_key(p): p for p in (*named, *service.endpoint.ports) if p.publish_mode == PortConfig.PUBLISH_MODE_INGRESS
    }


def node_ports(service: Service) -> set[str]:
    """Return the ports of nodes that the service asks for, in either mode, by `port_key`.

    A service in the network `host` names none, but those of the routers whose labels make routes are known.
    """
    if service.pending_delete or is_at_rest(service) or service.spec.endpoint.internal:
        return set()
    if "host" in networks_of_service(service) and _ROUTER_IMAGE.search(service.spec.task.container.image):
        return {"tcp/80", "tcp/443"}
    return {port_key(port) for port in service.spec.endpoint.ports if port.published_port}


def mentions_routes(service: Service) -> bool:
    """Return whether the service has routes or a router's labels, and was not removed."""
    has_routes = bool(service.spec.routes or service.retiring.routes)
    return not service.pending_delete and (has_routes or has_router_labels(service.spec))


def named_auth_hosts(service: Service) -> set[str]:
    """Return the hosts named for forward authentication in the service's present, previous and held specs."""
    held = {release.version for release in service.rollout.held}
    earlier = (revision.spec for revision in service.history if revision.version.index in held)
    specs = service.spec, service.previous_spec, *earlier, *specs_of_kept_routes(service)
    return {host for spec in specs for host in auth_hosts(spec)}


def specs_of_kept_routes(service: Service) -> list[ServiceSpec]:
    """Return a spec for each route that was removed from the service and still serves."""
    return [ServiceSpec(routes=[kept.route]) for kept in service.retiring.routes]


def named_attachments(service: Service) -> list[NetworkAttachmentConfig]:
    """Return where the service has names, and which aliases: also those that an unfinished deploy removes."""
    own = () if service.retiring.pruned else service.spec.task.networks
    return [*own, *service.retiring.networks]


def networks_of_service(service: Service) -> set[str]:
    """The networks a service's spec names, and those that it has yet to leave."""
    return {attachment.target for attachment in (*service.spec.task.networks, *service.retiring.networks)}


def left_network(service: Service) -> str:
    """Return the engines' network from which a standalone container is disconnected, or nothing."""
    return service.spec.annotations.labels.get(LEFT_NETWORK_LABEL, "")


def names_an_address(spec: TaskSpec) -> bool:
    """Return whether such a task has to end before its successor can start."""
    return any(joined.addresses for joined in spec.networks)
