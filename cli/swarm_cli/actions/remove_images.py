"""Removing the images of a project, for `down --rmi`."""

from swarm_api.client.errors import NoManagerError, PreconditionError
from swarm_api.compose.load import Project
from swarm_api.compose.names import built_image
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.naming import node_name

from swarm_cli.local import docker
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


def remove_images(session: Session, project: Project, *, only_unnamed: bool) -> None:
    """Remove the images from the nodes, and those that the project builds from this machine, too.

    As in compose, an image that cannot be removed is a warning.
    """
    images = [
        (str(service.get("image") or built_image(project.name, short)), service)
        for short, service in project.services.items()
        if (not only_unnamed if service.get("image") else service.get("build"))
    ]
    built = {name for name, service in images if service.get("build")}
    nodes = session.client.nodes.list()
    for name in sorted(dict(images)):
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
