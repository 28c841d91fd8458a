"""Removing the images of a project, for `down --rmi`."""

from swarm_api.client.errors import NoManagerError, PreconditionError
from swarm_api.compose.convert import Conversion
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.naming import node_name

from swarm_cli.local import docker
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


def remove_images(session: Session, project: Conversion, *, only_unnamed: bool) -> None:
    """Remove the images from the nodes, and those that the project builds from this machine, too.

    As in compose, an image that cannot be removed is a warning.
    """
    built = {one.image for one in project.builds if not (only_unnamed and one.is_named)}
    names = built if only_unnamed else {spec.task.container.image for spec in project.request.services}
    nodes = session.client.nodes.list()
    for name in sorted(names):
        kept: dict[str, list[str]] = {}  # why -> where
        for node in nodes:
            try:
                session.client.images.remove(ImageOnNode(node_id=node.id, name=name))
            except (PreconditionError, NoManagerError) as error:
                kept.setdefault(str(error), []).append(node_name(node))
        if not kept and name in built and docker.has_image(name) and (refusal := docker.remove_image(name)):
            kept[refusal] = ["this machine"]
        for why, places in kept.items():
            warn(f"The image {name} stays on {', '.join(places)}: {why}")
        if not kept:
            echo(f"Removed   image   {name}")
