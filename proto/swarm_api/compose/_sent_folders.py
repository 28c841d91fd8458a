"""Describes the mounted paths of a project to the manager, which decides what becomes of their files."""

import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from swarm_api.compose._folder_listing import FolderListing
from swarm_api.compose._received_files import superseded_files
from swarm_api.compose._written_folders import WrittenFolders
from swarm_api.compose.carried_files import CarriedFiles, NotCarriedError
from swarm_api.compose.nested_folders import DataFolders, SentBind
from swarm_api.control_pb2 import FolderMount, SentFolder
from swarm_api.spec._sent_files import GIT_FOLDER, IGNORED
from swarm_api.spec.archives import references_to
from swarm_api.types_pb2 import Checkout, ConfigReference, Mount


class SentFolders:
    """Make it after all other mounts: a folder that is sent in part gets only the room that they have left."""

    def __init__(self, project: Path, carried: CarriedFiles, folders: DataFolders) -> None:
        self._project, self._carried, self._folders = project, carried, folders
        self._written = WrittenFolders(carried, folders)
        self._described: dict[Path, SentFolder] = {}
        self._partial: dict[Path, list[ConfigReference]] = {}  # the archives of those that cannot be sent whole
        self._superseded: dict[Path, list[tuple[Path, Checkout.Superseded]]] = defaultdict(list)  # at or below a path
        for file, version in superseded_files(project, carried.files.disk) if carried.files.disk else ():
            for outer in (file, *file.parents):
                self._superseded[outer].append((file, version))

    def all(self) -> list[SentFolder]:
        """Return the paths that were added."""
        return list(self._described.values())

    def add(self, sent: SentBind, *, is_writable: bool) -> bool:
        """Describe a service's mount. Return whether the manager gets an offer in the place of a path on the nodes."""
        bind, files = sent.bind, self._carried.files
        has_key = bind.source in self._folders.whose and bool(sent.replaced)
        if files.is_file(bind.source) and not (is_writable or has_key or self._is_ignored_file(sent)):
            return False
        is_node_path = not (is_writable or sent.replaced or bind.source in self._folders.volumes)
        folder = self._describe(bind.source, self._project_of(sent), is_partial=is_node_path)
        if is_node_path and bind.source not in self._partial:
            return False
        place = folder.places.add(service=sent.service, target=bind.target)
        if has_key and bind.takes_any_node:
            place.takes_any_node = True
        if is_node_path:
            folder.partial_mounts.extend(self._partial_mounts(sent))
        if self._written.may_be_written(bind.source) and not bind.takes_any_node:
            self._add_inner_folders(sent)
        return is_node_path

    def add_keyed_inside(self, sent: SentBind) -> None:
        """Note where the service is to see paths with `x-files`. The manager refuses a deploy that leaves one out."""
        for path, target in self._folders.keyed_inside(sent.bind):
            inner = self._describe(path, self._project_of(sent), is_partial=False)
            place = SentFolder.Place(service=sent.service, target=target, is_nested=True)
            if place not in inner.places:
                inner.places.append(place)

    def _project_of(self, sent: SentBind) -> Path:
        return sent.project or self._project

    def _is_ignored_file(self, sent: SentBind) -> bool:
        listing = FolderListing(self._carried.files, sent.bind.source, self._project_of(sent), lambda _: True, ())
        return bool(sent.replaced) and listing.entries()[""].git == IGNORED

    def _add_inner_folders(self, sent: SentBind) -> None:
        bind = sent.bind
        for path, target in self._written.folders_inside(bind):
            inner = self._describe(path, self._project_of(sent), is_partial=self._is_too_much(path))
            inner.places.add(service=sent.service, target=target, is_nested=True)
            # The whole project is mounted for its code, and a database's folder would tie it to one node.
            is_wanted = path in self._folders.whose or not self._project_of(sent).is_relative_to(bind.source)
            if path in self._partial and is_wanted:
                mount = self._written.mount(sent, path, target, self._partial[path])
                mount.outer_folder = self._folders.names[bind.source]
                inner.partial_mounts.append(mount)

    def _partial_mounts(self, sent: SentBind) -> Iterator[FolderMount]:
        bind, parts = sent.bind, self._partial[sent.bind.source]
        if self._written.may_be_written(bind.source) and not bind.takes_any_node:
            yield from self._written.with_nested(sent, parts)
        else:
            files = references_to((part.config_name for part in parts), bind.target)
            yield FolderMount(service=sent.service, mount=Mount(target=bind.target), files=files)

    def _is_too_much(self, source: Path) -> bool:
        is_writable = source not in self._folders.volumes and self._written.may_be_written(source)
        return is_writable and not self._written.is_sent(source)

    def _describe(self, source: Path, project: Path, *, is_partial: bool) -> SentFolder:
        if source in self._described:
            return self._described[source]
        listing = self._list(source, project, asks_git=True)
        whose = self._folders.whose.get(source)
        if whose and is_partial and not listing.fit_into(self._carried.room_bytes):
            listing = self._list(source, project, asks_git=False)  # so that tracked files are uploaded too
        folder = self._described[source] = SentFolder(name=self._folders.names[source])
        if source in self._carried.without_git:
            listing.leave_out(GIT_FOLDER)
        if is_partial and not self._pack_rest(source, listing):
            return folder
        folder.listing.CopyFrom(listing.archive(reads_data=whose == Checkout.FILES_CHECKOUT))
        # A path that is missing altogether says nothing about its files.
        for file, version in self._superseded.get(source, ()) if folder.listing.entries else ():
            path = os.fsencode("/".join(file.relative_to(source).parts))
            folder.listing.checkout.superseded.add(path=path).MergeFrom(version)
        if whose:
            folder.listing.checkout.files = whose
        if is_partial:
            folder.node_path = str(source)
        return folder

    def _list(self, source: Path, project: Path, *, asks_git: bool) -> FolderListing:
        apart = set(filter(self._is_too_much, self._folders.sent_inside(source)))
        is_shown = self._written.shown_in(source)
        listing = FolderListing(self._carried.files, source, project, is_shown, apart, asks_git=asks_git)
        for inner in dict.fromkeys([*self._folders.mounted_inside(source), *self._folders.keyed_below(source)]):
            # To give a path its own mount is not to delete the files that this one has there.
            if self._folders.whose.keys() & {source, inner} and not is_shown(inner):
                listing.note_apart(inner)
        return listing

    def _pack_rest(self, source: Path, listing: FolderListing) -> bool:
        """Pack what is not left out, and say whether that was possible."""
        carried = self._carried
        if not (carried.can_upload and listing.fit_into(carried.room_bytes)):
            return False
        entries = {source / path: entry for path, entry in listing.entries().items()}
        packed = {path for path, entry in entries.items() if entry.is_folder or carried.files.is_file(path)}
        has_bare_links = len(packed) < len(entries)
        if not self._written.may_be_written(source) and (has_bare_links or len(packed) == 1):
            return False
        try:
            self._partial[source] = carried.archive_of(source, "", packed.__contains__) if len(entries) > 1 else []
        except NotCarriedError:
            return False
        return True
