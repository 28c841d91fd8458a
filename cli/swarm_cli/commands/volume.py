"""`swarm-cli volume`: the data of tasks, and the nodes that have them."""

import sys
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from functools import cache
from itertools import chain
from pathlib import Path
from typing import IO

import click
from swarm_api.backups_pb2 import BackupStatus
from swarm_api.client.errors import DeniedError, StreamBrokenError
from swarm_api.control_pb2 import ListVolumesResponse
from swarm_api.kinds import name_of
from swarm_api.naming import LOCAL_VOLUME_DRIVERS, node_name
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.streams.volume_file import DamagedArchiveError, read_archive, write_archive
from swarm_api.types_pb2 import Annotations
from swarm_api.volumes_pb2 import BackupVolumeRequest, RestoreVolumeRequest, VolumeChunk

from swarm_cli.actions.volume_names import full_volume_name, full_volume_names
from swarm_cli.actions.volumes import move_volumes
from swarm_cli.actions.wait import Wait, goes_on_when_interrupted
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import (
    each,
    filter_option,
    is_dangling,
    list_options,
    object_filter,
    reading_options,
    wait_options,
)
from swarm_cli.flags.object_names import NODE, VOLUME
from swarm_cli.flags.param_type import PAIR
from swarm_cli.local.consent import ask
from swarm_cli.local.new_file import new_file
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.transfer import with_progress
from swarm_cli.render.volumes import absences, size_table, volume_table
from swarm_cli.session import current

_Pairs = tuple[tuple[str, str], ...]
_HELD_UP_TIMEOUT_S = 60.0


@click.group()
def volume() -> None:
    """Manage volumes.

    A volume is stored on the node of the first task that uses it. Its tasks run on that node until the volume is moved.
    """


@volume.command("create")
@click.argument("name")
@click.option("--driver", "-d", default="", metavar="DRIVER", help="Volume driver. Default: local.")
@click.option("--opt", "-o", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Driver option.")
@click.option("--label", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Add a label.")
def create(name: str, driver: str, opt: _Pairs, label: _Pairs) -> None:
    """Create a volume.

    Services that mount it get its driver and options.
    """
    spec = VolumeSpec(annotations=Annotations(name=name, labels=dict(label)), driver=driver, driver_opts=dict(opt))
    client = current().client
    echo(name_of(client.volumes.create(spec)))
    with suppress(DeniedError):  # not every user may list nodes
        nodes = client.nodes.list() if driver not in LOCAL_VOLUME_DRIVERS else []
        plugins = {plugin.removesuffix(":latest") for node in nodes for plugin in node.description.engine.plugins}
        if nodes and f"Volume/{driver.removesuffix(':latest')}" not in plugins:
            warn(f"No node reports the driver {driver}; tasks that mount the volume fail until it is installed.")


@volume.command("ls")
@list_options("id", "name", "label", "dangling")
@click.option("--size", "-s", is_flag=True, help="Show the disk usage on each node.")
def list_(filters: dict[str, list[str]], size: bool) -> None:
    """List volumes, with the nodes that have their data.

    A volume is dangling if no service references it. If the cluster takes backups, the last good one is shown.
    """
    client = current().client
    volumes = list(client.volumes.list(object_filter(filters)))
    if (dangling := is_dangling(filters)) is not None:
        unused = {one.id for one in client.volumes.unused(object_filter(filters))}
        volumes = [one for one in volumes if (one.id in unused) == dangling]

    listed_nodes = cache(client.nodes.list)

    def nodes() -> dict[str, str]:
        return {node.id: node_name(node) for node in listed_nodes()}

    if size:
        measured = client.volumes.sizes([one.id for one in volumes]) if volumes else ()
        sizes = sorted(measured, key=lambda one: (one.volume, one.node_id))
        current().show(sizes, lambda: size_table(sizes, nodes()))
    else:
        current().show(
            ListVolumesResponse(volumes=volumes),
            lambda: volume_table(volumes, nodes(), absences(listed_nodes()), _backups(), _services()),
        )


def _services() -> dict[str, Sequence[str]] | None:
    """Return the services that use each volume; None if the user's role does not tell."""
    try:
        return current().client.volumes.services()
    except DeniedError:
        return None


def _backups() -> list[BackupStatus]:
    if not current().stale:  # only a leader lists them
        with suppress(DeniedError):
            return list(current().client.backups.list().backups)
    return []


@volume.command("inspect")
@click.argument("names", nargs=-1, required=True, type=VOLUME, metavar="VOLUME...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on volumes."""
    show_objects([current().client.volumes.get(name) for name in full_volume_names(names)], current().format)


@volume.command("rm")
@click.argument("names", nargs=-1, required=True, type=VOLUME, metavar="VOLUME...")
@click.option("--force", "-f", is_flag=True, help="Also remove volumes with data on a node that is down.")
@click.option("--node", type=NODE, default="", help="Remove only the copy on this node.")
def remove(names: tuple[str, ...], force: bool, node: str) -> None:
    """Remove one or more unused volumes and their data.

    A service that waits for a lost volume then starts with an empty one.
    """
    _remove_all(list(names), force=force, node=node)


@volume.command("prune")
@filter_option(("name", "label"), has_short=False)
@click.option("--yes", "-y", "--force", "-f", is_flag=True, help="Do not prompt for confirmation.")
@click.option("--all", "-a", "named", is_flag=True, help="Delete named volumes; without it they are only listed.")
def prune(filters: dict[str, list[str]], yes: bool, named: bool) -> None:
    """Remove unused volumes and their data.

    A volume is unused if no service references it. Nothing is deleted without --all, not even anonymous volumes.
    Volumes that stand for a folder, such as ./data, are kept.
    """

    def unused() -> list[str]:
        return [name_of(one) for one in current().client.volumes.unused(object_filter(filters))]

    if not (names := unused()):
        echo("No volume is unused.", err=True)
    elif not named:
        echo(f"No service names {', '.join(names)}. Nothing was deleted: named volumes need --all.", err=True)
    else:
        ask(f"This deletes the data of {', '.join(names)}.", yes=yes)
        _remove_all([name for name in unused() if name in names], force=False)  # the answer may have taken long


def _remove_all(names: list[str], *, force: bool, node: str = "") -> None:
    def act(name: str) -> None:
        removals = current().client.removals
        for volume_id in removals.delete_volumes([name], force=force, node=node, warn=warn):
            with goes_on_when_interrupted():
                removals.wait_for_volume(volume_id, _HELD_UP_TIMEOUT_S, one_copy=bool(node))
        echo(name)

    each(names, "removal", act)


@volume.command("move")
@click.argument("names", nargs=-1, type=VOLUME, metavar="VOLUME...")
@click.argument("node", type=NODE)
@click.option(
    "--from",
    "--from-node",
    "source",
    type=NODE,
    default="",
    help="Node to move from, if the volume has data on several.",
)
@ignore_budget_option
@wait_options
def move(
    names: tuple[str, ...], node: str, source: str, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Move volumes, and the tasks that use them, to another node.

    The tasks stop, the data is copied and verified, and the tasks start on NODE. If the move fails, they restart on the
    original node.
    """
    if not names:  # click would say that VOLUME is missing
        raise click.UsageError(f"Name the volume and then the node, as in 'swarm-cli volume move {node} NODE'")
    names = tuple(full_volume_names(names))
    move_volumes(current(), names, node, source, Wait(detach, quiet, timeout_s), ignore_budget=ignore_budget)
    echo("\n".join(names))


@volume.command("cancel")
@click.argument("name", type=VOLUME, metavar="VOLUME")
def cancel(name: str) -> None:
    """Cancel a volume move; its tasks restart on the original node."""
    name = full_volume_name(name)
    current().client.volumes.cancel_move(name)
    echo(name)


@volume.command("backup")
@click.argument("name", type=VOLUME, metavar="VOLUME")
@click.argument("file", type=click.Path(allow_dash=True))
@click.option("--node", type=NODE, default="", help="Node to back up from, if the volume has data on several.")
@click.option(
    "--live",
    is_flag=True,
    help="Allow files to change during the backup; a database may not recover from such a backup.",
)
@click.option("--force", "-f", is_flag=True, help="Replace FILE if it exists.")
@click.option("--removed", is_flag=True, help="Save the files that deploys have removed or overwritten there instead.")
def backup(name: str, file: str, node: str, live: bool, force: bool, removed: bool = False) -> None:
    """Back up a volume to a .tar.gz file.

    The backup is consistent: the command fails if a file changes during the backup. FILE may be - for standard output.
    """
    if file == "-" and sys.stdout.isatty():
        raise InputError("A backup is not written to a terminal; name a file, or redirect the output.")
    name = full_volume_name(name)
    with nullcontext(sys.stdout.buffer) if file == "-" else new_file(Path(file), force=force) as target:
        request = BackupVolumeRequest(volume=name, node=node, live=live, removed=removed)
        chunks = current().client.volumes.backup(request)
        write_archive(with_progress(chunks, "Received", VolumeChunk.ByteSize), target)
    if file != "-":
        echo(f"Saved the {'removed files of' if removed else 'volume'} {name} to {file}.")


@volume.command("restore")
@click.argument("name", type=VOLUME, metavar="VOLUME")
@click.argument("file", type=click.File("rb"))
@click.option(
    "--node", type=NODE, default="", help="Node to restore to; required unless the volume has data on exactly one."
)
@click.option("--force", "-f", is_flag=True, help="Replace the volume's existing files.")
@click.option(
    "--from",
    "--from-node",
    "source",
    type=NODE,
    default="",
    help="Node whose lost copy to replace, if there are several.",
)
def restore(name: str, file: IO[bytes], node: str, source: str, force: bool) -> None:
    """Restore a .tar.gz file into a volume that no task uses.

    The volume is created if it is missing. The restore is atomic. FILE may be - for standard input.

    If the volume is lost or its node is down, name another with --node. Its tasks start there when all files are on
    disk.
    """
    name = full_volume_name(name)
    client, chunks = current().client, with_progress(read_archive(file), "Sent", VolumeChunk.ByteSize)
    try:
        first = next(chunks)  # a file that is not a backup creates no volume
        request = RestoreVolumeRequest(volume=name, node=node, source=source, replace=force)
        for warning in client.volumes.restore(request, chain([first], chunks)):
            warn(warning)
    except DamagedArchiveError as error:
        raise CliError(str(error)) from error
    except StreamBrokenError as error:
        raise CliError(
            f"The restore was interrupted, and {name} has all old files or all new ones; run the command again. {error}"
        ) from error
    echo(name)
