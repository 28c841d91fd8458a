"""Reads the files of a mounted path from configs, which are the parts of an archive or hold a file each."""

import os
import posixpath
from collections.abc import Iterable, Mapping, Sequence

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import Entry, SentFiles
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.spec.project_folders import is_folder_volume
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec
from swarm_api.types_pb2 import Checkout, ConfigReference, FileArchive

from swarm_manager.core.state.objects import copy_of

Configs = Mapping[str, ConfigSpec]  #: by name
_FOLDER_MODE = 0o755


def inner_path(path: str, target: str) -> str:
    """Return a container's path relative to the mount at `target`, which it must lie in."""
    relative = posixpath.relpath(path, target)
    return "" if relative == "." else relative


def copies_at(container: ContainerSpec, target: str) -> list[ConfigReference]:
    """Return the parts of the archive at this path, or else the project's single files at and below it."""
    single = (file for file in container.configs if not file.archive_part and is_folder_volume(file.config_name))
    return archives_of(container).get(target) or [
        file for file in single if is_below(file.target.name, canonical(target))
    ]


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


def empty_folder() -> SentFiles:
    """Return the files of a folder that is uploaded as a whole."""
    return SentFiles({"": Entry(is_folder=True, mode=_FOLDER_MODE)})
