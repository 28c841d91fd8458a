"""Decides which data of a folder that does not fit into a deploy are uploaded.

The request binds the path, and offers mounts with the files that do fit. A release remembers the stamps of its uploads.
Data with another stamp are uploaded if no container has written there, or the user asks to overwrite their path. With
`x-files: checkout` they are uploaded at once, and with `x-files: cluster` they are passed over.
"""

import os
import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from swarm_api.control_pb2 import FolderUpload
from swarm_api.spec._sent_files import (
    ALL_NAMED,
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
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import Checkout

from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.project_files.deployed import Deployed, is_unused_upload
from swarm_manager.core.project_files.paths import Deploy, Owner, ProjectPath
from swarm_manager.core.project_files.stored_files import read_files

_WITHOUT_UPLOAD = "make the mount writable, or build the files into the image"
Pieces = Mapping[str, Checkout.LeftOut]  #: the data that only an upload can bring, by their paths


class Left(Enum):
    """Why changed data are not uploaded."""

    READ_ONLY = auto()  #: the mount has no volume
    RESTORED = auto()  #: the volume comes from a backup, so later changes count from the stamps of this checkout
    UNVERIFIED = auto()  #: its node has yet to say that no container has written there
    CONFLICT = auto()


@dataclass(frozen=True, slots=True)
class LargeData:
    """What becomes of the data that do not fit."""

    is_whole: bool  #: all files of the folder are one piece
    pieces: Pieces
    uploads: Sequence[Checkout.Upload]  #: the pieces that arrive, as the release remembers them
    order: FolderUpload | None  #: without its volume and node; None once the client has carried it out
    set_aside: Sequence[str]  #: the paths at which an upload replaces all that the cluster has
    left: Sequence[str]  #: the pieces that have changed, and are not uploaded
    why_left: Left | None
    has_outgrown_deploys: bool  #: deploys have brought these files so far, and will no longer


def is_writable(path: ProjectPath) -> bool:
    """Say whether the request offers a volume for the large folder."""
    return any(offer.mount.project_folder for offer in path.partial_offers)


def is_global(path: ProjectPath) -> bool:
    """Say whether a service has the large folder on every node."""
    return any(place.is_global for place in path.places if place.partial_offer)


def is_one_piece(path: ProjectPath, deployed: Deployed) -> bool:
    """Say whether nothing shows that the files which fit are of any use without the others."""
    listed = path.listed
    is_project = posixpath.basename(listed.facts.path) in (b".", b"..")
    if not _data(path) or is_project or any(listed.entries[file].git == TRACKED for file in listed.files):
        return False
    return deployed.files is None or "" in listed.left_out or "" in deployed.files.uploads


def large_data(path: ProjectPath, deployed: Deployed, deploy: Deploy) -> LargeData:
    """Decide for a folder that does not stay on the nodes. Raises FolderError."""
    return _LargeFolder(path, deployed, deploy).decide()


def _data(path: ProjectPath) -> list[Checkout.LeftOut]:
    return [item for item in path.listed.facts.left_out if item.is_data]


class _LargeFolder:
    def __init__(self, path: ProjectPath, deployed: Deployed, deploy: Deploy) -> None:
        self._path, self._deployed, self._deploy = path, deployed, deploy
        self._uploaded = deployed.files.uploads if deployed.files else {}
        self._is_writable = is_writable(path)
        self._is_whole = self._is_writable and is_one_piece(path, deployed)
        self._follows_checkout = self._is_writable and path.owner is Owner.CHECKOUT
        self._takes_unasked = self._is_writable and path.owner is Owner.UNSTATED and deploy.is_finalized
        self._due = set(map(os.fsdecode, path.sent.due_paths))
        unclaimed = deployed.unclaimed_upload
        self._has_made_volume = unclaimed is not None and bool(path.sent.upload_id) and not path.sent.is_upload_waiting
        self._is_interrupted = unclaimed is not None and is_unused_upload(unclaimed) and not self._has_made_volume
        self._is_blank = not deployed.has_volume or self._has_made_volume or self._is_interrupted
        self._pieces = self._whole() if self._is_whole else {os.fsdecode(item.path): item for item in _data(path)}

    def decide(self) -> LargeData:
        path, deployed, pieces = self._path, self._deployed, self._pieces
        asked = self._asked_for()
        has_outgrown = (
            not (asked or self._follows_checkout or self._deploy.is_finalized) and self._has_outgrown_deploys()
        )
        begins_again = self._is_interrupted and (self._follows_checkout or self._takes_unasked)
        if begins_again:  # all files in the volume are those of that deploy
            asked = set(pieces)
        changed = self._changed_with_journals()
        wanted = pieces.keys() if self._is_first(has_outgrown=has_outgrown) else asked
        arriving = list(dict.fromkeys([*self._unasked(changed), *(name for name in pieces if name in wanted)]))
        is_filled = deployed.unclaimed_upload is None if path.owner is Owner.UNSTATED else not self._has_made_volume
        replaces = deployed.has_volume and (is_filled or begins_again)
        uploads = {name: self._upload(name, replaces=replaces, is_asked=name in asked) for name in arriving}
        left = [] if path.owner is Owner.CLUSTER else [name for name in changed if name not in uploads]
        why_left = self._why_left() if left else None
        adopted = left if why_left is Left.RESTORED else ()
        stamps = (Checkout.Upload(path=pieces[name].path, stamp=pieces[name].stamp) for name in adopted)
        order = FolderUpload(
            folder=path.name, paths=map(os.fsencode, arriving), is_whole=self._is_whole, replaces=replaces
        )
        is_carried_out = bool(path.sent.upload_id) and deployed.has_volume
        return LargeData(
            is_whole=self._is_whole,
            pieces=pieces,
            uploads=[*uploads.values(), *stamps],
            order=order if arriving and not is_carried_out else None,
            set_aside=[name for name, upload in uploads.items() if replaces and not upload.is_partial],
            left=left,
            why_left=why_left,
            has_outgrown_deploys=has_outgrown,
        )

    def _unasked(self, changed: list[str]) -> list[str]:
        """Return the changed pieces that arrive although the user has not asked to overwrite them."""
        if self._follows_checkout or (self._takes_unasked and self._is_blank and not is_global(self._path)):
            return changed
        return [name for name in changed if self._takes_unasked and name in self._due]

    def _why_left(self) -> Left:
        if not self._is_writable:
            return Left.READ_ONLY
        if self._takes_unasked and self._deployed.unclaimed_upload is not None and not self._is_blank:
            return Left.RESTORED
        return Left.UNVERIFIED if self._takes_unasked and self._deployed.has_volume else Left.CONFLICT

    def _is_first(self, *, has_outgrown: bool) -> bool:
        """Say whether the folder's volume begins with this upload."""
        deployed = self._deployed
        is_new = deployed.cluster_copies is None
        if self._has_made_volume and is_new:
            return self._is_whole or deployed.files is None
        if has_outgrown:
            return self._is_whole
        return self._is_writable and is_new and not deployed.has_volume and deployed.files is None

    def _upload(self, name: str, *, replaces: bool, is_asked: bool) -> Checkout.Upload:
        return Checkout.Upload(
            path=self._pieces[name].path,
            stamp=self._pieces[name].stamp,
            id=self._path.sent.upload_id if replaces else "",
            follows_sent_files=self._deployed.mounted is not None,
            is_partial=(self._follows_checkout and not is_asked) or None,
            needs_unwritten=(self._takes_unasked and replaces and not is_asked) or None,
        )

    def _whole(self) -> dict[str, Checkout.LeftOut]:
        listed, data = self._path.listed, _data(self._path)
        small = ((name, listed.entries[name].modified_ns) for name in listed.files)
        large = ((item.path, item.stamp.partition(STAMP_SEPARATOR)[0]) for item in data)
        stamps = [stamp_of([*small, *large]), self._content_stamp()]
        if self._follows_checkout:
            stamps.append(stamp_of((item.path, item.stamp) for item in data))
        return {"": Checkout.LeftOut(reason=data[0].reason, is_data=True, stamp=STAMP_SEPARATOR.join(stamps))}

    def _content_stamp(self) -> str:
        """Return a digest of the files that fit. The listing lacks their sizes, and a build may fix their times."""
        parts = next(offer.files for offer in self._path.partial_offers if offer.mount.project_folder)
        files = read_files(parts, "", self._deploy.configs) or SentFiles({})
        return stamp_of((entry_digest(name, files.entries[name]),) for name in files.files)

    def _asked_for(self) -> set[str]:
        """Return the pieces to overwrite. That also takes away what containers have added, so each must be named."""
        path, pieces = self._path, self._pieces
        asked = set(self._deploy.overwrites(path.own_places)) - {ALL_NAMED}
        is_only_read = path.owner is Owner.CLUSTER and all(offer.mount.read_only for offer in path.partial_offers)
        for name in sorted(name for name in asked if is_within(name, pieces)):
            shown = shown_path(path.sent.node_path, name)
            if name in path.listed.entries and path.listed.entries[name].git == TRACKED:
                continue
            if is_only_read or not self._is_writable:
                raise FolderError(f"{shown} is too large for read-only copies; {_WITHOUT_UPLOAD}.")
            if name not in pieces or database_of(name, pieces.__contains__) != name:
                raise FolderError(f"{shown} is a part of data that are only uploaded as a whole; name all of them.")
        return {name + ending for name in asked for ending in ("", *JOURNAL_ENDINGS)} & pieces.keys()

    def _has_changed(self, name: str) -> bool:
        uploaded, stamp = self._uploaded.get(name, Checkout.Upload()).stamp, self._pieces[name].stamp
        if self._follows_checkout:
            return uploaded != stamp or name in self._due
        parts = zip(uploaded.split(STAMP_SEPARATOR), stamp.split(STAMP_SEPARATOR), strict=False)
        return any(old != new for old, new in parts)

    def _changed_with_journals(self) -> list[str]:
        """Return the pieces that differ from their uploads. A database and its journals only go together."""
        database = {name: database_of(name, self._pieces.__contains__) for name in self._pieces}
        changed = {database[name] for name in self._pieces if self._has_changed(name)}
        return [name for name in self._pieces if database[name] in changed]

    def _has_outgrown_deploys(self) -> bool:
        """Say whether files that only deploys have changed would stay behind, other than ignored ones next to code."""
        files = self._deployed.files
        if files is None or self._deployed.has_volume or self._path.owner is Owner.CLUSTER:
            return False
        large = {os.fsdecode(item.path) for item in _data(self._path)}
        states = {files.entries[name].git for name in files.files if is_within(name, large)}
        return is_one_piece(self._path, self._deployed) or bool(states - {TRACKED, IGNORED})
