"""What the scheduler knows about a node while it places tasks."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarm_api.objects_pb2 import Task
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.states import is_at_rest
from swarm_api.types_pb2 import TASK_STATE_RUNNING, PortConfig

from swarm_manager.core.state.node_resources import NodeFacts, NodeLoad, add_generic
from swarm_manager.core.state.objects import is_live, port_key


class Demand(NamedTuple):
    """What one task takes from a node."""

    nano_cpus: int
    memory_bytes: int
    generic: tuple[tuple[str, int], ...]
    host_ports: tuple[str, ...]


class NodeInfo:
    """A node, its free resources, and its number of tasks: in total, and of the service being placed."""

    __slots__ = ("facts", "failures", "generic", "id", "memory_bytes", "nano_cpus", "of_service", "ports", "tasks")

    def __init__(self, node_id: str, facts: NodeFacts, load: NodeLoad) -> None:
        self.id = node_id
        self.facts = facts
        self.tasks = load.tasks
        self.nano_cpus = facts.nano_cpus - load.nano_cpus
        self.memory_bytes = facts.memory_bytes - load.memory_bytes
        self.generic = load.generic
        self.of_service = 0
        self.failures = 0
        self.ports: tuple[str, ...] = ()  # host ports that this plan assigned

    def take(self, demand: Demand) -> None:
        """Count one more task of the service."""
        self.tasks += 1
        self.of_service += 1
        self.nano_cpus -= demand.nano_cpus
        self.memory_bytes -= demand.memory_bytes
        if demand.generic:
            self.generic = add_generic(self.generic, dict(demand.generic), 1)
        if demand.host_ports:
            self.ports += demand.host_ports


def demand_of(task: Task) -> Demand:
    """The task's reservations and host ports."""
    reserved = task.spec.resources.reservations
    generic = tuple(sorted(reserved.generic.items()))
    return Demand(reserved.nano_cpus, reserved.memory_bytes, generic, host_port_keys(task))


def host_ports(task: Task) -> Iterator[PortConfig]:
    """The ports of its node that a task asks for, without those that the engine chooses."""
    ports = () if is_at_rest(task) else ports_to_publish(task.endpoint.spec)
    return (p for p in ports if p.publish_mode == PortConfig.PUBLISH_MODE_HOST and p.published_port)


def host_port_keys(task: Task) -> tuple[str, ...]:
    """The same by `port_key`."""
    return tuple(map(port_key, host_ports(task)))


def placed_tasks(tasks: Iterable[Task]) -> Iterator[Task]:
    """The tasks that should run and have a node, without those that another one replaces."""
    wanted = [task for task in tasks if task.desired_state <= TASK_STATE_RUNNING and is_live(task)]
    replaced = {task.replaces for task in wanted if task.replaces}
    return (task for task in wanted if task.node_id and task.id not in replaced)
