"""Which images belong to services, and so to those who may see them."""

from collections.abc import Iterable

from swarm_api.images.image_names import SPARE_PREFIX, digest_in, listed_name, needed_images, parse_image, spare_name
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import TaskSpec


def named_by(specs: Iterable[TaskSpec]) -> set[str]:
    """The names and ids under which nodes may have the images of these specs."""
    names = set()
    for container in (spec.container for spec in specs if spec.container.image):
        names |= {container.image, *needed_images(container), *filter(None, map(spare_name, needed_images(container)))}
    return {*map(listed_name, names), *filter(None, map(digest_in, names))}


def versions_of(service: Service) -> list[TaskSpec]:
    """Return the task specs of all kept versions of the service."""
    specs = (service.spec, service.previous_spec, service.canary.stable, *(one.spec for one in service.history))
    return [spec.task for spec in specs]


def own_names(names: Iterable[str], own: set[str]) -> list[str]:
    """Return the names in the repositories of `own`. Another team may have given the same image a name, too."""
    repositories = {parse_image(name).repository for name in own if not name.startswith(SPARE_PREFIX)}
    return [name for name in names if name in own or parse_image(name).repository in repositories]
