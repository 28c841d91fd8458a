"""Which of a service's tasks take a signal, and where its ports answer.

Managers apply these rules.
"""

from collections.abc import Iterable, Iterator, Mapping

from swarm_api.control_pb2 import PortAddress
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NODE_STATE_DOWN, TASK_STATE_RUNNING, TASK_STATE_STARTING, PortConfig


def reachable_tasks(tasks: Iterable[Task], nodes: Mapping[str, Node], *, with_starting: bool = False) -> list[Task]:
    """Return the running tasks whose nodes are not known to be down, by service and slot."""
    states = (TASK_STATE_STARTING, TASK_STATE_RUNNING) if with_starting else (TASK_STATE_RUNNING,)
    down = {node_id for node_id, node in nodes.items() if node.status.state == NODE_STATE_DOWN}
    chosen = (task for task in tasks if task.status.state in states and task.node_id not in down)
    return sorted(chosen, key=lambda task: (task.service_annotations.name, task.slot, task.node_id))


def lingering_ports(service: Service) -> list[PortConfig]:
    """Return the published ports that a deploy has removed, and that serve until it has succeeded."""
    present = {(port.published_port, port.protocol) for port in service.endpoint.ports}
    return [port for port in service.retiring.ports if (port.published_port, port.protocol) not in present]


def port_addresses(
    service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node], slot: int = 0
) -> Iterator[PortAddress]:
    """Yield each ingress port once, on the node of the first task, and each host port for every task."""
    running = [task for task in reachable_tasks(tasks, nodes) if is_wanted(task) and slot in (0, task.slot)]
    ports = [port for port in service.endpoint.ports if port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS]
    ports += lingering_ports(service)
    for task in running:
        if (node := nodes.get(task.node_id)) is not None:
            for port in (*ports, *task.status.host_ports):
                found = PortAddress(port=port, address=port.host_ip or node.status.address, node=node_name(node))
                if port.publish_mode == PortConfig.PUBLISH_MODE_HOST:
                    found.node_ids.append(node.id)
                elif port.local == PortConfig.LOCAL_ONLY:
                    found.node_ids.extend(dict.fromkeys(one.node_id for one in running))
                yield found
            ports = []
