"""Reads the files of a mounted path from configs, which are the parts of an archive or hold a file each."""

import os
import posixpath
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import Entry, SentFiles
from swarm_api.spec.archives import MAX_ARCHIVE_ENTRIES, MAX_STORED_BYTES, archives_of, join
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.spec.project_folders import is_folder_volume, path_digest
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec
from swarm_api.types_pb2 import Checkout, ConfigReference, FileArchive, FileTarget, Mount

from swarm_manager.core.state.objects import copy_of

Configs = Mapping[str, ConfigSpec]  #: by name
_FOLDER_MODE = 0o755


def inner_path(path: str, target: str) -> str:
    """Return a container's path relative to the mount at `target`, which it must lie in."""
    relative = posixpath.relpath(path, target)
    return "" if relative == "." else relative


class Targets:
    """What a container has at each path. It answers without a search, because there may be hundreds of mounts."""

    def __init__(self, container: ContainerSpec) -> None:
        self.container = container
        self.mounts = {mount.target: mount for mount in container.mounts}
        self.archives = archives_of(container)
        self._by_folder = {canonical(target): target for target in (*self.archives, *self.mounts)}
        self._files_below: dict[str, list[ConfigReference]] = defaultdict(list)
        for file in container.configs:
            for folder in with_parents(file.target.name):
                self._files_below[folder].append(file)

    def files_below(self, target: str) -> Sequence[ConfigReference]:
        """Return all configs at and below this path."""
        return self._files_below.get(canonical(target), ())

    def copies_at(self, target: str) -> list[ConfigReference]:
        """Return the parts of the archive at this path, or else the project's single files at and below it."""
        single = (file for file in self.files_below(target) if not file.archive_part)
        return self.archives.get(target) or [file for file in single if is_single_file(file.config_name)]

    def copies_of(self, source: str, target: str) -> list[ConfigReference]:
        """Return the `copies_at` that come from this path of the project, and not from other mounts."""

        def is_of_source(file: ConfigReference) -> bool:
            path = posixpath.normpath(posixpath.join(source, inner_path(file.target.name, target)))
            return file.config_name.endswith(path_digest(path.encode(errors="replace").decode()))

        return [file for file in self.copies_at(target) if file.archive_part or is_of_source(file)]

    def around(self, path: str) -> Iterator[str]:
        """Yield the targets of the mounts and archives around a path, the innermost first."""
        folders = with_parents(posixpath.dirname(canonical(path)))
        return (self._by_folder[folder] for folder in folders if folder in self._by_folder)

    def mount_around(self, path: str) -> Mount | None:
        """Return the innermost mount around a path."""
        return next((self.mounts[target] for target in self.around(path) if target in self.mounts), None)


def is_single_file(config: str) -> bool:
    """Say whether a config has one file of a project. Its name ends in the digest of that file's path."""
    return is_folder_volume(config)


def is_archive(references: Iterable[ConfigReference]) -> bool:
    """Say whether these are the parts of an archive, and not single files."""
    return any(file.archive_part for file in references)


def fits(archive: FileArchive) -> bool:
    """Say whether nodes accept an archive of this size."""
    return len(archive.entries) <= MAX_ARCHIVE_ENTRIES and archive.ByteSize() <= MAX_STORED_BYTES


def read_files(references: Sequence[ConfigReference], target: str, configs: Configs) -> SentFiles | None:
    """Return what these references show at `target`; None if there are none, or a config is missing or damaged."""
    if not references or any(file.config_name not in configs for file in references):
        return None
    if not references[0].archive_part:
        return _single_files(references, target, configs)
    try:
        return SentFiles.of(join(configs[part.config_name].data for part in references))
    except ValueError:
        return None


def _single_files(references: Iterable[ConfigReference], target: str, configs: Configs) -> SentFiles:
    entries: dict[str, Entry] = {}
    for file in references:
        path = inner_path(file.target.name, target)
        uid, gid = int(file.target.uid or 0), int(file.target.gid or 0)
        data = configs[file.config_name].data
        entries[path] = Entry(path=os.fsencode(path), mode=file.target.mode, uid=uid, gid=gid, data=data)
        for folder in parents_of(path):
            entries[folder] = Entry(path=os.fsencode(folder), is_folder=True, mode=_FOLDER_MODE, uid=uid, gid=gid)
    return SentFiles(entries)


def with_listing(files: SentFiles, listing: FileArchive, *, is_sole: bool, has_links: bool) -> SentFiles:
    """Add what the client has said of the files to their entries."""
    entries = dict(files.entries)
    for path, listed in SentFiles.of(listing).entries.items():
        folder = entries.get(posixpath.dirname(path))
        if has_links and listed.link_target and path not in entries and folder is not None:
            entries[path] = Entry(path=listed.path, mode=0o777, uid=folder.uid, gid=folder.gid)
        if (entry := entries.get(path)) is not None:
            entry.git = listed.git
            entry.modified_ns = listed.modified_ns
            entry.link_target = listed.link_target if has_links else b""
    checkout = Checkout()
    checkout.CopyFrom(listing.checkout)
    checkout.is_sole = is_sole
    checkout.ClearField("uploads")
    return SentFiles(entries, checkout)


def empty_checkout(deployed: SentFiles, listing: FileArchive) -> SentFiles:
    """Return the files of a folder that is missing, or has only placeholders. Their content is not sent."""
    listed = SentFiles.of(listing)
    paths = {"", *listed.entries.keys() - listed.files} & deployed.entries.keys()
    return SentFiles({path: copy_of(deployed.entries[path]) for path in paths})


def empty_folder(owner: FileTarget | None = None) -> SentFiles:
    """Return the files of a folder that has none, or is uploaded as a whole."""
    owner = owner or FileTarget()
    uid, gid = int(owner.uid or 0), int(owner.gid or 0)
    return SentFiles({"": Entry(is_folder=True, mode=owner.mode or _FOLDER_MODE, uid=uid, gid=gid)})
