"""Refuses mounts that lead nowhere, or elsewhere than their spec says.

The managers allowed the path as it is written.  A template in it may stand for anything, and a container that may write
to a folder can make a symbolic link there for the next one to follow.  A link that is made after this check is not
noticed here: pinned_binds.py keeps `restricted` tasks from following it.
"""

from collections.abc import Iterable

from swarm_api.files._presence import is_there
from swarm_api.files.machine_files import on_machine, real_path
from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import NODE_PATHS, kind_of
from swarm_api.spec.host_paths import canonical, detour, folder_of
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Mount

from swarm_worker.tasks.pinned_binds import make_folder
from swarm_worker.tasks.runtime import RefusedError


def refuse_detours(assigned: Task, expanded: Task) -> None:
    """Raise RefusedError when a mount of the task, whose templates are expanded, leads out of what was allowed."""
    for written, mount in zip(assigned.spec.container.mounts, expanded.spec.container.mounts, strict=True):
        refuse_detour(written, mount, assigned.bind_roots)
        # Also for a task that keeps a mount outside of today's roots, which `detour` cannot hold it to.
        paths = (folder_of(written), folder_of(mount))
        if assigned.restricted and paths[0] != paths[1] and any(".." in path.split("/") for path in paths):
            raise RefusedError(
                f"the mount of {paths[0]} has a template and '..', which the policy restricted does not allow together"
            )


def refuse_detour(written: Mount, mount: Mount, bind_roots: Iterable[str]) -> None:
    """Raise RefusedError when a mount gives more of the node than it may as it is written."""
    if place := detour(written, mount, bind_roots, real_path):
        name = folder_of(written) or written.source
        raise RefusedError(
            f"the mount of {name} leads to {place} on this node, which the service's policy does not allow"
        )


def provide_sources(task: Task, hostname: str) -> None:
    """Make a folder where a bind finds nothing and asks for one; RefusedError, naming the node, for the others."""
    for mount in task.spec.container.mounts:
        if mount.type != Mount.TYPE_BIND or is_there(on_machine(mount.source)):
            continue
        is_only_node = mount.bind_create_on_only_node and task.on_only_node
        # An empty folder cannot stand for the files that a container read on its earlier node.
        had_files = is_standalone(task) and task.replaces and mount.read_only and kind_of(mount) in NODE_PATHS
        is_asked_for = mount.bind_create_source and not had_files
        if not (is_asked_for or is_only_node or canonical(mount.source) in task.folders_to_make):
            remedy = "create it there, or choose the node with a constraint such as node.hostname==NAME"
            if mount.bind_create_on_only_node and kind_of(mount) in NODE_PATHS:
                remedy = f"deploy the stack again, {remedy}"
            raise RefusedError(f"{mount.source} does not exist on node {hostname}: {remedy}")
        try:
            if task.restricted:
                make_folder(mount.source)
            else:
                on_machine(mount.source).mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise RefusedError(f"{mount.source} could not be created on node {hostname}: {error.strerror}") from error
