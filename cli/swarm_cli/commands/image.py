"""`swarm-cli image`: the images on the nodes."""

from collections.abc import Iterable

import click
from swarm_api.client.errors import PreconditionError
from swarm_api.image_names import all_names, digest_in, listed_name
from swarm_api.images_pb2 import Image, ImageOnNode, NodeImages

from swarm_cli.actions.list_images import is_unused, list_images
from swarm_cli.actions.push_images import push_images
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, quiet_option, wide_option
from swarm_cli.local.consent import ask
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.render.times import ago, size
from swarm_cli.session import current

_COLUMNS = (
    Column("IMAGE"),
    Column("IMAGE ID"),
    Column("CREATED", rank=2),
    Column("SIZE", right=True),
    Column("IN USE", rank=1),
    Column("NODES", may_wrap=True),
)
_SHORT_ID = slice(7, 19)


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
def list_(repository: str) -> None:
    """List images, with the nodes that have them."""
    rows: dict[tuple[str, str], dict[str, Image]] = {}
    for node in list_images(current()):
        for one in node.images:
            for name in _shown_names(one):
                if repository in ("", name, name.rpartition(":")[0]):
                    rows.setdefault((name, one.id), {})[node.node] = one
    table, listed = Table(_COLUMNS), []
    for (name, image_id), copies in sorted(rows.items()):
        one, in_use = next(iter(copies.values())), not all(map(is_unused, copies.values()))
        cells = (ago(one.created_at), size(one.size_bytes), "yes" if in_use else "no", ", ".join(copies))
        table.add(name, image_id[_SHORT_ID], *cells, of=one)
        listed.append(
            {"name": name, "id": image_id, "size_bytes": one.size_bytes, "in_use": in_use, "nodes": [*copies]}
        )
    current().show({"images": listed}, lambda: table)


@image.command("inspect")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
@format_option
def inspect(names: tuple[str, ...]) -> None:
    """Show images as each node has them."""
    nodes = list_images(current())
    copies = [copy for name in names for copy in _copies(nodes, name)]
    show_objects([NodeImages(node_id=at.node_id, node=at.node, images=[one]) for at, one in copies], current().format)


@image.command("push")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
def push(names: tuple[str, ...]) -> None:
    """Copy images from this machine's Docker engine to all nodes.

    This machine sends the layers that are missing to one node, and the nodes pass them on.
    """
    push_images(current(), names)


@image.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
@click.option("--force", "-f", is_flag=True, help="Also remove images that a rollback would need.")
def remove(names: tuple[str, ...], force: bool) -> None:
    """Remove images from all nodes.

    An image that has other names only loses this one.
    """
    nodes, removed = list_images(current()), []
    for name in names:
        for node, one in _copies(nodes, name):
            has_others = {listed_name(name)} < set(_shown_names(one))
            if one.is_kept and not has_others and not force:
                raise CliError(
                    f"The image {name} is in use by a service, or by an earlier version of one: remove the service, "
                    "or give up the rollback with --force."
                )
            removed.append(_remove(node, name, [name] if has_others else [*one.names, one.engine_id]))
    if not all(removed):
        raise CliError("Not all images were removed.")


@image.command("prune")
@click.option("--all", "-a", "everything", is_flag=True, help="Also remove images that others put on the nodes.")
@click.option("--yes", "-y", "--force", "-f", is_flag=True, help="Do not ask for confirmation; needed in scripts.")
def prune(everything: bool, yes: bool) -> None:
    """Remove unused images that the cluster put on the nodes.

    Images of containers, of services and of their earlier versions stay.
    """
    ask("Unused images will be removed from all nodes, also if no registry has them.", yes=yes)
    for node in list_images(current()):
        for one in node.images:
            if is_unused(one) and (everything or one.is_managed):
                _remove(node, _shown_names(one)[0], [*one.names, one.engine_id])


def _shown_names(one: Image) -> list[str]:
    """The names that people gave it, else what else commands take for it."""
    return [name for name in one.names if not digest_in(name)] or [*one.names] or [*one.digests] or [one.id[_SHORT_ID]]


def _copies(nodes: Iterable[NodeImages], name: str) -> list[tuple[NodeImages, Image]]:
    everywhere = ((node, one) for node in nodes for one in node.images)
    found = [
        (node, one) for node, one in everywhere if listed_name(name) in all_names(one) or name == one.id[_SHORT_ID]
    ]
    if not found:
        raise CliError(f"No node has an image {name}; 'swarm-cli image ls' lists those that they have.")
    return found


def _remove(node: NodeImages, shown: str, names: Iterable[str]) -> bool:
    """Whether the names are gone from the node; a warning says why not."""
    try:
        for name in names:
            current().client.images.remove(ImageOnNode(node_id=node.node_id, name=name))
    except PreconditionError as error:
        warn(f"The image {shown} stays on {node.node}: {error}")
        return False
    echo(f"Removed {shown} from {node.node}")
    return True
