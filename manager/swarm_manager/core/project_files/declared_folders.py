"""The steps of a deploy that only folders with `x-files` have. Their releases are made in `next_files.py`."""

import os

from swarm_api.control_pb2 import FolderMount, SentFolder
from swarm_api.kinds import name_of
from swarm_api.spec._sent_files import SentFiles
from swarm_api.spec.archives import references_to, split
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import Checkout, ConfigReference, Remedy

from swarm_manager.core.data.copies import folder_copies_by_age
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.project_files.draft import Draft
from swarm_manager.core.project_files.read_only import copies_of_folder
from swarm_manager.core.project_files.stored_files import copies_at, read_files
from swarm_manager.core.project_files.uploads import is_unused_upload, unclaimed_upload


def check_declared_folders(draft: Draft) -> None:
    """Raise FolderError if a checkout lacks a folder that is its own."""
    for folder in (folder for folder in draft.request.sent_folders if folder.listing.checkout.files):
        listed = SentFiles.of(folder.listing)
        if listed.follows_checkout and draft.places_of(folder) and not listed.facts.is_edit:
            _require_files(draft, folder, listed)
            _warn_of_unknown_files(draft, folder)


def _warn_of_unknown_files(draft: Draft, folder: SentFolder) -> None:
    """A backup lacks the record of which files have come by uploads."""
    volume = unclaimed_upload(draft.view, folder.name)
    if volume is None or (is_unused_upload(volume) and folder.node_path):
        return
    target = draft.places_of(folder)[0].target
    if not (folder.node_path and "" in draft.take_overwrites([target])):
        draft.findings.warnings.append(
            f"The node does not know which large files in the volume {name_of(volume)} came from a checkout. So at "
            f"{target}, those that you have deleted stay until you delete them in a container, and those that differ "
            "from yours are set aside."
        )


def _require_files(draft: Draft, folder: SentFolder, listed: SentFiles) -> None:
    targets = [place.target for place in draft.places_of(folder)]
    path = shown_path("", os.fsdecode(listed.facts.path))
    if not listed.entries:
        raise FolderError(
            f"This checkout lacks {path}, whose mount has 'x-files: checkout', so nothing was changed; build it, or "
            "deploy from a checkout that has it."
        )
    is_empty = not listed.files and not any(item.is_data for item in listed.facts.left_out)
    if is_empty and _has_deployed_files(draft, folder) and "" not in draft.take_overwrites(targets):
        raise FolderError(
            f"In this checkout {path} is empty, and its mount has 'x-files: checkout', so nothing was changed",
            Remedy(
                action="Build it, or have the deployed files at its target overwritten.",
                cli=f"build it, or remove all deployed files with --overwrite-files={targets[0]}",
            ),
        )


def _has_deployed_files(draft: Draft, folder: SentFolder) -> bool:
    if (deployed := draft.deployed_files(folder.name)) is not None:
        return bool(deployed.files) or any(upload.stamp for upload in deployed.facts.uploads)
    if folder.name in draft.records or folder_copies_by_age(draft.view, folder.name, unclaimed=True):
        return True
    return any(copies_at(draft.latest.get(place.service, ContainerSpec()), place.target) for place in folder.places)


def keep_declared_volumes(draft: Draft) -> None:
    """Let a folder keep its volume although it is only read, and has become small enough for read-only copies."""
    asked = {(wanted.service, wanted.mount.target) for wanted in draft.request.folder_mounts}
    for folder in draft.request.sent_folders:
        if not (folder.listing.checkout.files and draft.has_volume_for(folder)):
            continue
        for place in draft.places_of(folder):
            if place.is_nested or place.takes_any_node or (place.service, place.target) in asked:
                continue
            wanted = draft.folder_mount(folder.name, place, read_only=True)
            _pack_copies(draft, wanted, copies_of_folder(draft.containers[place.service], folder, place.target))
            if wanted.files:
                draft.request.folder_mounts.append(wanted)


def _pack_copies(draft: Draft, wanted: FolderMount, copies: list[ConfigReference]) -> None:
    """Let the mount take the place of these read-only copies, with an archive of their files."""
    target = wanted.mount.target
    files = read_files(copies, target, draft.sent_configs)
    if files is None:
        return
    deployed = draft.deployed_files(wanted.mount.project_folder)
    if deployed is not None and not copies[0].archive_part:  # single files say nothing of folders
        for path, old in deployed.entries.items():
            new = files.entries.get(path)
            if old.is_folder and (new is None or new.is_folder):
                files.entries[path] = old
    parts = list(split(files.archive(), draft.request.name))
    draft.sent_configs.update((part.annotations.name, part) for part in parts)
    wanted.files.extend(references_to((part.annotations.name for part in parts), target))
    wanted.replaced.extend(file.target.name for file in copies)


def share_cluster_folders(draft: Draft) -> None:
    """Mark all mounts of the folders with `x-files: cluster`, so that their replicas begin on one copy."""
    request = draft.request
    names = {folder.name for folder in request.sent_folders if folder.listing.checkout.files == Checkout.FILES_CLUSTER}
    mounts = [mount for container in draft.containers.values() for mount in container.mounts]
    mounts += (wanted.mount for wanted in request.folder_mounts)
    mounts += (nested.mount for nested in request.nested_mounts)
    for mount in mounts:
        if folder_of_mount(mount) in names:
            mount.is_shared = True
