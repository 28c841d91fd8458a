"""What a `restart` or a `start` takes from a compose file: the project's files, at paths that the services have.

Everything else in the specs stays as it is deployed, as docker compose applies a changed compose file only with `up`.
"""

import os
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass

from swarm_api.control_pb2 import DeployStackRequest, SentFolder
from swarm_api.naming import VERSION_SEPARATOR
from swarm_api.spec._sent_files import is_of_git
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import folder_of_mount, is_folder_volume
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import ConfigReference, Mount

from swarm_manager.core.state.objects import copy_of

#: Returns the data of the config that a reference means.
DataOf = Callable[[ConfigReference], bytes]


@dataclass(frozen=True, slots=True)
class FilesDeploy:
    """A deploy of the specs that the services have, with the checkout's files."""

    request: DeployStackRequest
    warnings: list[str]


def with_checkout_files(request: DeployStackRequest, deployed: Iterable[ServiceSpec]) -> FilesDeploy:
    """Return a request that has only these specs, and of `request` only what it says about their files."""
    in_file = {spec.annotations.name: spec.task.container for spec in request.services}
    narrowed = DeployStackRequest(name=request.name, plain_volumes=request.plain_volumes)
    narrowed.offers_plain_files = request.offers_plain_files
    configs = {spec.annotations.name for spec in request.configs}
    taken: dict[str, list[str]] = {}
    warnings = []
    for spec in deployed:
        name = spec.annotations.name
        if name not in in_file:
            continue
        paths = _Paths(spec.task.container, in_file[name], _places(request, name))
        taken[name] = paths.unchanged_folders()
        narrowed.services.append(spec)
        narrowed.services[-1].task.container.CopyFrom(paths.swapped(taken[name], configs))
        if changed := paths.changed_folders():
            warnings.append(
                f"The file has other mounts in {', '.join(changed)} than service {name}, which so keeps its files "
                "there until the next deploy."
            )

    def is_taken(service: str, target: str) -> bool:
        return _is_in_any(target, taken.get(service, ()))

    narrowed.configs.extend(request.configs)
    narrowed.folder_mounts.extend(one for one in request.folder_mounts if is_taken(one.service, one.mount.target))
    narrowed.nested_mounts.extend(one for one in request.nested_mounts if is_taken(one.service, one.mount.target))
    for folder in request.sent_folders:
        if places := [place for place in folder.places if is_taken(place.service, place.target)]:
            offers = [one for one in folder.partial_mounts if is_taken(one.service, one.mount.target)]
            narrowed.sent_folders.append(folder)
            kept = narrowed.sent_folders[-1]
            del kept.places[:], kept.partial_mounts[:]
            kept.places.extend(places)
            kept.partial_mounts.extend(offers)
    return FilesDeploy(narrowed, warnings)


@dataclass(frozen=True, slots=True)
class _Place:
    """A path of the project that the compose file mounts in a service."""

    folder: SentFolder
    is_nested: bool


def _places(request: DeployStackRequest, service: str) -> dict[str, _Place]:
    places = ((folder, place) for folder in request.sent_folders for place in folder.places)
    return {place.target: _Place(folder, place.is_nested) for folder, place in places if place.service == service}


@dataclass(frozen=True, slots=True)
class _Paths:
    """The project's paths in one service."""

    deployed: ContainerSpec
    in_file: ContainerSpec
    places: Mapping[str, _Place]

    def unchanged_folders(self) -> list[str]:
        """Return the targets at which the service has the path that the file mounts, with the same mounts in it."""
        changed = self.changed_folders()
        return [target for target in self._deployed_places() if not _is_in_any(target, changed)]

    def changed_folders(self) -> list[str]:
        """Return the targets whose files cannot be compared, because other mounts hide other parts of them."""
        deployed = self._deployed_places()
        differing = {target for target, place in self.places.items() if not place.is_nested}.difference(deployed)
        differing |= self._other_mounts(self.deployed) ^ self._other_mounts(self.in_file)
        return [target for target in deployed if any(is_below(other, target) for other in differing)]

    def swapped(self, folders: Collection[str], configs: Collection[str]) -> ContainerSpec:
        """Return the deployed container with the file's form of these folders, and of the files in `configs`."""
        mounts = [mount for mount in self.deployed.mounts if not self._is_mount_in(mount, folders)]
        mounts += [mount for mount in self.in_file.mounts if self._is_mount_in(mount, folders)]
        targets = [*folders, *self._single_files()]
        files = [_by_name(file, configs) for file in self.deployed.configs if not _is_file_in(file, targets)]
        files += [file for file in self.in_file.configs if _is_file_in(file, targets)]
        mount_order = {mount.target: index for index, mount in enumerate(self.deployed.mounts)}
        file_order = {file.target.name: index for index, file in enumerate(self.deployed.configs)}
        container = copy_of(self.deployed)
        del container.mounts[:], container.configs[:]
        # Another order would be another release.
        container.mounts.extend(sorted(mounts, key=lambda mount: mount_order.get(mount.target, len(mounts))))
        container.configs.extend(sorted(files, key=lambda file: file_order.get(file.target.name, len(files))))
        return container

    def _deployed_places(self) -> list[str]:
        mounted = (target for target, place in self.places.items() if not place.is_nested)
        return sorted(target for target in mounted if self._has(target, self.places[target].folder))

    def _has(self, target: str, folder: SentFolder) -> bool:
        mount = next((mount for mount in self.deployed.mounts if mount.target == target), None)
        if mount is None:
            return self._has_copies(target)
        if mount.type == Mount.TYPE_BIND:
            return mount.source == folder.node_path
        return folder_of_mount(mount) == folder.name

    def _has_copies(self, target: str) -> bool:
        """Say whether the service has copies there. A small file's config tells if they are of another path."""
        had = [file for file in self.deployed.configs if _is_file_in(file, [target])]
        names = {file.target.name: file.config_name for file in self.in_file.configs if not file.archive_part}
        small = (file for file in had if not file.archive_part and file.target.name in names)
        return bool(had) and all(names[file.target.name] == _current_name(file) for file in small)

    def _single_files(self) -> list[str]:
        """Return the targets of the mounted files that the request does not describe, if the service has them."""
        targets = {file.target.name for file in self.in_file.configs if _is_sent(file)}
        had = {file.target.name for file in self.deployed.configs}
        had -= {mount.target for mount in self.deployed.mounts}
        single = (target for target in targets & had if not _is_in_any(target, self.places))
        return list(filter(self._has_copies, single))

    def _other_mounts(self, container: ContainerSpec) -> set[str]:
        return {mount.target for mount in container.mounts if mount.target not in self.places}

    def _is_mount_in(self, mount: Mount, folders: Collection[str]) -> bool:
        return mount.target in self.places and _is_in_any(mount.target, folders)


def _is_in_any(path: str, folders: Iterable[str]) -> bool:
    return any(is_below(path, folder) for folder in folders)


def _is_file_in(file: ConfigReference, targets: Iterable[str]) -> bool:
    return _is_sent(file) and _is_in_any(file.target.name, targets)


def _is_sent(file: ConfigReference) -> bool:
    """Say whether the reference stands for a mount, and not for an entry of `configs`."""
    return bool(file.archive_part) or is_folder_volume(_current_name(file))


def _current_name(file: ConfigReference) -> str:
    return file.config_name.partition(VERSION_SEPARATOR)[0]


def _by_name(file: ConfigReference, configs: Collection[str]) -> ConfigReference:
    """Return a reference that gets the latest version, if the checkout has the file of this entry of `configs`."""
    if _is_sent(file) or _current_name(file) not in configs:
        return file
    return ConfigReference(config_name=_current_name(file), target=file.target)


@dataclass(frozen=True, slots=True)
class Edits:
    """The paths at which two containers have other files."""

    contents: list[str]
    others: list[str]  #: folders, and files with another owner or mode


@dataclass(frozen=True, slots=True)
class _Entry:
    content: tuple[bytes | str, ...]  # empty for a folder
    access: tuple[str, str, int] = ("", "", 0)


def edits_between(old: ContainerSpec, new: ContainerSpec, data_of: DataOf) -> Edits:
    """Compare the files of two containers. Raises ValueError if an archive is damaged."""
    old_parts, new_parts = _part_names(old), _part_names(new)
    same = {target for target, names in old_parts.items() if new_parts.get(target) == names}
    before, after = _entries(old, same, data_of), _entries(new, same, data_of)
    differing = sorted(path for path in before.keys() | after.keys() if before.get(path) != after.get(path))
    absent = _Entry(())
    contents = {path for path in differing if before.get(path, absent).content != after.get(path, absent).content}
    return Edits(sorted(contents), [path for path in differing if path not in contents])


def writable_targets(container: ContainerSpec) -> set[str]:
    """Return where the container has a mount that it may write."""
    return {mount.target for mount in container.mounts if not mount.read_only}


def _part_names(container: ContainerSpec) -> dict[str, list[str]]:
    return {target: [part.config_name for part in parts] for target, parts in archives_of(container).items()}


def _entries(container: ContainerSpec, skipped: Collection[str], data_of: DataOf) -> dict[str, _Entry]:
    entries = {}
    for target, parts in sorted(archives_of(container).items()):
        if target in skipped:
            continue
        archive = join(map(data_of, parts))
        for entry in archive.entries:
            path = os.fsdecode(entry.path)
            content = () if entry.is_folder else (entry.data, entry.link_target)
            if not is_of_git(path):
                entries[shown_path(target, path)] = _Entry(content, (str(entry.uid), str(entry.gid), entry.mode))
        for upload in archive.checkout.uploads:
            entries[shown_path(target, os.fsdecode(upload.path))] = _Entry((upload.stamp, upload.id))
        for version in archive.checkout.superseded:  # the file may be as it was deployed, but not as the volume has it
            path = shown_path(target, os.fsdecode(version.path))
            present = entries.get(path, _Entry(()))
            entries[path] = _Entry((*present.content, str(version.modified_ns)), present.access)
    for file in (file for file in container.configs if not file.archive_part):
        access = (file.target.uid, file.target.gid, file.target.mode)
        entries[file.target.name or _current_name(file)] = _Entry((data_of(file), b""), access)
    return entries
