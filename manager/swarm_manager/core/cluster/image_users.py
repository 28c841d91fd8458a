"""The nodes that will need a service's next image."""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Node
from swarm_api.states import has_engine

from swarm_manager.core.data.claims import services_of
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View


def nodes_of_service(view: View, name: str) -> list[Node]:
    """Return the working nodes that have its tasks or its data, also if it is stopped or down."""
    service = view.named(SERVICE, name)
    tasks = () if service is None else view.tasks_of_service(service.id).values()
    node_ids = {task.node_id for task in tasks if is_assigned(task) and is_live(task)}
    copies = (copy for volume in view.volumes.values() for copy in volume.data)
    node_ids.update(copy.node_id for copy in copies if name in services_of(copy))
    return [node for node in view.nodes.values() if node.id in node_ids and has_engine(node)]
