"""`swarm-cli system`: the disks of the nodes."""

import click
from swarm_api.images.listing import is_unused
from swarm_api.text.sizes import size

from swarm_cli.actions.list_images import list_images
from swarm_cli.flags.common import format_option, wide_option
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

_SIZES = ("DISK", "FREE", "IMAGES", "RECLAIMABLE", "VOLUMES")


@click.group()
def system() -> None:
    """Show the disk usage of the nodes."""


@system.command("df")
@format_option
@wide_option
def disk_usage() -> None:
    """Show Docker's disk usage on each node.

    Shared layers count once for each image. RECLAIMABLE is the size of the images that 'image prune' removes. VOLUMES
    is the size of the cluster's plain volumes that you can access.
    """
    table, listed = Table((Column("NODE"), *(Column(title, right=True) for title in _SIZES))), []
    volumes = list(current().client.volumes.sizes())
    for node in list_images(current()):
        sizes = (
            node.disk.size_bytes,
            node.disk.free_bytes,
            sum(one.size_bytes for one in node.images),
            sum(one.size_bytes for one in node.images if one.is_managed and is_unused(one)),
            sum(one.size_bytes for one in volumes if one.node_id == node.node_id),
        )
        table.add(node.node, *map(size, sizes))
        listed.append(
            {"node": node.node, **{f"{title.lower()}_bytes": n for title, n in zip(_SIZES, sizes, strict=True)}}
        )
    current().show({"nodes": listed}, lambda: table)
