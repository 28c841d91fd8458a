"""Lets the read-only copies of a folder keep the ignored files that another checkout has sent.

A `KeptFolder` records them, so that they outlast a `down` and a renamed service.
"""

import os
import posixpath
from collections.abc import Container, Iterable

from swarm_api.control_pb2 import KeptFolder, SentFolder
from swarm_api.kinds import SERVICE, STACK
from swarm_api.objects_pb2 import Service
from swarm_api.spec._sent_files import IGNORED, UNTRACKED, SentFiles, is_of_git, is_within
from swarm_api.spec.archives import references_to
from swarm_api.spec.project_folders import path_digest
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import Checkout, ConfigReference, FileArchive, Mount

from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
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
from swarm_manager.core.project_files.uploads import unclaimed_upload
from swarm_manager.core.releases import oldest_held
from swarm_manager.core.state.objects import copy_of


def release_read_only_folders(draft: Draft, writable: Container[str]) -> None:
    """Give the services their next copies of all other folders. Raises FolderError."""
    for folder in draft.request.sent_folders:
        for place in () if folder.name in writable else draft.places_of(folder):
            _release_copies(draft, folder, place)


def cluster_copies(draft: Draft, folder: SentFolder) -> SentFiles | None:
    """Return the read-only copies of a folder with `x-files: cluster`, while the cluster has no other files of it."""
    is_clusters = folder.listing.checkout.files == Checkout.FILES_CLUSTER
    if not is_clusters or draft.deployed_files(folder.name) is not None:
        return None
    if draft.has_volume_for(folder) and unclaimed_upload(draft.view, folder.name) is None:
        return None
    for place in folder.places:
        files = read_files(_deployed_copies(draft, folder, place), place.target, draft.stored_configs)
        if files is not None and files.facts.path in (b"", folder.listing.checkout.path):
            return files
    return None


def _deployed_copies(draft: Draft, folder: SentFolder, place: Place) -> list[ConfigReference]:
    serving = copies_of_folder(_serving_container(draft, place.service), folder, place.target)
    return serving or _recorded_copies(draft, folder, place.target)


def _recorded_copies(draft: Draft, folder: SentFolder, target: str) -> list[ConfigReference]:
    record = copy_of(draft.records.get(folder.name, KeptFolder()))
    for file in record.copies:
        file.target.name = shown_path(target, inner_path(file.target.name, record.mount.target))
    return list(record.copies)


def _record(draft: Draft, folder: SentFolder, place: Place, files: SentFiles) -> None:
    had_record = bool(_recorded_copies(draft, folder, place.target))
    ignored = {path for path in files.files if files.entries[path].git == IGNORED and not is_of_git(path)}
    if not (ignored or files.belongs_to_cluster):
        if had_record:
            draft.new_records.setdefault(folder.name, None)
        return
    record = draft.new_records[folder.name] = KeptFolder(path=folder.listing.checkout.path)
    record.mount.CopyFrom(Mount(type=Mount.TYPE_VOLUME, source=folder.name, target=place.target))
    for file in copies_of_folder(draft.containers[place.service], folder, place.target):
        if file.archive_part or inner_path(file.target.name, place.target) in ignored:
            record.copies.append(file)
            record.parts.append(file.config_name)
    is_first = not had_record and draft.view.named(STACK, draft.request.name) is None
    record.sole_checkout = draft.request.folder if is_first or files.facts.is_sole else ""


def _release_copies(draft: Draft, folder: SentFolder, place: Place) -> None:
    container, target = draft.containers[place.service], place.target
    mount = mount_at(container, target)
    if place.is_nested or (mount is not None and mount.source != folder.name):
        return
    old = _deployed_copies(draft, folder, place)
    new = copies_of_folder(container, folder, target)
    release = _next_copies(draft, folder, place, old, new)
    if release is None:
        return
    if mount is not None:  # the empty volume for a missing folder
        container.mounts.remove(mount)
        _drop_owner(draft, place)
    if _is_archive(new) or (release.kept and _is_archive(old)) or release.files.belongs_to_cluster:
        is_deployed = _is_archive(old) and not release.is_new
        parts = [part.config_name for part in old] if is_deployed else draft.store(release.files, target)
        for file in new:
            container.configs.remove(file)
        container.configs.extend(references_to(parts, target))
    else:
        for file in new:
            if entry := release.files.entries.get(inner_path(file.target.name, target)):
                file.target.uid, file.target.gid = str(entry.uid), str(entry.gid)
        paths = set(release.kept) - _with_own_mounts(draft, place, release.kept)
        kept = (file for file in old if inner_path(file.target.name, target) in paths)
        container.configs.extend(ConfigReference(config_name=file.config_name, target=file.target) for file in kept)
    _record(draft, folder, place, release.files)
    sentences.tell_changes(draft.findings, release, target, is_written=False)


def _with_own_mounts(draft: Draft, outer: Place, paths: Iterable[str]) -> set[str]:
    """Return those paths of a folder that the service gets from an inner mount with `x-files`."""
    keyed = (folder for folder in draft.request.sent_folders if folder.listing.checkout.files)
    places = (place for folder in keyed for place in folder.places if place.service == outer.service)
    inner = {inner_path(place.target, outer.target) for place in places} - {""}
    return {path for path in paths if is_within(path, inner)}


def _serving_container(draft: Draft, name: str) -> ContainerSpec:
    """A failed release has taken its files with it."""
    service = draft.view.named(SERVICE, name) or Service()
    has_failed = service.update_status.failed or blocking_service(draft.view, service) is not None
    earlier = oldest_held(service) if has_failed else None
    return (earlier or service).spec.task.container


def _next_copies(
    draft: Draft, folder: SentFolder, place: Place, old: list[ConfigReference], new: list[ConfigReference]
) -> NextFiles | None:
    """Return None if the request is to stay as it is."""
    target = place.target
    deployed = read_files(old, target, draft.stored_configs)
    if deployed is not None and deployed.facts.path not in (b"", folder.listing.checkout.path):
        deployed = None  # the service mounts another folder there now
    if deployed is not None and not _is_archive(old):  # a single file's config does not say what git knew of it
        ignored = {inner_path(file.target.name, target) for file in _recorded_copies(draft, folder, target)}
        for path in ignored.intersection(deployed.files):
            deployed.entries[path].git = IGNORED
    if not old and folder.listing.checkout.files == Checkout.FILES_CLUSTER:  # it was writable, or another service's
        deployed = draft.deployed_files(folder.name) or cluster_copies(draft, folder)
    files = read_files(new, target, draft.sent_configs)
    if deployed is not None and not new:
        files = empty_checkout(deployed, FileArchive())
    if files is None:
        return None
    # A missing path needs consent while its service exists. After `down`, it says nothing in any checkout.
    is_sole = draft.is_sole_checkout(folder.name) and bool(new or draft.view.named(SERVICE, place.service))
    sent = with_listing(files, folder.listing, is_sole=is_sole, has_links=False)
    terms = Terms(is_writable=False, overwrite=draft.take_overwrites([target]))
    if sent.belongs_to_cluster:
        return next_files(deployed, sent, terms)
    if new or sent.entries[""].is_folder:
        release = next_files(deployed, sent, terms)
        return release if new or release.kept else None
    is_kept = sent.state_of_missing("", UNTRACKED) == IGNORED and not (sent.facts.is_sole or "" in terms.overwrite)
    sent.entries[""].git = IGNORED
    return NextFiles(sent, is_new=False, kept=[""]) if is_kept else None


def copies_of_folder(container: ContainerSpec, folder: SentFolder, target: str) -> list[ConfigReference]:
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
