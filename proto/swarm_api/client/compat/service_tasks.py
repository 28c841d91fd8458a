"""SignalServices and ListServicePorts in a cluster of version 0.2."""

import contextlib
from collections.abc import Callable, Iterator

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import DeniedError, RequestError
from swarm_api.containers_pb2 import SignaledTask, SignalServicesRequest
from swarm_api.control_pb2 import ListRequest, ListTasksRequest, PortAddress
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import Node, Service
from swarm_api.spec.service_tasks import port_addresses, reachable_tasks


def signal_services(
    connection: ManagerConnection, request: SignalServicesRequest, act: Callable[[str], None]
) -> Iterator[SignaledTask]:
    """Call `act` with the id of each task that the request concerns."""
    nodes: dict[str, Node] = {}
    with contextlib.suppress(DeniedError):
        nodes = _nodes(connection)
    tasks = connection.call(lambda stub: stub.ListTasks, ListTasksRequest(service_ids=request.services)).tasks
    for task in reachable_tasks(tasks, nodes, with_starting=request.HasField("signal")):
        result = SignaledTask(id=task.id, name=task_name(task, node_name(nodes.get(task.node_id, Node()))))
        try:
            act(task.id)
        except RequestError as error:
            result.error = str(error)
        yield result


def service_ports(connection: ManagerConnection, service: Service, slot: int) -> list[PortAddress]:
    """Return where the service's ports answer."""
    tasks = connection.call(lambda stub: stub.ListTasks, ListTasksRequest(service_ids=[service.id])).tasks
    return list(port_addresses(service, tasks, _nodes(connection), slot))


def _nodes(connection: ManagerConnection) -> dict[str, Node]:
    return {node.id: node for node in connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes}
