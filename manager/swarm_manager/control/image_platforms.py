"""Keeps the platforms of a service's images, and refuses an image that none of its nodes can run."""

from collections.abc import Iterable, Sequence

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Node, Service
from swarm_api.spec.platforms import can_run, platform_names
from swarm_api.types_pb2 import Platform, Remedy

from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.schedule.image_platforms import image_digest, image_platforms
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError


def record_platforms(view: View, service: Service, learned: Sequence[Platform]) -> None:
    """Add what has been `learned` about a service's image, and forget the images that it cannot return to."""
    task = service.spec.task
    sources = view.services.values() if task.one_off else [service]  # a run has the image of another service
    known = {image.digest: list(image.platforms) for source in sources for image in source.image_platforms}
    if learned:
        known[image_digest(task)] = list(learned)
    if not known:
        return
    specs = (service.spec, service.previous_spec, service.canary.stable, *(old.spec for old in service.history))
    del service.image_platforms[:]
    for digest in sorted(known.keys() & {image_digest(spec.task) for spec in specs}):
        service.image_platforms.add(digest=digest, platforms=known[digest])
    if learned:
        allowed = filter(NodeRules(service).allow, view.nodes.values())
        require_runnable(f"{task.container.image} of {name_of(service)}", image_platforms(service, task), allowed)


def require_runnable(image: str, platforms: Sequence[Platform], nodes: Iterable[Node]) -> None:
    """Raise RefusedError if there are nodes, and none of them can run an image for these platforms."""
    machines = []
    for node in nodes:
        if can_run(node.description.platform, platforms):
            return
        machines.append(node.description.platform)
    if machines:
        wanted = platform_names(machines[:1])
        raise RefusedError(
            f"The image {image} is for {platform_names(platforms)}, but the nodes that could take it are "
            f"{platform_names(machines)}",
            Remedy(
                action=f"Use an image for {wanted}.",
                cli=f"build it with 'docker build --platform {wanted}', or with 'platform: {wanted}' in a compose file",
            ),
        )
