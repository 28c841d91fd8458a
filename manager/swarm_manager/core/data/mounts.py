"""What a mount is to the cluster: a local volume, a folder with data, or a part of the machine.

`swarm_api.spec` has the tests for a single mount that nodes and clients need too: `is_local` and `data_folder`.
"""

import re

from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec._mount_kinds import is_program
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.spec.validation_container import VOLUME_NAME
from swarm_api.spec.written_data import is_local, is_of_one_task
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.template_values import values_on

_SOCKET_OR_DEVICE = re.compile(r"(?!/run/docker\.sock$)(/(run|dev)/.+|.+\.sock)")


def machine_paths(spec: TaskSpec) -> list[str]:
    """Return a container's sockets and devices. They hold no data, but may exist on some nodes only."""
    if not spec.HasField("standalone"):
        return []
    paths = (canonical(mount.source) for mount in spec.container.mounts if mount.type == Mount.TYPE_BIND)
    return list(filter(_SOCKET_OR_DEVICE.fullmatch, paths))


def kept_folder(mount: Mount) -> str:
    """Return the path of a bind that may hold its task on a node, with its templates; empty for any other mount."""
    return "" if mount.bind_any_node or is_of_one_task(mount) else data_folder(mount)


def writes_folder(mount: Mount) -> bool:
    """Say whether a task may keep data through this bind."""
    path = data_folder(mount)
    return bool(path) and not mount.read_only and not is_program(mount)


def makes_folder(mount: Mount) -> bool:
    """Say whether the bind wants its path made where it is missing. Otherwise such a node rejects the task."""
    return mount.bind_create_on_only_node or mount.bind_create_source


def bound_paths(spec: TaskSpec) -> dict[str, bool]:
    """Return the paths that the task binds and that may differ among nodes, each with whether it keeps data there."""
    found = dict.fromkeys(machine_paths(spec), False)
    for mount in spec.container.mounts:
        path = kept_folder(mount)
        if path and "{{" not in path:
            found[path] = found.get(path, False) or writes_folder(mount)
    return found


def made_paths(spec: TaskSpec) -> set[str]:
    """Return those of the `bound_paths` that are made where they are missing."""
    return bound_paths(spec).keys() & map(kept_folder, filter(makes_folder, spec.container.mounts))


def has_local_volumes(spec: TaskSpec) -> bool:
    """Whether the task has volumes whose data are on its node alone."""
    return any(map(is_local, spec.container.mounts))


def has_local_data(spec: TaskSpec) -> bool:
    """Say whether the task has local volumes, or writes a folder of its node."""
    return has_local_volumes(spec) or any(map(writes_kept_folder, spec.container.mounts))


def writes_kept_folder(mount: Mount) -> bool:
    """Say whether what a task writes through this bind may come to hold it on its node."""
    return bool(kept_folder(mount)) and writes_folder(mount)


def writes_copy(mount: Mount) -> bool:
    """Say whether a task writes local data through this mount."""
    return writes_kept_folder(mount) or (is_local(mount) and not mount.read_only)


def local_volumes(task: Task, node: Node) -> list[str]:
    """The names of these volumes on a node."""
    return [mount.source for mount in local_mounts(task, node)]


def local_data(task: Task, node: Node) -> list[str]:
    """Return the names of the task's local volumes on a node, and the paths of its data folders."""
    return [*local_volumes(task, node), *filter(None, map(data_folder, task.spec.container.mounts))]


def local_mounts(task: Task, node: Node) -> list[Mount]:
    """The mounts of these volumes, with templates such as `data-{{.Task.Slot}}` expanded as the node does.

    Those that the node is going to refuse are left out.
    """
    written = ContainerSpec(mounts=filter(is_local, task.spec.container.mounts))
    try:
        mounts = expand_container(written, values_on(task, node)).mounts if written.mounts else ()
    except TemplateError:
        return []
    return [mount for mount in mounts if VOLUME_NAME.fullmatch(mount.source)]
