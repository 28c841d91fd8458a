"""`swarm-cli image`: the images on the nodes."""

import re
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

import click
from swarm_api.client.errors import PreconditionError
from swarm_api.images.image_names import all_names, digest_in, listed_name, parse_image
from swarm_api.images_pb2 import Image, ImageOnNode, NodeImages
from swarm_api.naming import node_name
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_cli.actions.list_images import is_unused, list_images
from swarm_cli.actions.push_images import push_images
from swarm_cli.errors import CliError
from swarm_cli.flags.common import each, filter_option, format_option, is_dangling, quiet_option, wide_option
from swarm_cli.local import docker
from swarm_cli.local.consent import ask
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.template import is_template, print_with, scope_of
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago, size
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
_ID = re.compile("(?:sha256:)?([0-9a-f]+)")
_MIN_ID_DIGITS = 4  # `db` is a name, even if no image has it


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
        shown_id = image_id if no_trunc else image_id[_SHORT_ID]
        table.add(name if is_whole else _shortened(name), shown_id, *cells, of=listed[-1])
    session.show({"images": listed}, lambda: table)


def _rows(nodes: Sequence[NodeImages]) -> dict[tuple[str, str], dict[str, Image]]:
    """By name and id, the copy of each node that has the name; also of those where another name is shown for it."""
    copies = [(node.node, one) for node in nodes for one in node.images]
    rows: dict[tuple[str, str], dict[str, Image]] = {
        (name, one.id): {} for _, one in copies for name in _shown_names(one)
    }
    for node, one in copies:
        for name in {*_shown_names(one), *all_names(one)}:
            rows.get((name, one.id), {})[node] = one
    return rows


def _matches(name: str, patterns: Iterable[str]) -> bool:
    forms = (name, _shortened(name), parse_image(name).repository)
    return any(pattern == form or fnmatchcase(form, pattern) for pattern in patterns for form in forms)


@image.command("inspect")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
@format_option
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on images, for each node."""
    nodes = list_images(current())
    copies = [copy for name in names for copy in _copies(nodes, name)]
    if is_template(form := current().format):
        print_with(form, [scope_of(one, {"node": at.node, "node_id": at.node_id}) for at, one in copies])
    else:
        show_objects([NodeImages(node_id=at.node_id, node=at.node, images=[one]) for at, one in copies], form)


@image.command("push")
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...")
def push(names: tuple[str, ...]) -> None:
    """Copy images from this machine's Docker engine to all nodes.

    This machine sends the layers that are missing to one node, and the nodes pass them on.
    """
    for name in names:
        if _ID.fullmatch(name) and docker.image_id(name) and not docker.image_id(f"{name}:latest"):
            raise CliError(f"{name} is an ID, but nodes need a name; give it one with 'docker tag {name} NAME'.")
    push_images(current(), names)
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
    nodes = list_images(current())

    def remove_one(name: str) -> None:
        removed = []
        for node, one in _copies(nodes, name):
            own = next((whole for whole in one.names if listed_name(name) in (whole, _shortened(whole))), "")
            has_others = own and set(_shown_names(one)) - {own}
            if one.is_kept and (not has_others or digest_in(own)) and not force:
                raise CliError(
                    f"The image {name} is in use by a service, or by an earlier version of one: remove the service, "
                    "or give up the rollback with --force."
                )
            removed.append(_remove(node, name, [own] if has_others else [*one.names, one.engine_id], force=force))
            if has_others and removed[-1]:
                one.names.remove(own)  # the next name may be its last
        if not all(removed):
            raise CliError(f"The image {name} was not removed from all nodes.")

    each(names, "removal", remove_one)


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
    unused = [(node, one) for node in list_images(current()) for one in node.images if is_unused(one)]
    chosen = [(node, one) for node, one in unused if everything or one.is_managed]
    for node, one in chosen:
        _remove(node, _shortened(_shown_names(one)[0]), [*one.names, one.engine_id])
    if not unused:
        echo("No image is unused.", err=True)
    elif not chosen:
        echo("Nothing was removed: images that others put on the nodes need --all.", err=True)


def _shown_names(one: Image) -> list[str]:
    """The names that people gave it, else what else commands take for it."""
    return [name for name in one.names if not digest_in(name)] or [*one.names] or [*one.digests] or [one.id[_SHORT_ID]]


def _shortened(name: str) -> str:
    """The name with 12 digits of its digest; commands take that, too."""
    return re.sub("(?<=sha256[-:][0-9a-f]{12})[0-9a-f]{52}$", "", name)


def _copies(nodes: Iterable[NodeImages], name: str) -> list[tuple[NodeImages, Image]]:
    """The images with this name, else those whose id begins so."""
    everywhere, listed = [(node, one) for node in nodes for one in node.images], listed_name(name)
    found = [(node, one) for node, one in everywhere if listed in (*all_names(one), *map(_shortened, all_names(one)))]
    if not found and (given := _ID.fullmatch(name)) and len(given[1]) >= _MIN_ID_DIGITS:
        found = [(node, one) for node, one in everywhere if one.id.startswith(f"sha256:{given[1]}")]
        if len({one.id for _, one in found}) > 1:
            raise CliError(f"The IDs of several images begin with {name}; give more digits.")
    if not found:
        known = sorted({_shortened(shown) for _, one in everywhere for shown in _shown_names(one)})
        other_tags = [one for one in known if parse_image(one).repository == parse_image(listed).repository]
        hint = f"; there is {', '.join(other_tags[:3])}." if other_tags else did_you_mean(name, known)
        raise CliError(f"No node has an image {name}" + (hint or "; 'swarm-cli image ls' lists those that they have."))
    return found


def _remove(node: NodeImages, shown: str, names: Iterable[str], *, force: bool = False) -> bool:
    """Whether the names are gone from the node; a warning says why not."""
    try:
        for name in names:
            current().client.images.remove(ImageOnNode(node_id=node.node_id, name=name), force=force)
    except PreconditionError as error:
        warn(f"The image {shown} stays on {node.node}: {error}")
        return False
    echo(f"Removed {shown} from {node.node}")
    return True
