"""Decides about a folder that does not fit into a deploy: it is a path on the nodes, or its data are uploaded once.

The request binds the path, and offers mounts with the files that do fit. A release remembers the stamps of its uploads.
Data with another stamp are uploaded if no container has written there, or the user asks to overwrite their path. With
`x-files: checkout` they are uploaded at once, and with `x-files: cluster` they are passed over.
"""

import os
import posixpath
from collections.abc import Container, Iterable

from swarm_api.control_pb2 import FolderMount, FolderUpload, SentFolder
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._sent_files import (
    ALL_NAMED,
    GIT_FOLDER,
    IGNORED,
    JOURNAL_ENDINGS,
    STAMP_SEPARATOR,
    TRACKED,
    SentFiles,
    database_of,
    entry_digest,
    is_within,
    stamp_of,
)
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.project_folders import folder_of_mount, is_volume_for, path_digest
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import Checkout, Mount

from swarm_manager.core.data.file_conflicts import large_data_changed_by_both, refuses_conflicts, without_upload
from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.hidden_data import has_data, may_have_run
from swarm_manager.core.project_files.draft import Draft, LargeChange, mount_at
from swarm_manager.core.project_files.read_only import cluster_copies
from swarm_manager.core.project_files.sentences import names, refuse
from swarm_manager.core.project_files.stored_files import copies_at, read_files
from swarm_manager.core.project_files.uploads import is_unused_upload, unclaimed_upload

_WITHOUT_UPLOAD = "make the mount writable, or build the files into the image"


def decide_large_folders(draft: Draft, survey: Survey) -> None:
    """Take the offered mounts, unless the folder is to be a path on the nodes. Raises FolderError."""
    _forget_deleted_uploads(draft)
    offered = (folder for folder in draft.request.sent_folders if folder.node_path)
    for folder in sorted(offered, key=lambda folder: folder.node_path):
        if any(wanted.service in draft.containers for wanted in folder.partial_mounts):
            _LargeFolder(draft, folder, survey).decide()
    _refuse_missing_paths(draft, survey)


def _forget_deleted_uploads(draft: Draft) -> None:
    """Begin again with a folder whose uploaded volume the user has deleted."""
    for name in list(draft.deployed):
        is_in_use = has_volume(draft.view, name) and unclaimed_upload(draft.view, name) is None
        if not is_in_use and (files := draft.deployed_files(name)) is not None and files.uploads:
            draft.forget_deployed(name)


def _node_path_warning(folder: SentFolder) -> str:
    """Say why a folder is bound on the nodes."""
    obstacles = (item for item in folder.listing.checkout.left_out if item.reason)
    reasons = (f" ({shown_path(folder.node_path, os.fsdecode(item.path))} {item.reason})" for item in obstacles)
    return f"A folder is not sent{next(reasons, '')}: {folder.node_path} must exist on the node of each task."


def _is_on_a_node(draft: Draft, survey: Survey, path: str) -> bool:
    is_recorded = has_data(draft.view, Mount(type=Mount.TYPE_BIND, source=path))
    return is_recorded or any(path in sources.paths for sources in survey.values())


def _refuse_missing_paths(draft: Draft, survey: Survey) -> None:
    """No consent helps a service that would give up its data for a path that only the user's computer has."""
    replaced = {(wanted.service, wanted.mount.target) for wanted in draft.request.folder_mounts}
    for service, container in draft.containers.items() if survey else ():
        for bind in (mount for mount in container.mounts if mount.type == Mount.TYPE_BIND):
            folder = folder_of_mount(draft.old_mount(service, bind.target))
            if bind.bind_create_source or bind.bind_create_on_only_node or (service, bind.target) in replaced:
                continue
            is_same = is_volume_for(folder, bind.source) or folder.endswith(path_digest("."))
            if is_same and has_volume(draft.view, folder) and not _is_on_a_node(draft, survey, bind.source):
                raise FolderError(
                    f"{bind.source} cannot be sent and no node has it, so service {service} would lose sight of its "
                    f"data at {bind.target}; move its large files into the image."
                )


class _LargeFolder:
    def __init__(self, draft: Draft, folder: SentFolder, survey: Survey) -> None:
        self._draft, self._folder = draft, folder
        self._offers = [wanted for wanted in folder.partial_mounts if wanted.service in draft.containers]
        self._places = [place for place in draft.places_of(folder) if not place.is_nested]
        self._listed = SentFiles.of(folder.listing)
        self._deployed = draft.deployed_files(folder.name)
        self._uploaded = self._deployed.uploads if self._deployed else {}
        self._has_volume = has_volume(draft.view, folder.name)
        self._is_on_a_node = _is_on_a_node(draft, survey, folder.node_path)
        self._is_writable = any(wanted.mount.project_folder for wanted in self._offers)
        self._follows_checkout = self._listed.follows_checkout and self._is_writable
        self._data = [item for item in folder.listing.checkout.left_out if item.is_data]
        self._due = set(map(os.fsdecode, folder.due_paths))
        self._takes_unasked = refuses_conflicts(draft.view) and self._is_writable and not self._listed.facts.files

    def decide(self) -> None:
        draft = self._draft
        if self._stays_on_nodes():
            draft.findings.warnings.append(_node_path_warning(self._folder))
            return
        self._warn_of(item for item in self._listed.facts.left_out if item.reason and not item.is_data)
        is_whole = self._is_writable and self._is_one_piece()
        is_new = cluster_copies(draft, self._folder) is None
        is_first = self._is_writable and not self._has_volume and self._deployed is None and is_new
        pieces = self._pieces(is_whole=is_whole)
        asked = self._asked_for(pieces)
        draft.large_paths[self._folder.name] = set(pieces)
        is_settled = asked or self._follows_checkout or self._listed.belongs_to_cluster or refuses_conflicts(draft.view)
        if self._has_outgrown_deploys() and not is_settled:
            then = "it is uploaded, and later only on request" if is_whole else "the deployed files stay"
            draft.findings.objections.append(f"{self._folder.node_path} cannot be sent whole any more, so {then}.")
            is_first = is_whole
        for wanted in self._offers:
            self._take(wanted, is_whole=is_whole)
        unclaimed = unclaimed_upload(draft.view, self._folder.name)
        is_unclaimed = unclaimed is not None
        if is_unclaimed and is_whole:
            draft.forget_deployed(self._folder.name)
        has_made_volume = is_unclaimed and bool(self._folder.upload_id) and not self._folder.is_upload_waiting
        if has_made_volume and is_new:
            is_first = is_whole or self._deployed is None
        if self._follows_checkout and unclaimed and is_unused_upload(unclaimed) and not has_made_volume:
            asked = pieces  # all files there are those of a deploy that was interrupted
        arriving = pieces if is_first else asked
        changed = self._changed_with_journals(pieces)
        is_blank = not self._has_volume or has_made_volume or (unclaimed is not None and is_unused_upload(unclaimed))
        if self._follows_checkout or (self._takes_unasked and is_blank and not self._is_global()):
            arriving = changed | arriving
        elif self._takes_unasked:
            arriving = {path: piece for path, piece in changed.items() if path in self._due} | arriving
        if arriving:
            is_filled = not has_made_volume if self._listed.facts.files else not is_unclaimed
            self._upload(arriving, asked, is_whole=is_whole, replaces=self._has_volume and is_filled)
        staying = [piece for path, piece in changed.items() if path not in arriving]
        if staying and not self._listed.belongs_to_cluster:
            self._leave(staying, is_restored=is_unclaimed and not is_blank)

    def _pieces(self, *, is_whole: bool) -> dict[str, Checkout.LeftOut]:
        """Return the data that only an upload can bring, by their paths."""
        if not is_whole:
            return {os.fsdecode(item.path): item for item in self._data}
        small = ((path, self._listed.entries[path].modified_ns) for path in self._listed.files)
        large = ((item.path, item.stamp.partition(STAMP_SEPARATOR)[0]) for item in self._data)
        stamp = stamp_of([*small, *large])
        stamp += STAMP_SEPARATOR + self._content_stamp()
        if self._follows_checkout:
            stamp += STAMP_SEPARATOR + stamp_of((item.path, item.stamp) for item in self._data)
        return {"": Checkout.LeftOut(reason=self._data[0].reason, is_data=True, stamp=stamp)}

    def _content_stamp(self) -> str:
        """Return a digest of the files that fit. The listing lacks their sizes, and a build may fix their times."""
        own = (wanted.files for wanted in self._offers if wanted.mount.project_folder == self._folder.name)
        files = read_files(next(own, ()), "", self._draft.sent_configs) or SentFiles({})
        return stamp_of((entry_digest(path, files.entries[path]),) for path in files.files)

    def _asked_for(self, pieces: dict[str, Checkout.LeftOut]) -> dict[str, Checkout.LeftOut]:
        """Return the pieces to overwrite. That also takes away what containers have added, so each must be named."""
        paths = set(self._draft.take_overwrites(place.target for place in self._places)) - {ALL_NAMED}
        for path in sorted(path for path in paths if is_within(path, pieces)):
            shown = shown_path(self._folder.node_path, path)
            if path in self._listed.entries and self._listed.entries[path].git == TRACKED:
                continue
            is_only_read = self._listed.belongs_to_cluster and all(one.mount.read_only for one in self._offers)
            if is_only_read or not self._is_writable:
                raise FolderError(f"{shown} is too large for read-only copies; {_WITHOUT_UPLOAD}.")
            if path not in pieces or database_of(path, pieces.__contains__) != path:
                raise FolderError(f"{shown} is a part of data that are only uploaded as a whole; name all of them.")
        with_journals = {path + ending for path in paths for ending in ("", *JOURNAL_ENDINGS)}
        return {path: piece for path, piece in pieces.items() if path in with_journals}

    def _has_changed(self, piece: Checkout.LeftOut) -> bool:
        path = os.fsdecode(piece.path)
        uploaded = self._uploaded.get(path, Checkout.Upload()).stamp
        if self._follows_checkout:
            return uploaded != piece.stamp or path in self._due
        parts = zip(uploaded.split(STAMP_SEPARATOR), piece.stamp.split(STAMP_SEPARATOR), strict=False)
        return any(old != new for old, new in parts)

    def _changed_with_journals(self, pieces: dict[str, Checkout.LeftOut]) -> dict[str, Checkout.LeftOut]:
        """Return the pieces that differ from their uploads. A database and its journals only go together."""
        changed = {database_of(path, pieces.__contains__) for path in pieces if self._has_changed(pieces[path])}
        return {path: piece for path, piece in pieces.items() if database_of(path, pieces.__contains__) in changed}

    def _upload(
        self, pieces: dict[str, Checkout.LeftOut], asked: Container[str], *, is_whole: bool, replaces: bool
    ) -> None:
        draft, folder = self._draft, self._folder
        if not (folder.upload_id and self._has_volume):
            paths = map(os.fsencode, pieces)
            order = FolderUpload(folder=folder.name, paths=paths, is_whole=is_whole, replaces=replaces)
            draft.due_uploads.append((folder, order))
        upload_id = folder.upload_id if replaces else ""
        draft.new_uploads[folder.name] = [
            Checkout.Upload(
                path=piece.path,
                stamp=piece.stamp,
                id=upload_id,
                follows_sent_files=folder.name in draft.mounted,
                is_partial=(self._follows_checkout and path not in asked) or None,
                needs_unwritten=(self._takes_unasked and replaces and path not in asked) or None,
            )
            for path, piece in pieces.items()
        ]
        emptied = [path for path in pieces if path in asked or not self._follows_checkout]
        if replaces and emptied:
            draft.findings.notes.append(
                f"All that the cluster has at {names(self._offers[0].mount.target, emptied)} is set aside, and "
                "'swarm-cli volume backup --removed VOLUME FILE' gets it back."
            )

    def _leave(self, changed: list[Checkout.LeftOut], *, is_restored: bool) -> None:
        """Deal with changed data that this deploy does not upload."""
        draft, target = self._draft, self._offers[0].mount.target
        paths = [os.fsdecode(piece.path) for piece in changed]
        if not self._is_writable:
            source = shown_path(self._folder.node_path, paths[0])
            refuse(draft.view, draft.findings, without_upload(source, changed[0].reason))
        elif is_restored and self._takes_unasked:  # later changes count from the stamps that the checkout has now
            adopted = (Checkout.Upload(path=piece.path, stamp=piece.stamp) for piece in changed)
            draft.new_uploads.setdefault(self._folder.name, []).extend(adopted)
            draft.findings.warnings.append(
                f"The restored volume keeps its data at {names(target, paths)}; --overwrite-files=PATH uploads yours."
            )
        elif self._has_volume and self._takes_unasked:
            draft.large_changes.append(LargeChange(self._folder, target, paths))
        else:
            refuse(draft.view, draft.findings, large_data_changed_by_both(shown_path(target, paths[0])))

    def _stays_on_nodes(self) -> bool:
        draft = self._draft
        for place in self._places:
            had = draft.old_mount(place.service, place.target)
            if had.source == self._folder.node_path and may_have_run(draft.view, place.service):
                return True
        if self._has_volume:
            return False
        if self._is_one_piece() and not self._is_writable:
            return True
        uses_node_path = self._is_on_a_node and not self._follows_checkout  # no deploy would bring changes there
        earlier = ((draft.latest.get(place.service), place.target) for place in self._places)
        if self._deployed is not None or any(old and copies_at(old, target) for old, target in earlier):
            return self._is_one_piece() and uses_node_path and not self._listed.belongs_to_cluster
        return uses_node_path or self._is_global()

    def _is_global(self) -> bool:
        services = {wanted.service for wanted in self._offers}
        return any(is_on_every_node(spec) for spec in self._draft.request.services if spec.annotations.name in services)

    def _is_one_piece(self) -> bool:
        """Say whether nothing shows that the files which fit are of any use without the others."""
        listed = self._listed
        is_project = posixpath.basename(listed.facts.path) in (b".", b"..")
        if not self._data or is_project or any(listed.entries[path].git == TRACKED for path in listed.files):
            return False
        return self._deployed is None or "" in listed.left_out or "" in self._uploaded

    def _has_outgrown_deploys(self) -> bool:
        """Say whether files that only deploys have changed would stay behind, other than ignored ones next to code."""
        if self._deployed is None or self._has_volume:
            return False
        pieces = {os.fsdecode(item.path) for item in self._data}
        states = {self._deployed.entries[path].git for path in self._deployed.files if is_within(path, pieces)}
        return self._is_one_piece() or bool(states - {TRACKED, IGNORED})

    def _take(self, wanted: FolderMount, *, is_whole: bool) -> None:
        draft, name = self._draft, self._folder.name
        container = draft.containers[wanted.service]
        bind = mount_at(container, wanted.mount.target)
        if not wanted.mount.project_folder:
            if bind is not None:
                container.mounts.remove(bind)
            container.configs.extend(wanted.files)
        elif wanted.mount.project_folder != name or (wanted.files and not is_whole):
            draft.request.folder_mounts.append(wanted)
        else:  # as from a checkout that lacks the folder, so that both give the same spec
            empty = Mount(type=Mount.TYPE_VOLUME, source=name, target=wanted.mount.target)
            empty.read_only = wanted.mount.read_only
            empty.volume_labels[STACK_LABEL] = draft.request.name
            if wanted.outer_folder:
                empty.volume_no_copy = True
                draft.request.nested_mounts.add(service=wanted.service, mount=empty)
            elif bind is not None:
                bind.CopyFrom(empty)

    def _warn_of(self, items: Iterable[Checkout.LeftOut]) -> None:
        root, target = self._folder.node_path, self._offers[0].mount.target
        for item in () if self._listed.belongs_to_cluster else items:
            if (path := os.fsdecode(item.path)) != GIT_FOLDER:
                self._draft.findings.warnings.append(
                    f"{shown_path(root, path)} {item.reason}, so {shown_path(target, path)} stays as the cluster has "
                    "it, without any change of yours."
                )
