"""Finds the changes of mounts after which a service no longer sees its data.

A path in a container is backed by the innermost mount around it.  What backs a path can change only at the target of
an old or a new mount, so comparing these few paths finds every case: a mount that is dropped, moved or covered, or that
has another source, type or subpath.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from swarm_api.kinds import SERVICE
from swarm_api.spec._mount_kinds import NODE_PATHS, MountKind, kind_of
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.spec.project_folders import folder_of_mount, is_volume_for
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import TASK_STATE_REJECTED, Mount

from swarm_manager.core.data.copies import copies_of, records_of
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.snapshot import View

_SERVICE_NAME = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")
_SENT_FILES = "files that are sent with the deploy"


class _Backing(NamedTuple):
    mount: Mount | None
    text: str  #: for people; equal for equal places


class _FileSystem:
    """What a container has at each path."""

    def __init__(self, container: ContainerSpec) -> None:
        self.mounts = {canonical(mount.target): mount for mount in container.mounts}
        self._with_files: set[str] = set()
        for config in container.configs:
            self._with_files.update(with_parents(canonical(config.target.name)))

    def at(self, path: str) -> _Backing:
        target = next((parent for parent in with_parents(path) if parent in self.mounts), None)
        if target is None:
            return _Backing(None, _SENT_FILES if self.has_sent_files(path) else "no mount")
        mount, rest = self.mounts[target], posixpath.relpath(path, target)
        if mount.type == Mount.TYPE_BIND:
            return _Backing(mount, f"the node's {canonical(f'{mount.source}/{rest}')}")
        if mount.type != Mount.TYPE_VOLUME:
            return _Backing(mount, "a tmpfs" if mount.type == Mount.TYPE_TMPFS else f"the image {mount.source}")
        name = mount.source or mount.project_folder
        volume = f"the volume {name}" if name else "an anonymous volume"
        inner = canonical(f"{mount.volume_subpath}/{rest}")
        return _Backing(mount, volume if inner == "/" else f"{inner} of {volume}")

    def has_sent_files(self, path: str) -> bool:
        return path in self._with_files


def hidden_data(view: View, service: str, old: ContainerSpec, new: ContainerSpec) -> Iterator[str]:
    """Yield a sentence for each path at which the service has data now, and something else with the `new` spec."""
    if old.mounts == new.mounts:
        return
    before, after = _FileSystem(old), _FileSystem(new)
    for path in sorted({*before.mounts, *after.mounts}):
        had, gets = before.at(path), after.at(path)
        if had.mount and had.mount.project_folder and path in after.mounts and not has_data(view, had.mount):
            had = _Backing(None, _SENT_FILES)  # they are all that it has, and an empty volume would hide them
        if had.mount is None:
            is_hidden = before.has_sent_files(path) and not after.has_sent_files(path)
        else:
            is_hidden = had.text != gets.text and _holds_data(view, service, had.mount)
        if is_hidden:
            yield f"At {path}, service {service} gets {gets.text} in place of {had.text}{_cause(had, gets)}."


def _cause(had: _Backing, gets: _Backing) -> str:
    if had.text == _SENT_FILES:
        return " (the folder of the project is missing or empty)"
    if gets.text == _SENT_FILES and had.mount and had.mount.volume_subpath and folder_of_mount(had.mount):
        return (
            " (to keep what containers wrote, give the mount 'x-files', or first copy the file out with 'swarm-cli cp')"
        )
    if gets.text == _SENT_FILES or _is_same_folder(had.mount, gets.mount):
        return " (a folder of the project is a volume only while it is writable, and can be sent)"
    return ""


def _is_same_folder(volume: Mount | None, bind: Mount | None) -> bool:
    return (
        volume is not None and bind is not None and is_volume_for(volume.source or volume.project_folder, bind.source)
    )


def data_left_behind(
    view: View, leaving: Mapping[str, ContainerSpec], staying: Mapping[str, ContainerSpec]
) -> Iterator[str]:
    """Yield a sentence for each new service that looks like a `leaving` one under another name, without its data."""
    mounted = {mount.source for name, container in staying.items() for mount in _mounts_of(name, container)}
    left = {
        canonical(mount.target): (name, mount.source)
        for name, container in sorted(leaving.items())
        for mount in _mounts_of(name, container)
        if kind_of(mount) is MountKind.VOLUME and mount.source not in mounted and has_data(view, mount)
    }
    for name, container in staying.items():
        if view.named(SERVICE, name) is not None:
            continue
        for mount in _mounts_of(name, container):
            if (found := left.get(canonical(mount.target))) and not has_data(view, mount):
                yield (
                    f"At {mount.target}, the new service {name} does not get the data that {found[0]} had there, "
                    f"in the volume {found[1]}."
                )


def _mounts_of(service: str, container: ContainerSpec) -> Iterator[Mount]:
    """Yield the mounts, with the service's name in place of its template."""
    for mount in map(copy_of, container.mounts):
        mount.source = _SERVICE_NAME.sub(service, mount.source)
        yield mount


def has_data(view: View, mount: Mount) -> bool:
    """Say whether the state knows of a node with data of the mount's volume or folder."""
    return any(copies_of(view, record) for record in records_of(view, mount))


def _holds_data(view: View, service: str, mount: Mount) -> bool:
    if kind_of(mount) in NODE_PATHS:
        is_for_data = not mount.read_only or has_data(view, mount)
        return is_for_data and may_have_run(view, service)
    if mount.project_folder:
        return has_data(view, mount)
    if kind_of(mount) not in (MountKind.VOLUME, MountKind.REMOTE_VOLUME):
        return False
    if mount.volume_driver_opts.get("type") == "tmpfs":
        return False
    return has_data(view, mount) if kind_of(mount) is MountKind.VOLUME else may_have_run(view, service)


def may_have_run(view: View, name: str) -> bool:
    """Say whether the service may have written anything: not if its only spec never got a container."""
    service = view.named(SERVICE, name)
    if service is None or service.history:
        return True
    tasks = view.tasks_of_service(service.id).values()
    return any(is_assigned(task) and task.status.state != TASK_STATE_REJECTED for task in tasks)
