"""`swarm-cli image`: the images on the nodes."""

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

import click
from swarm_api.images.checks import registry_word
from swarm_api.images.image_names import all_names, parse_image
from swarm_api.images.listing import (
    ID_PREFIX,
    SHORT_ID,
    UnknownImageError,
    copies_of,
    is_unused,
    short_name,
    shown_names,
)
from swarm_api.images_pb2 import Image, ImageRemoval, NodeImages, RemoveImagesRequest
from swarm_api.naming import node_name
from swarm_api.project import docker, push_image
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_cli.actions.list_images import list_images
from swarm_cli.actions.remove_images import remove_everywhere
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import each, filter_option, format_option, is_dangling, quiet_option, wide_option
from swarm_cli.local.consent import ask
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.project_events import show_event
from swarm_cli.render.template import is_template, print_with, scope_of
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago
from swarm_cli.session import current

_COLUMNS = (
    Column("IMAGE"),
    Column("IMAGE ID"),
    Column("CREATED", rank=2),
    Column("SIZE", right=True),
    Column("IN USE", rank=1),
    Column("NODES", may_wrap=True),
)


@click.group()
def image() -> None:
    """Manage the images on the nodes.

    No registry is needed: a node that lacks the image of a task fetches it from other nodes.
    """


@image.command("ls")
@click.argument("repository", default="", metavar="[REPOSITORY[:TAG]]")
@format_option
@quiet_option
@wide_option
@filter_option(("reference", "node", "dangling"))
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
def list_(repository: str, filters: dict[str, list[str]], no_trunc: bool) -> None:
    """List images, with the nodes that have them.

    REPOSITORY may be a pattern, such as 'shop-*'. A tag 'sha256-...' is the digest that a service was pinned to. An
    image is IN USE if a container, a service or an earlier version of a service uses it.
    """
    session, dangling = current(), is_dangling(filters)
    node_ids = {session.client.nodes.get(name).id for name in filters.get("node", ())}
    nodes = [node for node in list_images(session) if not node_ids or node.node_id in node_ids]
    is_whole = no_trunc or session.quiet or session.format != "table"
    table, listed = Table(_COLUMNS), []
    for (name, image_id), copies in sorted(_rows(nodes).items()):
        one, in_use = next(iter(copies.values())), not all(map(is_unused, copies.values()))
        is_wanted = _matches(name, [repository or "*"]) and _matches(name, filters.get("reference", ["*"]))
        if not is_wanted or dangling == bool(one.names):
            continue
        before, _, tag = name.rpartition(":") if name in one.names else ("", "", "")
        row = {"name": name, "repository": before, "tag": tag, "id": image_id, "size_bytes": one.size_bytes}
        listed.append(row | {"in_use": in_use, "nodes": [*copies]})
        cells = (ago(one.created_at), size(one.size_bytes), "yes" if in_use else "no", ", ".join(copies))
        shown_id = image_id if no_trunc else image_id[SHORT_ID]
        table.add(name if is_whole else short_name(name), shown_id, *cells, of=listed[-1])
    session.show({"images": listed}, lambda: table)


def _rows(nodes: Sequence[NodeImages]) -> dict[tuple[str, str], dict[str, Image]]:
    """By name and id, the copy of each node that has the name; also of those where another name is shown for it."""
    copies = [(node.node, one) for node in nodes for one in node.images]
    rows: dict[tuple[str, str], dict[str, Image]] = {
        (name, one.id): {} for _, one in copies for name in shown_names(one)
    }
    for node, one in copies:
        for name in {*shown_names(one), *all_names(one)}:
            rows.get((name, one.id), {})[node] = one
    return rows


def _matches(name: str, patterns: Iterable[str]) -> bool:
    forms = (name, short_name(name), parse_image(name).repository)
    return any(pattern == form or fnmatchcase(form, pattern) for pattern in patterns for form in forms)


@image.command("inspect")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
@format_option
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on images, for each node."""
    nodes = list_images(current())
    try:
        copies = [copy for name in names for copy in copies_of(nodes, name)]
    except UnknownImageError as error:
        raise CliError(str(error)) from error
    if is_template(form := current().format):
        print_with(form, [scope_of(one, {"node": at.node, "node_id": at.node_id}) for at, one in copies])
    else:
        show_objects([NodeImages(node_id=at.node_id, node=at.node, images=[one]) for at, one in copies], form)


@image.command("check")
@click.argument("services", nargs=-1, metavar="[SERVICE]...")
@format_option
def check_tags(services: tuple[str, ...]) -> None:
    """Ask registries now whether they have newer images.

    The cluster does this once a day by itself. It deploys nothing, and the exit code is 0 whatever it finds. Built,
    pushed and local images, and those named by a digest, are left out. Default: all services that you may update.
    """
    checked = current().client.images.check(services)
    table, rows = Table([Column("SERVICE"), Column("IMAGE"), Column("REGISTRY")]), []
    for found in checked:
        row = {"service": found.service, "image": found.image, "registry": registry_word(found.check)}
        rows.append(row | {"digest": found.check.digest, "problem": found.check.problem})
        table.add(*row.values(), of=rows[-1])
    current().show({"images": rows}, lambda: table)
    for problem in dict.fromkeys(f"{found.image}: {found.check.problem}" for found in checked if found.check.problem):
        warn(f"No answer about {problem} Try again later, or renew the login with 'swarm-cli registry login'.")
    for command in dict.fromkeys(found.remedy.cli for found in checked if found.remedy.cli):
        echo(f"To deploy what is newer, {command}.", err=True)
    if not checked:
        echo("No registry was asked: built, pushed and local images, and those with a digest, are left out.", err=True)


@image.command("push")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
def push(names: tuple[str, ...]) -> None:
    """Copy images from this machine's Docker engine to all nodes.

    This machine sends the layers that are missing to one node, and the nodes pass them on.
    """
    for name in names:
        if ID_PREFIX.fullmatch(name) and docker.image_id(name) and not docker.image_id(f"{name}:latest"):
            raise InputError(f"{name} is an ID, but nodes need a name; give it one with 'docker tag {name} NAME'.")
    for name in names:
        push_image(current().client, name, progress=show_event)
    missed = sorted(node_name(one) for one in current().client.nodes.list() if one.status.state != NODE_STATE_READY)
    if missed:
        warn(f"Nodes that are not ready were left out: {', '.join(missed)}; push again when they are back.")


@image.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
@click.option("--force", "-f", is_flag=True, help="Also remove images that are kept for a rollback or a stopped task.")
def remove(names: tuple[str, ...], force: bool) -> None:
    """Remove images from all nodes.

    An image with several tags is only untagged. Specify its ID or an ID prefix to remove all tags.
    """
    removals = {removal.image: removal for removal in _remove(RemoveImagesRequest(names=names, force=force))}

    def check(name: str) -> None:
        if removals[name].refusal or any(node.problem for node in removals[name].nodes):
            raise CliError(removals[name].refusal or f"The image {name} was not removed from all nodes.")

    each(names, "removal", check)


@image.command("prune")
@click.option(
    "--all", "-a", "everything", is_flag=True, help="Also remove unused images that the cluster does not manage."
)
@click.option("--yes", "-y", "--force", "-f", is_flag=True, help="Do not prompt for confirmation.")
def prune(everything: bool, yes: bool) -> None:
    """Remove unused images that the cluster manages.

    Images used by containers, services or earlier versions of services are kept.
    """
    whose = ", also those that were built or loaded by hand," if everything else " that the cluster brought"
    ask(f"Unused images{whose} will be removed from all nodes, even if no registry has them.", yes=yes)
    which = RemoveImagesRequest.PRUNE_ALL if everything else RemoveImagesRequest.PRUNE_MANAGED
    unused = _remove(RemoveImagesRequest(prune=which))
    if not unused:
        echo("No image is unused.", err=True)
    elif all(removal.refusal for removal in unused):
        echo("Nothing was removed: images that others put on the nodes need --all.", err=True)


def _remove(request: RemoveImagesRequest) -> list[ImageRemoval]:
    removals = remove_everywhere(current(), request)
    for removal in removals:
        for node in removal.nodes:
            if not node.problem:
                echo(f"Removed {removal.image} from {node.name}")
    return removals
