"""Removing the images of a project, for `down --rmi`."""

from collections.abc import Mapping

from swarm_api.client.errors import NoManagerError, PreconditionError
from swarm_api.compose.load import Project
from swarm_api.compose.names import built_image
from swarm_api.images.image_names import local_name, pinned_name
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.kinds import name_of
from swarm_api.naming import name_in_stack, node_name

from swarm_cli.actions.pin_images import Pins
from swarm_cli.local import docker
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


def pinned_images(session: Session, stack: str) -> dict[str, str]:
    """What nodes call the images of a stack's services, by service."""
    services = session.client.services.of_stack(stack)
    return {name_of(one): local_name(one.spec.task.container) for one in services if one.spec.task.container.image_pin}


def remove_images(session: Session, project: Project, pinned: Mapping[str, str], *, only_unnamed: bool) -> None:
    """Remove the images from the nodes, and those that the project builds from this machine, too.

    As in compose, an image that cannot be removed is a warning.  `pinned`: see `pinned_images`.
    """
    pins, built = Pins(session), set()
    images: dict[str, set[str]] = {}  # the names that each has on nodes
    for short, service in project.services.items():
        if not only_unnamed if service.get("image") else service.get("build"):
            name, full = (
                str(service.get("image") or built_image(project.name, short)),
                name_in_stack(project.name, short),
            )
            images.setdefault(name, {name}).update((pinned.get(full, name), pinned_name(name, pins.noted(full, name))))
            pins.forget(full)
            if service.get("build"):
                built.add(name)
                images[name] |= pins.unneeded_pins(name)  # earlier builds
    nodes = session.client.nodes.list()
    for name in sorted(images):
        kept: dict[str, list[str]] = {}  # why -> where
        for node in nodes:
            try:
                for local in sorted(images[name]):
                    session.client.images.remove(ImageOnNode(node_id=node.id, name=local))
            except (PreconditionError, NoManagerError) as error:
                kept.setdefault(str(error), []).append(node_name(node))
        if not kept and name in built and docker.has_image(name) and (refusal := docker.remove_image(name)):
            kept[refusal] = ["this machine"]
        for why, places in kept.items():
            warn(f"The image {name} stays on {', '.join(places)}: {why}")
        if not kept:
            echo(f"Removed   image   {name}")
