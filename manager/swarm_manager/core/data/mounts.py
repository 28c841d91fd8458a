"""The paths and volume names that a task's mounts stand for on a node."""

import re

from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec._mount_kinds import MountKind, kind_of, of_kind, writable
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.spec.validation_container import VOLUME_NAME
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


def bound_path(mount: Mount) -> str:
    """Return the path of a bind that may differ among nodes, with its templates; empty for any other mount."""
    return data_folder(mount) if kind_of(mount) in (MountKind.NODE_FOLDER, MountKind.PROGRAM) else ""


def makes_folder(mount: Mount) -> bool:
    """Say whether the bind wants its path made where it is missing. Otherwise such a node rejects the task."""
    return mount.bind_create_on_only_node or mount.bind_create_source


def bound_paths(spec: TaskSpec) -> dict[str, bool]:
    """Return the paths that the task binds and that may differ among nodes, each with whether it keeps data there."""
    found = dict.fromkeys(machine_paths(spec), False)
    for mount in spec.container.mounts:
        path = bound_path(mount)
        if path and "{{" not in path:
            found[path] = found.get(path, False) or bool(writable([mount], MountKind.NODE_FOLDER))
    return found


def made_paths(spec: TaskSpec) -> set[str]:
    """Return those of the `bound_paths` that are made where they are missing."""
    return bound_paths(spec).keys() & map(bound_path, filter(makes_folder, spec.container.mounts))


def local_volumes(task: Task, node: Node) -> list[str]:
    """Return the names that the task's local volumes have on a node."""
    return [mount.source for mount in local_mounts(task, node)]


def local_data(task: Task, node: Node) -> list[str]:
    """Return the names of the task's local volumes on a node, and the paths of its data folders."""
    return [*local_volumes(task, node), *filter(None, map(data_folder, task.spec.container.mounts))]


def local_mounts(task: Task, node: Node) -> list[Mount]:
    """The mounts of these volumes, with templates such as `data-{{.Task.Slot}}` expanded as the node does.

    Those that the node is going to refuse are left out.
    """
    written = ContainerSpec(mounts=of_kind(task.spec.container.mounts, MountKind.VOLUME))
    try:
        mounts = expand_container(written, values_on(task, node)).mounts if written.mounts else ()
    except TemplateError:
        return []
    return [mount for mount in mounts if VOLUME_NAME.fullmatch(mount.source)]
