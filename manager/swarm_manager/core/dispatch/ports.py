"""Where the connections to a published port go: to each task at the target that its own release names."""

from collections import Counter
from collections.abc import Iterable

from swarm_api.dispatcher_pb2 import PortAssignment
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.allocate.client_addresses import keeps_client_address
from swarm_manager.core.allocate.shared_ports import sharers
from swarm_manager.core.releases import specs_of_tasks
from swarm_manager.core.routes.kept_targets import target_of
from swarm_manager.core.state.objects import is_serving, node_ports, port_key, published_ports
from swarm_manager.core.state.retiring import service_at_port
from swarm_manager.core.state.snapshot import View


def port_keys(service: Service) -> set[str]:
    """Return the ports whose assignments depend on the service."""
    return {*published_ports(service), *node_ports(service), *map(port_key, service.retiring.ports)}


def had_other_ports(service: Service) -> bool:
    """Say whether the targets of the service's ports may depend on its tasks."""
    if service.kept_targets:
        return True
    return any(revision.spec.endpoint.ports != service.spec.endpoint.ports for revision in service.history)


def port_assignment(view: View, network_id: str, key: str) -> PortAssignment | None:
    """Return what all nodes are sent about a port; None if it is not published."""
    service = service_at_port(view, key)
    if service is None:
        return None
    port = (_by_key(service.retiring.ports) | published_ports(service))[key]
    if not port.published_port:
        return None
    item = PortAssignment(service_id=service.id, network_id=network_id, port=port)
    item.session_affinity = service.spec.endpoint.session_affinity
    item.keeps_client_address = keeps_client_address(view, service, port)
    item.shared_with.extend(other.id for other in sharers(view, service, port))
    targets = _targets(view, service, port) if had_other_ports(service) else {}
    if counts := Counter(filter(None, targets.values())):
        usual = max(sorted(counts), key=counts.__getitem__)
        item.port.target_port = usual
        item.task_ports.update({task_id: target for task_id, target in targets.items() if target != usual})
    return item


def _targets(view: View, service: Service, port: PortConfig) -> dict[str, int]:
    tasks = view.tasks_of_service(service.id).values()
    serving = [task for task in tasks if is_serving(task) and not view.node_is_gone(task.node_id)]
    named = {task_id: _target_in(service, spec, port) for task_id, spec in specs_of_tasks(service, serving).items()}
    return {task.id: target_of(service, port_key(port), task, named[task.id]) for task in serving}


def _target_in(service: Service, spec: ServiceSpec, port: PortConfig) -> int:
    """Return where a release listens for a published port; 0 if it does not say."""
    key = port_key(port)
    named = {own.target_port for own in spec.endpoint.ports if own.protocol == port.protocol}
    # Only the kept port tells which target a number had that the cluster has chosen.
    versions = _by_key(spec.endpoint.ports).get(key), port, _by_key(service.retiring.ports).get(key)
    return next((version.target_port for version in versions if version and version.target_port in named), 0)


def _by_key(ports: Iterable[PortConfig]) -> dict[str, PortConfig]:
    return {port_key(port): port for port in ports}
