"""The images on the nodes, for the commands that show or remove them."""

from swarm_api.images_pb2 import NodeImages

from swarm_cli.render.output import warn
from swarm_cli.session import Session


def list_images(session: Session) -> list[NodeImages]:
    """The images of the nodes that answer; a warning names each of the others."""
    nodes = session.client.images.list()
    for node in nodes:
        if node.problem:
            warn(f"The images of {node.node} are left out: {node.problem}")
    return [node for node in nodes if not node.problem]
