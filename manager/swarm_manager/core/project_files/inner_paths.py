"""Judges the finished specs of a deploy where a path with `x-files` lies inside another mounted folder."""

import math
import os
import posixpath
from collections.abc import Iterator, Mapping

import yaml
from swarm_api.control_pb2 import DeployStackRequest, SentFolder
from swarm_api.spec._sent_files import SentFiles, is_within
from swarm_api.spec.archives import archives_of
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Checkout, Mount

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.project_files.draft import Draft, Place, mount_at
from swarm_manager.core.project_files.read_only import copies_of_folder
from swarm_manager.core.project_files.stored_files import inner_path, read_files

_VALUES = {Checkout.FILES_CHECKOUT: "checkout", Checkout.FILES_CLUSTER: "cluster"}


def require_inner_mounts(request: DeployStackRequest) -> None:
    """Raise FolderError unless each service that sees such a path through an outer mount has got its volume."""
    containers = {spec.annotations.name: spec.task.container for spec in request.services}
    lines: dict[str, list[str]] = {}
    for folder in (folder for folder in request.sent_folders if folder.listing.checkout.files):
        for service, line in _missing_lines(folder, containers):
            lines.setdefault(service, []).append(line)
    if lines:
        additions = (f"to the volumes of {service}: {', '.join(own)}" for service, own in lines.items())
        raise FolderError(
            "An outer mount would not show the files of a path that has 'x-files', so nothing was changed; "
            f"add {'; and '.join(additions)}"
        )


def _missing_lines(folder: SentFolder, containers: Mapping[str, ContainerSpec]) -> Iterator[tuple[str, str]]:
    def volume_at(place: Place) -> Mount | None:
        mount = mount_at(containers[place.service], place.target)
        return mount if mount is not None and folder_of_mount(mount) == folder.name else None

    places = [place for place in folder.places if place.service in containers]
    own = [volume_at(place) for place in places if not (place.is_nested or place.takes_any_node)]
    is_volume = all(mount is not None for mount in own)
    is_only_read = bool(own) and all(mount is None or mount.read_only for mount in own)
    for place in places:
        if place.is_nested and (volume_at(place) is None or not is_volume):
            outer = _mount_around(containers[place.service], place.target)
            yield place.service, _line(folder, place, read_only=is_only_read or outer is None or outer.read_only)


def _line(folder: SentFolder, place: Place, *, read_only: bool) -> str:
    checkout = folder.listing.checkout
    keys: dict[str, object] = {
        "type": "bind",
        "source": f"./{os.fsdecode(checkout.path)}",
        "target": place.target,
        "x-files": _VALUES[checkout.files],
    }
    if read_only:
        keys["read_only"] = True
    return yaml.safe_dump(keys, default_flow_style=True, sort_keys=False, width=math.inf).strip()


def _mount_around(container: ContainerSpec, path: str) -> Mount | None:
    mounts = {canonical(mount.target): mount for mount in container.mounts}
    return next((mounts[parent] for parent in with_parents(posixpath.dirname(path)) if parent in mounts), None)


def covered_files(draft: Draft, request: DeployStackRequest) -> Iterator[str]:
    """Yield a sentence for each new mount with `x-files: cluster` that would replace an outer folder's files."""
    containers = {spec.annotations.name: spec.task.container for spec in request.services}
    configs = {**draft.stored_configs, **draft.sent_configs, **draft.new_parts}
    for folder in request.sent_folders:
        for place in draft.places_of(folder) if folder.listing.checkout.files == Checkout.FILES_CLUSTER else ():
            old, target = draft.latest.get(place.service, ContainerSpec()), place.target
            if mount_at(old, target) is not None or copies_of_folder(old, folder, target):
                continue
            had = _contents_from_outer_folder(draft, old, canonical(target))
            gets = read_files(copies_of_folder(containers[place.service], folder, target), target, configs)
            outer = _mount_around(old, target)
            may_be_changed = outer is not None and has_volume(draft.view, folder_of_mount(outer))
            if had and (may_be_changed or not had.items() <= _contents(gets, "").items()):
                yield (
                    f"At {target}, service {place.service} gets a new mount in place of what is deployed there (to "
                    f"keep that, first copy it into your project with 'swarm-cli cp {place.service}:{target} PATH')."
                )


def _contents_from_outer_folder(draft: Draft, container: ContainerSpec, path: str) -> dict[str, bytes]:
    """Return what deploys have sent to a path as a part of the innermost folder around it."""
    archives = {canonical(target): parts for target, parts in archives_of(container).items()}
    mounts = {canonical(mount.target): mount for mount in container.mounts}
    for outer in with_parents(posixpath.dirname(path)):
        if outer in mounts:
            return _contents(draft.deployed_files(folder_of_mount(mounts[outer])), inner_path(path, outer))
        if outer in archives:
            return _contents(read_files(archives[outer], outer, draft.stored_configs), inner_path(path, outer))
    return {}


def _contents(files: SentFiles | None, top: str) -> dict[str, bytes]:
    if files is None:
        return {}
    return {
        inner_path(f"/{path}", f"/{top}"): files.entries[path].data for path in files.files if is_within(path, [top])
    }
