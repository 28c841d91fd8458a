"""Removing images from all nodes, for `image rm`, `image prune` and `down --rmi`."""

from collections.abc import Mapping

from swarm_api.compose.load import Project
from swarm_api.compose.names import built_image
from swarm_api.images.image_names import pinned_digest
from swarm_api.images_pb2 import ImageRemoval, RemoveImagesRequest
from swarm_api.kinds import name_of
from swarm_api.naming import name_in_stack
from swarm_api.project import docker

from swarm_cli.actions.permissions import require
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


def remove_everywhere(session: Session, request: RemoveImagesRequest) -> list[ImageRemoval]:
    """Return what became of each image, after a warning for each node that keeps one or was not asked."""
    removals = session.client.images.remove_everywhere(request)
    for removal in removals:
        for node in removal.nodes:
            if not removal.image:
                warn(f"The images of {node.name} are left out: {node.problem}")
            elif node.problem:
                warn(f"The image {removal.image} stays on {node.name}: {node.problem}")
    return [removal for removal in removals if removal.image]


def pinned_images(session: Session, stack: str) -> dict[str, str]:
    """The pins of a stack's services, by service."""
    return {
        name_of(service): service.spec.task.container.image_pin for service in session.client.services.of_stack(stack)
    }


def remove_images(session: Session, project: Project, pinned: Mapping[str, str], *, only_unnamed: bool) -> None:
    """Remove the images from the nodes, and those that the project builds from this machine, too.

    As in compose, an image that cannot be removed is a warning.  `pinned`: see `pinned_images`.
    """
    request = _removal_of(project, pinned, only_unnamed=only_unnamed)
    if not request.services:
        return
    built = {user.image for user in request.services if user.is_built}
    for removal in remove_everywhere(session, request):
        image = removal.image
        if any(node.problem for node in removal.nodes):
            continue
        if image in built and docker.has_image(image) and (refusal := docker.remove_image(image)):
            warn(f"The image {image} stays on this machine: {refusal}")
        else:
            echo(f"Removed   image   {image}")


def require_removal(session: Session, project: Project, *, only_unnamed: bool) -> None:
    """Raise DeniedError if `remove_images` would be refused."""
    if _removal_of(project, {}, only_unnamed=only_unnamed).services:
        require(session.client, "update", "node", "")


def _removal_of(project: Project, pinned: Mapping[str, str], *, only_unnamed: bool) -> RemoveImagesRequest:
    request = RemoveImagesRequest()
    for short, service in project.services.items():
        is_named, is_built = bool(service.get("image")), bool(service.get("build"))
        if (is_named and not only_unnamed) or (is_built and not is_named):
            name, image = (
                name_in_stack(project.name, short),
                str(service.get("image") or built_image(project.name, short)),
            )
            digest = pinned_digest(image, pinned.get(name, ""))
            request.services.add(service=name, image=image, digest=digest, is_built=is_built)
    return request
