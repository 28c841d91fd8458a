"""Functions of release 0.2 that no command uses. `swarm_cli.former_names` keeps them importable where they were."""

from collections.abc import Collection, Mapping

from swarm_api.client.errors import DeniedError, NotFoundError, PreconditionError
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, ObjectKind, Service
from swarm_api.project.dockerfile import Dockerfile
from swarm_api.types_pb2 import NODE_STATE_DOWN

from swarm_cli.actions.wait import Wait, wait_until_stopped
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import each
from swarm_cli.render.output import echo, warn
from swarm_cli.render.stacks import show_changes
from swarm_cli.session import Session, current

_REMOVAL_TIMEOUT_S = 60.0


def remove(
    session: Session,
    stack: str,
    *,
    detach: bool,
    timeout_s: float,
    grace_s: int | None = None,
    keep: Collection[str] = (),
) -> None:
    """Remove a stack, print what is removed, and wait until its containers are gone."""
    changes = session.client.stacks.remove(stack, grace_s=grace_s, keep=keep)
    show_changes(changes)
    ids = [removed.id for removed in changes if removed.kind == ObjectKind.OBJECT_KIND_SERVICE]
    wait_until_stopped(session, ids, Wait(detach, timeout_s=timeout_s))


def remove_volume(session: Session, name: str, *, force: bool = False) -> None:
    """Delete a volume and its data; with `force` also if a node cannot be asked."""
    removals = session.client.removals
    try:
        for volume_id in removals.delete_volumes([name], force=force, warn=warn):
            removals.wait_for_volume(volume_id, _REMOVAL_TIMEOUT_S)
    except PreconditionError as error:
        raise CliError(str(error)) from error


def scale_one(name: str, replicas: int) -> Service:
    """Set a service's replicas, and say so."""
    scaled = _changed(name, "scale", replicas=replicas)
    echo(f"{name} scaled to {replicas}")
    return scaled


def change(names: tuple[str, ...], verb: str, **options: int | None) -> list[str]:
    """Call this method of the client for each service, and return their ids."""
    ids: list[str] = []

    def act(name: str) -> None:
        service = _changed(name, verb, **options)
        echo(service.spec.annotations.name)
        ids.append(service.id)

    each(names, verb, act)
    return ids


def name_if_down(session: Session, node_id: str) -> str:
    """Return the name of a node that is down, if the user may see it; otherwise nothing."""
    try:
        node = session.client.nodes.get(node_id) if node_id else Node()
    except (DeniedError, NotFoundError):
        return ""
    return node_name(node) if node.status.state == NODE_STATE_DOWN else ""


def base_images(dockerfile: str, args: Mapping[str, str]) -> set[str]:
    """Return the images that a Dockerfile reads."""
    return Dockerfile(dockerfile, args).all_images()


def _changed(name: str, verb: str, **options: int | None) -> Service:
    try:
        service: Service = getattr(current().client.services, verb)(name, **options)
    except ValueError as error:
        raise InputError(str(error)) from error
    return service
