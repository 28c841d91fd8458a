"""Folders of the project that containers may write: `./data:/data`, or `.:/app`.

Most such mounts are only read, and the file does not say which. So the folder is sent whole, each node fills a volume
with it, and that volume holds its tasks once a file is written (the manager's `core/data/project_folders.py`).

The specs keep the read-only form of release 0.4, and the request has the writable one next to them. The manager
chooses, because a service that is deployed changes only when its user asks.
"""

import posixpath
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from swarm_api.compose.carried_files import CarriedFiles, NotCarriedError, shown_by
from swarm_api.compose.nested_folders import DataFolders, ProjectBind, SentBind
from swarm_api.control_pb2 import FolderMount
from swarm_api.naming import STACK_LABEL
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES
from swarm_api.spec.host_paths import with_parents
from swarm_api.spec.project_folders import SQLITE_HEADER, is_cache
from swarm_api.types_pb2 import ConfigReference, FileTarget, Mount

_DOCKERS_FOLDER = (0, 0, 0o755)  # the owner and mode of a missing folder that Docker has made


def mounts_for(sent: SentBind, carried: CarriedFiles, folders: DataFolders) -> list[FolderMount]:
    """Return the writable mount and those of the folders inside it; none if the read-only form stays."""
    return _WrittenFolders(carried, folders).mounts_for(sent) if carried.keeps_writes else []


@dataclass(frozen=True, slots=True)
class _WrittenFolders:
    carried: CarriedFiles
    folders: DataFolders

    def mounts_for(self, sent: SentBind) -> list[FolderMount]:
        bind = sent.bind
        if bind.source in self.folders.volumes:
            return list(self._with_owner(sent))
        if bind.takes_any_node or not self._is_sent(bind.source):
            return []
        outer = self._mount(sent, bind.source, bind.target)
        outer.replaced.extend(sent.replaced)
        nested = [self._mount(sent, path, target) for path, target in self._inside(bind)]
        for inner in nested:
            inner.outer_folder = outer.mount.project_folder
        return [outer, *nested]

    def _with_owner(self, sent: SentBind) -> Iterator[FolderMount]:
        files, source = self.carried.files, sent.bind.source
        if sent.bind.read_only or not (files.is_complete and files.exists(source)):
            return
        uid, gid = files.owner(source)
        if (uid, gid, files.mode(source)) != _DOCKERS_FOLDER:
            owner = FileTarget(uid=str(uid), gid=str(gid), mode=files.mode(source))
            mount = Mount(type=Mount.TYPE_VOLUME, source=self.folders.volumes[source], target=sent.bind.target)
            mount.volume_labels[STACK_LABEL] = self.carried.names.stack
            mount.volume_owner.CopyFrom(owner)
            yield FolderMount(service=sent.service, mount=mount)

    def _mount(self, sent: SentBind, source: Path, target: str) -> FolderMount:
        mount = Mount(type=Mount.TYPE_VOLUME, target=target, read_only=sent.bind.read_only, volume_no_copy=True)
        mount.project_folder = self.folders.names[source]
        mount.volume_labels[STACK_LABEL] = self.carried.names.stack
        if self.carried.files.is_file(source):
            mount.volume_subpath = source.name
        folder = FolderMount(service=sent.service, mount=mount, files=self.carried.writable[source])
        for part in folder.files:
            part.target.name = target
        return folder

    def _inside(self, bind: ProjectBind) -> Iterator[tuple[Path, str]]:
        """Yield the folders in this one that have a volume of their own, unless another mount hides them."""
        for path in self.folders.sent_inside(bind.source):
            place = posixpath.join(bind.target, path.relative_to(bind.source))
            is_shown = next(parent for parent in with_parents(place) if parent in bind.targets) == bind.target
            if is_shown and self._is_sent(path):
                yield path, place

    def _is_sent(self, source: Path) -> bool:
        if source not in self.carried.writable:
            self.carried.writable[source] = self._pack(source) if self._may_be_written(source) else []
        return bool(self.carried.writable[source])

    def _may_be_written(self, source: Path) -> bool:
        files = self.carried.files
        if files.is_file(source):
            return source in self.folders.written and self._is_for_data(source)
        related = (source, *source.parents, *self.folders.sent_inside(source))
        return any(path in self.folders.written and not files.is_file(path) for path in related)

    def _is_for_data(self, file: Path) -> bool:
        """Say whether a single file is empty or a database. Any other stays in the node's memory, as a secret does."""
        with suppress(OSError):
            data = self.carried.files.read(file, MAX_ARCHIVE_BYTES)
            return not data or data.startswith(SQLITE_HEADER)
        return False

    def _pack(self, source: Path) -> list[ConfigReference]:
        """Return the parts of one archive for all services, so that they begin with the same volume."""
        binds = self.folders.binds_of(source)
        tests = [shown_by(source, bind.target, bind.targets) for bind in binds]

        def without(is_left_out: Callable[[Path], bool]) -> Callable[[Path], bool]:
            return lambda path: not is_left_out(path) and any(is_shown(path) for is_shown in tests)

        attempts: Collection[Callable[[Path], bool]] = (
            lambda path: is_cache(path.name),
            lambda _: False,  # this takes no room if the read-only form is the same archive
            lambda path: is_cache(path.name) or path == source / ".git",
        )
        for is_left_out in attempts:
            with suppress(NotCarriedError):
                return self.carried.archive_of(source, "", without(is_left_out))
        return []
