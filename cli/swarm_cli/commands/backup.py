"""`backup` and `restore`: the cluster's state in one encrypted file, and a cluster made from it."""

import contextlib
import io
import stat
import sys
from pathlib import Path

import click
from google.protobuf.duration_pb2 import Duration
from swarm_api import defaults
from swarm_api.backup_pb2 import BackupHead
from swarm_api.epochs import epoch_of
from swarm_api.kinds import name_of
from swarm_api.node_pb2 import RestoreRequest
from swarm_api.syntax.quantities import parse_duration
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import NodeAvailability

from swarm_cli.commands.cluster import (
    advertised,
    availability_option,
    config_option,
    data_path_option,
    default_address,
    listen_option,
    refuse_second,
    with_port,
)
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import format_option
from swarm_cli.flags.param_type import ParamType
from swarm_cli.local.daemon import Daemon, local_node_id
from swarm_cli.local.new_file import new_file
from swarm_cli.local.password import passphrase_option, passphrases_to_try, read_passphrase
from swarm_cli.local.target_access import read_target, target_options
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo, warn
from swarm_cli.render.runs import moment
from swarm_cli.session import current

_RESTORE_S = 180.0
_NO_VOLUME_DATA = "It holds no volume data; 'swarm-cli backups ls' shows their backups."
_SHOWN = ("service", "stack", "network", "secret", "config", "node", "task")


@click.command()
@click.argument("file", metavar="FILE|-")
@passphrase_option
@click.option("--force", "-f", is_flag=True, help="Replace an existing file.")
@click.option("--check", is_flag=True, help="Verify an existing backup and show what it contains.")
@format_option
def backup(file: str, passphrase_file: str | None, force: bool, check: bool) -> None:
    """Back up the cluster's state to an encrypted file (-: stdout).

    The backup is a consistent snapshot of services, networks, secrets, configs, stacks, nodes, tokens, settings and the
    cluster's certificate authority; the cluster keeps running during the backup. Store the passphrase separately: the
    file cannot be restored without it, and anyone who has both can join your cluster. Use 'swarm-cli cluster restore'
    to create a cluster from the file.

    The file holds no volume data. For those, use 'swarm-cli backups run' or 'swarm-cli volume backup VOLUME FILE'.
    """
    from swarm_api.security.backup_file import write_backup

    if check:
        head, _ = _open_backup(file, passphrases_to_try(passphrase_file))
        said = f"{file} is complete: {_contents(head)}."
    else:
        if file == "-" and sys.stdout.isatty():
            raise InputError("A backup is binary data: name a file, or pipe it.")
        client = current().client
        _warn_of_name(file)
        opened = contextlib.nullcontext(sys.stdout.buffer) if file == "-" else new_file(Path(file), force=force)
        with opened as target:  # first: without it there is no need to ask for a passphrase
            passphrase = read_passphrase(passphrase_file, is_new=True)
            if not passphrase.decode(errors="surrogateescape").isprintable():
                warn("The passphrase is not one line of UTF-8 text, so it cannot be typed; keep an exact copy of it.")
            head, state = client.backup()
            target.writelines(write_backup(head, state, passphrase))
            target.flush()
        said = f"Backed up to {'standard output' if file == '-' else file}: {_contents(head)}."
    if current().format != "table" and (check or file != "-"):
        print_document(head, current().format)
    else:
        echo(f"{said} {_NO_VOLUME_DATA}", err=file == "-" and not check)


def _warn_of_name(file: str) -> None:
    """Warn if the file's name suggests that a command for volumes was meant."""
    from swarm_api.client import ClientError

    from swarm_cli.commands.backups import backups

    taken = f"{file!r} is taken as the name of a file for the cluster's state"
    if file in backups.commands or file == "list":
        warn(f"{taken}; the commands for volumes begin with 'swarm-cli backups'.")
        return
    name = Path(file).name
    stems = {name, name.partition(".")[0]}
    with contextlib.suppress(ClientError):  # a user who may take a backup need not be allowed to list volumes
        for volume in map(name_of, current().client.volumes.list()):
            if volume in stems or volume.endswith(f"_{file}"):
                warn(f"{taken}; to save the volume, run 'swarm-cli volume backup {volume} FILE'.")
                return


def read_backup(file: str, passphrase: bytes) -> BackupHead:
    """The head of a backup, which is read to its end; InputError or CliError if any part is damaged."""
    return _open_backup(file, [passphrase])[0]


def _open_backup(file: str, passphrases: list[bytes]) -> tuple[BackupHead, bytes]:
    """Return the head of a backup, and the passphrase that opens it."""
    from swarm_api.security import backup_file

    try:
        with contextlib.nullcontext(sys.stdin.buffer) if file == "-" else Path(file).open("rb") as opened:
            usual, *older = passphrases
            source = io.BytesIO(opened.read()) if older and not opened.seekable() else opened
            for passphrase in older:
                with contextlib.suppress(backup_file.BackupFileError):
                    return backup_file.read_backup(source, passphrase)[0], passphrase
                source.seek(0)
            return backup_file.read_backup(source, usual)[0], usual
    except OSError as error:
        raise InputError(f"The backup {file} cannot be read: {error.strerror}.") from error
    except backup_file.BackupFileError as error:
        raise CliError(f"{file}: {error}") from error


def _for_data(volume: str | None) -> str:
    """Point to the command that users of `restore` usually mean."""
    return f"to restore a volume or data folder, run 'swarm-cli backups restore {volume or 'VOLUME'}'"


def _why_no_file(name: str | None) -> str:
    """Say why this cannot name a backup file, or return "". It is not opened, since it may be a pipe."""
    if name == "-":
        return ""
    try:
        mode = Path(name or ".").stat().st_mode
    except OSError as error:
        return str(error.strerror)
    return "It is a folder" if stat.S_ISDIR(mode) else ""


def _contents(head: BackupHead) -> str:
    counts = ", ".join(f"{head.objects[kind]} {kind}{'' if head.objects[kind] == 1 else 's'}" for kind in _SHOWN)
    taken = f"{moment(head.taken_at)} UTC"
    return (
        f"cluster {head.cluster_name or 'default'} ({head.cluster_id}) as of {taken}, version {head.index}, epoch "
        f"{epoch_of(head.term)}, by raftswarm {head.raftswarm_version}: {counts}"
    )


@click.command()
@click.argument("file", required=False)
@click.option("--from", "url", default="", metavar="URL", help="Restore from a backup target instead of a file.")
@click.option("--snapshot", default="", metavar="ID", help="The target's snapshot of the state. Default: the latest.")
@click.option(
    "--rehearsal",
    is_flag=True,
    help="Only try the restore: write to no target, and let nothing reach outside. Automatic if the original runs.",
)
@passphrase_option
@target_options
@click.option(
    "--advertise-address",
    "--advertise-addr",
    metavar="HOST[:PORT]",
    help="Address to advertise to other nodes. Default: the default route's address.",
)
@listen_option
@data_path_option
@availability_option
@click.option(
    "--wait-for-nodes",
    type=ParamType("duration", parse_duration),
    default=f"{defaults.NODES_DUE_AFTER_S:.0f}s",
    show_default=True,
    metavar="DURATION",
    help="Time to wait for the old nodes before rescheduling their tasks.",
)
@config_option
@format_option
def restore(
    file: str | None,
    passphrase_file: str | None,
    advertise_address: str | None,
    listen_address: str,
    data_path_address: str,
    availability: str,
    wait_for_nodes: Duration,
    config_file: str | None,
    url: str = "",
    snapshot: str = "",
    rehearsal: bool = False,
    **access: str,
) -> None:
    """Restore a cluster, with this machine as its only manager.

    The new cluster has the identity of the old one, so the old nodes can rejoin with their containers: run 'swarm-cli
    rejoin HOST:PORT' on each. Old managers rejoin as workers. Keep old managers that do not rejoin switched off.

    While the old cluster still runs with a quorum, the new one is only a rehearsal.
    """
    session = current()
    node_id = local_node_id(session)
    if node_id and not url and _why_no_file(file):
        raise CliError(f"This command makes a new cluster, and this machine is a node of one; {_for_data(file)}.")
    refuse_second(node_id)
    if bool(file) == bool(url):
        raise InputError("Name either a backup file, or a backup target with --from URL.")
    if file and (snapshot or any(access.values())):
        raise InputError("--snapshot and the options for S3 and SFTP are only for --from; leave them out.")
    if file and (reason := _why_no_file(file)):
        raise InputError(f"The backup {file} cannot be read: {reason}; {_for_data(file)}.")
    passphrases = passphrases_to_try(passphrase_file)
    source = credentials = None
    if not file:
        from swarm_cli.local.stored_state import fetched_state

        folder = Daemon.of(session).paths.state_dir  # a daemon in a container sees it, too
        source, credentials = read_target(url, access, passphrase=passphrases[0])
        fetched = fetched_state(source, credentials, snapshot, folder)
        file = click.get_current_context().with_resource(fetched)
    _, passphrase = _open_backup(file, passphrases)
    address = with_port(advertise_address or default_address())
    daemon = Daemon.of(session, config_file)
    daemon.ensure_running()
    request = RestoreRequest(
        path=str(Path(file).absolute()),
        passphrase=passphrase,
        advertise_address=address,
        listen_address=with_port(listen_address) if listen_address else "",
        data_path_address=data_path_address,
        availability=from_label(NodeAvailability, availability),
        nodes_due_after=wait_for_nodes,
        rehearsal=rehearsal,
        source=source,
        source_credentials=credentials,
    )
    made = daemon.call(lambda stub: stub.Restore, request, _RESTORE_S)
    for warning in made.warnings:
        warn(warning)
    if snapshot:
        warn(
            "Volumes get their latest backups, which may be newer than this state; for those of its time, run "
            f"'swarm-cli backups restore --all --at {made.taken_at.ToDatetime():%Y-%m-%dT%H:%M:%SZ}'."
        )
    if session.format != "table":
        print_document(made, session.format)
        return
    taken = f"{moment(made.taken_at)} UTC"
    if made.rehearsal or rehearsal:
        echo(
            f"Cluster {made.cluster_id} is restored as of {taken}, as a rehearsal. Its services run with their real "
            "secrets, and reach nothing outside.\nJoin other spare machines if you need them, and run:\n\n"
            "    swarm-cli backups restore --all\n\n"
            "When you are done, run 'swarm-cli leave --force' on each. To keep it in place of the original, switch "
            "that off and run 'swarm-cli cluster go-live'."
        )
        return
    echo(
        f"Cluster {made.cluster_id} is restored as of {taken}: this node ({made.node_id}) is its only manager, "
        f"in epoch {made.epoch}.\n"
        f"It had the nodes {', '.join(made.nodes) or 'none'}. On each that is to come back, run:\n\n"
        f"    swarm-cli rejoin {advertised(session, address)}\n\n"
        "Former managers come back as workers; 'swarm-cli node promote' makes them managers again. Keep those that do "
        "not come back switched off, and remove them with 'swarm-cli node rm'."
    )
    if url:
        echo("\nIf their data are lost, join the new machines first, and run:\n\n    swarm-cli backups restore --all")
