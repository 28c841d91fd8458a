"""Folders and single files of the project that containers may write: `./data:/data`, or `.:/app`.

Most such mounts are only read, and the file does not say which. So the folder is sent whole, each node fills a volume
with it, and that volume holds its tasks once a file is written (the manager's `core/data/project_folders.py`).

The specs have the read-only form, and the request has the writable one next to them. The manager
chooses, because a service that is deployed changes only when its user asks.
"""

import posixpath
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from swarm_api.compose.carried_files import CarriedFiles, NotCarriedError, hidden_in, outside_of
from swarm_api.compose.nested_folders import DataFolders, ProjectBind, SentBind
from swarm_api.control_pb2 import FolderMount
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._sent_files import BYTECODE_FOLDER, GIT_FOLDER
from swarm_api.spec.host_paths import with_parents
from swarm_api.types_pb2 import ConfigReference, FileTarget, Mount

_DOCKERS_FOLDER = (0, 0, 0o755)  # the owner and mode of a missing folder that Docker has made


def mounts_for(sent: SentBind, carried: CarriedFiles, folders: DataFolders) -> list[FolderMount]:
    """Return the writable mount and those of the folders inside it; none if the read-only form stays."""
    return WrittenFolders(carried, folders).mounts_for(sent)


@dataclass(frozen=True, slots=True)
class WrittenFolders:
    """Makes the writable mounts of a project's folders."""

    carried: CarriedFiles
    folders: DataFolders

    def mounts_for(self, sent: SentBind) -> list[FolderMount]:
        """See the function of this name."""
        bind = sent.bind
        if bind.source in self.folders.volumes:
            return list(self._with_owner(sent))
        if bind.takes_any_node or not self.is_sent(bind.source):
            return []
        return self.with_nested(sent, self.carried.writable[bind.source])

    def with_nested(self, sent: SentBind, parts: list[ConfigReference]) -> list[FolderMount]:
        """Return the mount with this archive, and those of the sent folders inside it."""
        outer = self.mount(sent, sent.bind.source, sent.bind.target, parts)
        outer.replaced.extend(sent.replaced)
        mounts = [outer]
        for path, target in self.folders_inside(sent.bind):
            if path not in self.folders.volumes and self.is_sent(path):
                mounts.append(self.mount(sent, path, target, self.carried.writable[path]))
                mounts[-1].outer_folder = outer.mount.project_folder
        return mounts

    def _with_owner(self, sent: SentBind) -> Iterator[FolderMount]:
        files, source = self.carried.files, sent.bind.source
        if sent.bind.read_only or not (files.source.is_complete and files.exists(source)):
            return
        status = files.status(source)
        uid, gid = status.owner
        if (uid, gid, status.mode) != _DOCKERS_FOLDER:
            owner = FileTarget(uid=str(uid), gid=str(gid), mode=status.mode)
            mount = Mount(type=Mount.TYPE_VOLUME, source=self.folders.volumes[source], target=sent.bind.target)
            mount.volume_labels[STACK_LABEL] = self.carried.names.stack
            mount.volume_owner.CopyFrom(owner)
            yield FolderMount(service=sent.service, mount=mount)

    def mount(self, sent: SentBind, source: Path, target: str, parts: list[ConfigReference]) -> FolderMount:
        """Return a mount of the volume that begins with this archive."""
        mount = Mount(type=Mount.TYPE_VOLUME, target=target, read_only=sent.bind.read_only, volume_no_copy=True)
        mount.project_folder = self.folders.names[source]
        mount.volume_labels[STACK_LABEL] = self.carried.names.stack
        if self.carried.files.is_file(source):
            mount.volume_subpath = source.name
        folder = FolderMount(service=sent.service, mount=mount, files=parts)
        for part in folder.files:
            part.target.name = target
        return folder

    def folders_inside(self, bind: ProjectBind) -> Iterator[tuple[Path, str]]:
        """Yield the folders in this one that have a volume of their own, unless another mount hides them."""
        for path in self.folders.mounted_inside(bind.source):
            place = posixpath.join(bind.target, path.relative_to(bind.source))
            is_shown = next(parent for parent in with_parents(place) if parent in bind.targets) == bind.target
            if is_shown:
                yield path, place

    def is_sent(self, source: Path) -> bool:
        """Pack the path if a service may write it, and say whether it is sent whole."""
        if source not in self.carried.writable:
            self.carried.writable[source] = self._pack(source) if self.may_be_written(source) else []
        return bool(self.carried.writable[source])

    def may_be_written(self, source: Path) -> bool:
        """Say whether a service may write there, also by a mount inside or around it, or needs a volume anyway."""
        files = self.carried.files
        if files.is_file(source):
            return source in self.folders.written
        if source in self.folders.too_large_for_copies:
            return True
        related = (source, *source.parents, *self.folders.sent_inside(source))
        return any(path in self.folders.written and not files.is_file(path) for path in related)

    def shown_in(self, source: Path) -> Callable[[Path], bool]:
        """Return a test of whether any service sees a path below this one, outside the inner paths with `x-files`."""
        hidden = {hidden_in(source, bind.target, bind.targets) for bind in self.folders.binds_of(source)}
        tests = [outside_of(paths) for paths in hidden]
        keyed = set(self.folders.keyed_below(source))
        if len(tests) == 1 and not keyed:
            return tests[0]
        return lambda path: path not in keyed and any(is_shown(path) for is_shown in tests)

    def _pack(self, source: Path) -> list[ConfigReference]:
        """Return the parts of one archive for all services, so that they begin with the same volume."""
        is_shown = self.shown_in(source)

        def is_needed(path: Path) -> bool:
            return path.name != BYTECODE_FOLDER and is_shown(path)

        # The second takes no room if the read-only form is the same archive.
        for is_packed in (is_needed, is_shown):
            with suppress(NotCarriedError):
                return self.carried.archive_of(source, "", is_packed)
        with suppress(NotCarriedError):
            git_folder = source / GIT_FOLDER
            parts = self.carried.archive_of(source, "", lambda path: path != git_folder and is_needed(path))
            self.carried.without_git.add(source)
            return parts
        return []
