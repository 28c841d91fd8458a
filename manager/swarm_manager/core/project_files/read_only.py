"""Lets the read-only copies of a folder keep the ignored files that another checkout has sent."""

import os
import posixpath

from swarm_api.control_pb2 import SentFolder
from swarm_api.spec._sent_files import IGNORED, UNTRACKED
from swarm_api.spec.archives import references_to
from swarm_api.spec.project_folders import path_digest
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import ConfigReference, FileArchive

from swarm_manager.core.project_files import sentences
from swarm_manager.core.project_files.draft import Draft, Place, mount_at
from swarm_manager.core.project_files.next_files import NextFiles, Terms, next_files
from swarm_manager.core.project_files.stored_files import (
    copies_at,
    empty_checkout,
    inner_path,
    read_files,
    with_listing,
)


def release_copies(draft: Draft, folder: SentFolder, place: Place) -> None:
    """Give one service its next copies of the folder. Raises FilesError."""
    container, target = draft.containers[place.service], place.target
    mount = mount_at(container, target)
    if place.is_nested or (mount is not None and mount.source != folder.name):
        return
    old = _copies_of(draft.latest.get(place.service, ContainerSpec()), folder, target)
    new = _copies_of(container, folder, target)
    release = _next_copies(draft, folder, target, old, new)
    if release is None:
        return
    if mount is not None:  # the empty volume for a missing folder
        container.mounts.remove(mount)
        _drop_owner(draft, place)
    if _is_archive(new) or (release.kept and _is_archive(old)):
        is_deployed = _is_archive(old) and not release.is_new
        parts = [part.config_name for part in old] if is_deployed else draft.store(release.files, target)
        for file in new:
            container.configs.remove(file)
        container.configs.extend(references_to(parts, target))
    else:
        kept = (file for file in old if inner_path(file.target.name, target) in release.kept)
        container.configs.extend(ConfigReference(config_name=file.config_name, target=file.target) for file in kept)
    sentences.tell_changes(draft.findings, release, target, is_written=False)


def _next_copies(
    draft: Draft, folder: SentFolder, target: str, old: list[ConfigReference], new: list[ConfigReference]
) -> NextFiles | None:
    """Return None if the request is to stay as it is."""
    deployed = read_files(old, target, draft.stored_configs)
    if deployed is not None and deployed.facts.path not in (b"", folder.listing.checkout.path):
        deployed = None  # the service mounts another folder there now
    files = read_files(new, target, draft.sent_configs)
    if deployed is not None and not new:
        files = empty_checkout(deployed, FileArchive())
    if files is None:
        return None
    sent = with_listing(files, folder.listing, is_sole=draft.is_sole_checkout(folder.name), has_links=False)
    terms = Terms(is_writable=False, overwrite=draft.take_overwrites([target]))
    if new or sent.entries[""].is_folder:
        release = next_files(deployed, sent, terms)
        return release if new or release.kept else None
    is_kept = sent.state_of_missing("", UNTRACKED) == IGNORED and not (sent.facts.is_sole or "" in terms.overwrite)
    return NextFiles(sent, is_new=False, kept=[""]) if is_kept else None


def _copies_of(container: ContainerSpec, folder: SentFolder, target: str) -> list[ConfigReference]:
    """Leave out the single files that other mounts put there. A config's name tells the path that it comes from."""
    source = os.fsdecode(folder.listing.checkout.path)

    def is_of_folder(file: ConfigReference) -> bool:
        path = posixpath.normpath(posixpath.join(source, inner_path(file.target.name, target)))
        return file.config_name.endswith(path_digest(path.encode(errors="replace").decode()))

    return [file for file in copies_at(container, target) if file.archive_part or is_of_folder(file)]


def _drop_owner(draft: Draft, place: Place) -> None:
    mounts = draft.request.folder_mounts
    for wanted in [one for one in mounts if (one.service, one.mount.target) == (place.service, place.target)]:
        mounts.remove(wanted)


def _is_archive(references: list[ConfigReference]) -> bool:
    return any(file.archive_part for file in references)
