"""Volumes remember how a removed service mounted them, so that `down` and `up` is checked as an update is."""

import posixpath
from collections.abc import Collection, Iterable

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.copies import records_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction

MAX_SERVICES = 32  # that one volume remembers
_volumes_by_leaver = Lookup(VOLUME, lambda volume: volume.left_by)
_services_by_name = Lookup(SERVICE, lambda service: [name_of(service)])  # also those that are leaving


def remember_mounts(txn: Transaction, service: Service) -> None:
    """Record the mounts of a service that is being deleted, unless it has a successor already."""
    name, mounts = name_of(service), service.spec.task.container.mounts
    if service.spec.task.one_off or txn.named(SERVICE, name):
        return
    if is_standalone(service):  # no deploy follows it
        return
    inside: dict[str, list[Mount]] = {canonical(mount.target): [] for mount in mounts}
    for mount in mounts:
        around = with_parents(posixpath.dirname(canonical(mount.target)))
        if (target := next((parent for parent in around if parent in inside), None)) is not None:
            inside[target].append(mount)
    changed: dict[str, Volume] = {}
    for mount in mounts:
        record = min(records_of(txn, mount), key=name_of, default=None)
        if record is None or len(record.left_by) >= MAX_SERVICES:
            continue
        if record.id not in changed:
            changed[record.id] = without_services(record, [name])
        remembered = [mount, *inside[canonical(mount.target)]]
        changed[record.id].left_by[name].mounts.extend(map(_without_options, remembered))
    for volume in changed.values():
        txn.put(VOLUME.number, volume)


def _without_options(mount: Mount) -> Mount:
    """Options may hold passwords, and other people may read the volume than could read the service."""
    bare = Mount(type=mount.type, source=mount.source, target=mount.target, volume_subpath=mount.volume_subpath)
    bare.project_folder = mount.project_folder
    bare.volume_no_copy = mount.volume_no_copy
    return bare


def without_services(volume: Volume, names: Iterable[str]) -> Volume:
    """Return a copy that has forgotten the mounts of these services."""
    changed = copy_of(volume)
    for name in names:
        changed.left_by.pop(name, None)
    return changed


def volumes_left_by(view: View, names: Iterable[str]) -> list[Volume]:
    """Return the volumes that remember the mounts of any of these services."""
    return _volumes_by_leaver.find(view, *names)


def latest_mounts(view: View, names: Collection[str]) -> dict[str, ContainerSpec]:
    """Return what each of these services mounts; for a removed one, what is known of its last mounts."""
    found: dict[str, ContainerSpec] = {}
    for name in names:
        for volume in volumes_left_by(view, [name]):
            found.setdefault(name, ContainerSpec()).mounts.extend(volume.left_by[name].mounts)
    for service in sorted(_services_by_name.find(view, *names), key=lambda service: not service.pending_delete):
        if not service.spec.task.one_off:
            found[name_of(service)] = service.spec.task.container
    return found
