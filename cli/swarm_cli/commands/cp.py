"""`swarm-cli cp`: files into and out of containers."""

import posixpath
import sys
from contextlib import suppress
from pathlib import Path

import click
from swarm_api.client.errors import NotFoundError, PreconditionError
from swarm_api.client.resources import make_filter
from swarm_api.containers_pb2 import PathStat
from swarm_api.kinds import name_of
from swarm_api.spec.modes import is_stopped

from swarm_cli.actions.process import choose_task, follows_file, full_names, get_task
from swarm_cli.actions.stopped_tasks import stopped_tasks
from swarm_cli.commands.project import running_tasks
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.process import index_option, replica
from swarm_cli.local.archives import Place, local_place, packed, pass_on, placed, read_stdin, top_entry, unpack
from swarm_cli.render.transfer import with_progress
from swarm_cli.session import current

_MAX_LINKS = 20


@click.command()
@click.argument("source", metavar="SOURCE")
@click.argument("target", metavar="TARGET")
@click.option("--archive", "-a", "keep_owner", is_flag=True, help="Keep the files' user and group IDs.")
@click.option("--follow-link", "-L", "follow", is_flag=True, help="Follow a symbolic link in SOURCE.")
@index_option
def cp(source: str, target: str, keep_owner: bool, follow: bool, index: int | None) -> None:
    """Copy files into or out of a task's container, as docker cp does.

    One of SOURCE and TARGET is TASK:PATH or SERVICE[.SLOT]:PATH, and the other is a local path, or - for a tar archive
    on standard input or output. Write a local path that contains a colon as ./a:b. With a compose file, a copy into a
    service of that project reaches all its replicas.

    \b
      swarm-cli cp web.2:/var/log/app.log .
      swarm-cli cp ./site/. web.2:/srv
    """
    (from_task, from_path), (to_task, to_path) = _split_place(source), _split_place(target)
    if bool(from_task) == bool(to_task):
        raise InputError("One of SOURCE and TARGET must be in a container, as TASK:PATH, and the other one here.")
    try:
        if from_task:
            _copy_out(replica(from_task, index), from_path, to_path, keep_owner=keep_owner, follow=follow)
            return
        task_ids = _target_task_ids(replica(to_task, index))
        if len(task_ids) > 1 and source == "-":
            raise InputError(f"Standard input can be copied to only one replica of {to_task}; choose it with --index.")
        for task_id in task_ids:
            _copy_in(from_path, to_task, task_id, to_path, keep_owner=keep_owner, follow=follow)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise CliError(f"{error.filename or 'A file'} cannot be copied: {error.strerror}.") from error


def _split_place(text: str) -> tuple[str, str]:
    """The task, empty for this machine, and the path."""
    task, colon, path = text.partition(":")
    if not colon or text.startswith((".", "/")):
        return "", text
    if not path:
        raise InputError(f"A path is missing after {text!r}; write one such as {text}/srv.")
    return task, path


def _source_task_id(name: str) -> str:
    """The task that runs; in a slot where none does, the last one, which still has its files."""
    try:
        return choose_task(current(), name).id
    except PreconditionError:
        if stopped := _stopped_task_ids(name):
            return stopped[0]
        if "." in name:  # a service's name, such as `db`, may also be how the id of another task begins
            with suppress(NotFoundError):
                return get_task(current(), name).id
        raise


def _target_task_ids(name: str) -> list[str]:
    """Return all replicas if the name is a service of the compose file's project, and otherwise one task."""
    session = current()
    if follows_file(session) and (own := full_names(session, name)[0]) != name:
        services = (
            one for one in session.client.services.list(make_filter(name_prefixes=[own])) if name_of(one) == own
        )
        if tasks := running_tasks(services):
            return [task.id for task in tasks]
    try:
        return [choose_task(session, name).id]
    except PreconditionError:
        if stopped := _stopped_task_ids(name):
            return stopped
        raise


def _stopped_task_ids(name: str) -> list[str]:
    """Return the tasks that keep the containers of a stopped service; none if the name is no such service's."""
    session = current()
    for full_name in full_names(session, name):
        with suppress(NotFoundError):
            service = session.client.services.get(full_name)
            tasks = session.client.tasks.list(service_ids=[service.id])
            return [task.id for task in stopped_tasks(tasks)] if is_stopped(service.spec) else []
    return []


def _copy_out(name: str, path: str, target: str, *, keep_owner: bool, follow: bool) -> None:
    if not local_place(parent := Place(target).parts[0]).is_folder:
        raise InputError(f"There is no folder {parent} on this machine; create it first.")
    containers, task_id = current().client.containers, _source_task_id(name)
    if follow:
        path = _resolved(task_id, path)[0]
    own_name = top_entry(path)
    if own_name == "." and Place(path).parts[1] != ".":
        path = "/."  # the engine's archive of "/" has absolute names
    found, archive = containers.get_archive(task_id, path)
    chunks = with_progress(archive, "Received", len)
    if target == "-":
        pass_on(chunks, sys.stdout.buffer.write)
        return
    source = Place(path, is_folder=found.is_folder)
    folder, new_name = placed(source, local_place(target))
    unpack(chunks, folder, own_name, new_name, keep_owner=keep_owner)


def _copy_in(path: str, name: str, task_id: str, target: str, *, keep_owner: bool, follow: bool) -> None:
    containers = current().client.containers
    path_there, found = _resolved(task_id, target)
    if found is not None and not (found.is_folder or found.is_file):
        raise InputError(f"{name}:{target} is neither a folder nor a file.")
    place = Place(path_there, found is not None, found is not None and found.is_folder)
    if path == "-":
        if not place.is_folder:
            raise InputError(f"{name}:{target} must be a folder to extract an archive in it.")
        containers.put_archive(task_id, place.path, with_progress(read_stdin(), "Sent", len))
        return
    source = local_place(path)
    if not source.exists:
        raise InputError(f"Cannot copy {path}: no such file or directory on this machine.")
    folder, new_name = placed(source, place)
    top = new_name or top_entry(posixpath.join(Path.cwd(), path))  # an entry named ".." would lead out of the folder
    archive = packed(path, top, follow=follow, keep_owner=keep_owner)
    containers.put_archive(task_id, folder, with_progress(archive, "Sent", len))


def _resolved(task_id: str, path: str) -> tuple[str, PathStat | None]:
    """Where a path in a container leads, through symbolic links, and what is there."""
    for _ in range(_MAX_LINKS):
        found = current().client.containers.stat(task_id, path)
        if found is None or not found.link_target:
            return path, found
        path = posixpath.join(posixpath.dirname(path.rstrip("/")), found.link_target)
    raise InputError(f"{path} has too many symbolic links.")
