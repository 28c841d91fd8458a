"""The warnings about programs that see a private address in place of their clients."""

from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Node, Service
from swarm_api.states import is_standalone

from swarm_manager.core.allocate.client_addresses import (
    can_answer,
    has_return_paths,
    is_forwarded,
    keeps_client_address,
)
from swarm_manager.core.state.objects import port_text, published_ports
from swarm_manager.core.state.snapshot import View

_MAX_NAMED_PORTS = 5


def about_hidden_clients(view: View, service: Service) -> str:
    """Return the warning about the service's ports that hide their clients; empty if there is none."""
    forwarded = filter(is_forwarded, published_ports(service).values())
    ports = [port for port in forwarded if not keeps_client_address(view, service, port)]
    if not ports or not has_return_paths(view):  # until then, the warning about the upgrade has the next step
        return ""
    names = ", ".join(map(port_text, ports[:_MAX_NAMED_PORTS]))
    if len(ports) > _MAX_NAMED_PORTS:
        names += f" and {len(ports) - _MAX_NAMED_PORTS} more"
    seen = f"The clients of {names} reach {name_of(service)} under a node's private address"
    if any(can_answer(service, port) for port in ports):
        return f"{seen}, as before the upgrade: {_how_to_deploy(service)}."
    runtime = service.spec.task.container.runtime
    return f"{seen}, because under the runtime {runtime} only TCP and the mode host can keep theirs."


def about_return_path(view: View, node: Node) -> str:
    """Return the warning about a node whose kernel cannot answer through other nodes; empty if there is none."""
    if not node.description.return_path_error or not view.published or not has_return_paths(view):
        return ""
    return (
        f"Its kernel lacks {node.description.return_path_error}, so the clients of published ports reach its tasks "
        "under a private address when they call another node."
    )


def _how_to_deploy(service: Service) -> str:
    if is_standalone(service):
        return "create the container again"
    command = f"'swarm-cli service update {name_of(service)}'"
    if STACK_LABEL in service.spec.annotations.labels:
        return f"deploy its stack again, or run {command}, which replaces no task"
    return f"run {command}, which replaces no task"
