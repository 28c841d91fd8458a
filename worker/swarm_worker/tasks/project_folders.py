"""Puts a project's files into the volumes that stand for its writable folders, just before a container starts.

Containers have written these volumes, so every path is opened without following a link out of them.
"""

import errno
import os
import posixpath
import shutil
import stat
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import filterfalse
from pathlib import Path

from swarm_api.files.machine_files import on_machine
from swarm_api.naming import CONFIG_KEY
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.spec.project_folders import files_digest, first_volume, inherit_folder, is_cache, open_folders
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import ConfigReference, FileArchive, Mount

from swarm_worker.core.sent_files import FOLDER, Action, FileState, is_code_or_settings, merge
from swarm_worker.tasks.files import kinds_of_mounts
from swarm_worker.tasks.pinned_binds import opened
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes import sent_list
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.sent_list import SentList, key_of
from swarm_worker.volumes.staging import sync_file_system

_MAX_NAMED = 10  # files that did not arrive; the status of a task is part of the state
_MAX_EARLIER = 50  # releases
_FIRST_ENGINE_WITH_SUBPATHS = 26
_AGE_NS = 2 * 10**9  # of the files in a new volume, so that even the earliest write has another time
_MAX_SINGLE_SYNCS = 50  # one call for the file system is faster for more, but waits for all other programs' writes
_PARTIAL = ".raftswarm-partial"
#: A container has put something else in the way.
_OBSTACLES = frozenset({errno.ENOTDIR, errno.EISDIR, errno.ENOTEMPTY, errno.EEXIST, errno.ELOOP, errno.EBUSY})
_filling = threading.Lock()

Files = Mapping[str, FileArchive.Entry]


def with_folder_volumes(assigned: Task, node: NodeDescription) -> Task:
    """Return the task with a volume for each folder. An engine that cannot mount a single file of one gets a copy."""
    if not open_folders(assigned.spec.container):
        return assigned
    task = Task()
    task.CopyFrom(assigned)
    major = node.engine.version.partition(".")[0]
    has_subpaths = not major.isdecimal() or int(major) >= _FIRST_ENGINE_WITH_SUBPATHS
    for mount in open_folders(assigned.spec.container):
        if mount.volume_subpath and not has_subpaths:
            task.spec.container.mounts.remove(mount)
        else:
            inherit_folder(task.spec.container, mount, first_volume(assigned.spec.container, mount))
    return task


def without_unfilled_volumes(container: ContainerSpec) -> None:
    """Let a container that is no task have read-only copies of the files, where it would get an empty volume."""
    targets = archives_of(container)
    for mount in [mount for mount in container.mounts if mount.target in targets]:
        if mount.type == Mount.TYPE_VOLUME and not (mount.source or mount.volume_driver_opts):
            container.mounts.remove(mount)


def fill_folders(
    assigned: Task, node: NodeDescription, content: Callable[[str], bytes], folder_of: Callable[[str], str]
) -> tuple[str, ...]:
    """Bring the task's volumes up to date. Return the container's paths of the files that stay as they were written."""
    task = with_folder_volumes(assigned, node)
    spec = task.spec.container
    archives, unwritten = archives_of(spec), {mount.target for mount in open_folders(assigned.spec.container)}
    kept: list[str] = []
    unpacked: dict[str, FileArchive] = {}
    for mount in spec.mounts:
        if mount.type != Mount.TYPE_VOLUME or not mount.source or mount.target not in archives:
            continue
        try:
            unpacked = unpacked or {target: _archive(parts, content) for target, parts in archives.items()}
            is_folder_at = {target: archive.entries[0].is_folder for target, archive in unpacked.items()}
            files = _files_of(unpacked[mount.target], mount)
            with _filling:
                volume = _Volume(on_machine(folder_of(mount.source)), task, mount, kinds_of_mounts(task) | is_folder_at)
                paths = volume.fill(files, may_stay_unwritten=mount.target in unwritten)
        except (ValueError, OSError) as error:
            raise RefusedError(f"The files for {mount.target} cannot be put into {mount.source}: {error}.") from error
        kept += [mount.target if mount.volume_subpath else f"{mount.target}/{path}" for path in paths]
    return tuple(path.encode(errors="replace").decode() for path in kept[:_MAX_NAMED])


def _archive(parts: list[ConfigReference], content: Callable[[str], bytes]) -> FileArchive:
    return join(content(CONFIG_KEY + part.config_id) for part in parts)


def _files_of(archive: FileArchive, mount: Mount) -> Files:
    if not archive.entries[0].is_folder:
        return {mount.volume_subpath: archive.entries[0]}
    paths = {os.fsdecode(entry.path): entry for entry in archive.entries}
    return {
        path: entry
        for path, entry in paths.items()
        if path != sent_list.LIST_NAME and not any(map(is_cache, path.split("/")))
    }


def _state_of(path: str, entry: FileArchive.Entry) -> FileState:
    content = FOLDER if entry.is_folder else sent_list.content_of(path, entry.data)
    return FileState(content, entry.uid, entry.gid, entry.mode & 0o777)


class _Volume:
    """One volume of a task that is about to start."""

    def __init__(self, folder: Path, task: Task, mount: Mount, is_folder_at: Mapping[str, bool]) -> None:
        self._folder, self._task = folder, task
        self._release = files_digest(task.spec.container, mount)
        outer = canonical(mount.target)
        self._is_folder_at = {  # the mounts inside this one
            posixpath.relpath(canonical(target), outer): is_folder
            for target, is_folder in is_folder_at.items()
            if is_below(canonical(target), outer) and canonical(target) != outer
        }

    def fill(self, files: Files, *, may_stay_unwritten: bool) -> list[str]:
        """Return the paths that the project has changed, and that stay as they are."""
        folder = self._folder
        is_empty = not any(folder.iterdir())
        if may_stay_unwritten and is_empty and not sent_list.is_untouched(folder):
            sent_list.write_list(folder, SentList(), is_inside=False)
        if not (may_stay_unwritten and sent_list.is_untouched(folder)):
            sent_list.mark_written(folder)
            if is_empty and "" in files:
                self._set_owner("", _state_of("", files[""]))
        elif not sent_list.read_list(folder).release:
            sent_list.write_list(folder, self._fill_new(files), is_inside=False)
        sent = sent_list.read_list(folder)
        undeleted = self._update(sent, files) if self._is_newer_than(sent) else []
        if not self._task.spec.one_off:
            sent.services[self._service] = self._release
        sent.mount_points = sorted({*sent.mount_points, *self._make_mount_points()})
        if sent != sent_list.read_list(folder):
            sent_list.write_list(folder, sent, is_inside=not sent_list.is_untouched(folder))
        self._make_files_to_mount_on()
        kept = (path for path in files if key_of(path) in sent.kept) if sent.release == self._release else ()
        return [*(path for path in kept if not self._has(path, files[path])), *undeleted]

    def _has(self, path: str, entry: FileArchive.Entry) -> bool:
        present = self._look(path)
        return present is not None and present.content == _state_of(path, entry).content

    @property
    def _service(self) -> str:
        return key_of(self._task.service_annotations.name)

    def _is_newer_than(self, sent: SentList) -> bool:
        """Say whether the task brings other files. A service that only restarts must not undo another one's deploy."""
        if sent.release == self._release:
            return False
        if self._service in sent.services:
            return sent.services[self._service] != self._release
        return self._task.spec_version.index >= sent.version

    def _fill_new(self, files: Files) -> SentList:
        for left in self._folder.iterdir():  # of an attempt that a power cut has ended
            if is_real_folder(left):
                shutil.rmtree(left)
            else:
                left.unlink()
        filled_ns = (time.time_ns() - _AGE_NS) // 10**9 * 10**9
        for path, entry in files.items():
            self._write(path, entry, _state_of(path, entry), filled_ns)
        self._sync(files)
        states = {key_of(path): _state_of(path, entry) for path, entry in files.items()}
        return SentList(self._release, self._task.spec_version.index, filled_ns, states)

    def _update(self, sent: SentList, files: Files) -> list[str]:
        """Merge the files into the volume and its list. Return those that stay although the project has lost them."""
        states = {path: _state_of(path, entry) for path, entry in files.items()}
        before = self._sent_before(sent, states)
        yielded_keys = set(sent.yielded)
        yielded = {path for path in before if key_of(path) in yielded_keys}
        # The user may edit code and settings that they have copied back, but a rollback knows nothing of them.
        guarded = yielded if self._release in sent.earlier else set(filterfalse(is_code_or_settings, yielded))
        steps = merge(before, states, self._look, guarded, is_loaded=sent.is_loaded)
        kept = [path for action, path in steps if not self._apply(action, path, files)]
        self._sync([path for action, path in steps if action not in (Action.KEEP, Action.YIELD)])
        yielded -= {path for action, path in steps if action in (Action.WRITE, Action.REWRITE)}
        sent.earlier = [*sent.earlier, sent.release][-_MAX_EARLIER:]
        sent.release, sent.version, sent.is_loaded = self._release, self._task.spec_version.index, False
        sent.files = {key_of(path): state for path, state in states.items()}
        sent.kept = [key_of(path) for path in kept if path in files]
        sent.yielded = sorted({key_of(path) for path in (*yielded, *kept) if path in files})
        return [path for path in kept if path not in files and before[path].content != FOLDER]

    def _sent_before(self, sent: SentList, states: Mapping[str, FileState]) -> dict[str, FileState]:
        """Return the list's files by their paths. After a load, only the image's settings that the project has too."""
        known = {path: sent.files[key_of(path)] for path in states if key_of(path) in sent.files}
        if sent.is_loaded:
            return {path: states[path]._replace(content=state.content) for path, state in known.items()}
        if len(known) < len(sent.files):  # the list does not say which paths the project has lost
            present = (path for path, *_ in sent_list.entries(self._folder, lambda path: key_of(path) in sent.files))
            known |= {path: sent.files[key_of(path)] for path in present if key_of(path) in sent.files}
        return known

    def _sync(self, paths: Collection[str]) -> None:
        """Have these paths on the disk before the list names them: a file that a power cut spoils looks written."""
        if len(paths) > _MAX_SINGLE_SYNCS:
            sync_file_system(self._folder)
            return
        for path in {*paths, *map(posixpath.dirname, paths)}:
            with suppress(OSError, RefusedError), self._opened(path) as handle:  # it may be gone, or a container's link
                os.fsync(handle)

    def _apply(self, action: Action, path: str, files: Files) -> bool:
        """Take a step. Return False if what a container has written is in its way."""
        if action in (Action.KEEP, Action.YIELD) or (action is Action.REMOVE and path in self._is_folder_at):
            return False
        try:
            if action is Action.REMOVE:
                self._remove(path)
            elif action is Action.SET_OWNER:
                self._set_owner(path, _state_of(path, files[path]))
            else:
                present = self._look(path) if action is Action.REWRITE else None
                self._write(path, files[path], present or _state_of(path, files[path]))
        except RefusedError:  # a link leads out of the volume
            return False
        except OSError as error:
            if error.errno not in _OBSTACLES:
                raise
            return False
        return True

    @contextmanager
    def _parent_of(self, path: str, *, create: bool = False) -> Iterator[tuple[int, str]]:
        parent, name = posixpath.split(path)
        with opened(self._folder, parent, create=create) as (handle, _):
            yield handle, name or "."

    def _look(self, path: str) -> FileState | None:
        with suppress(OSError, RefusedError), self._parent_of(path) as (parent, name):
            return sent_list.state_of(path, name, parent)
        return None

    def _write(self, path: str, entry: FileArchive.Entry, owner: FileState, filled_ns: int = 0) -> None:
        """Write a file as a whole. With `filled_ns` the volume is new, and its files are synced later."""
        with self._parent_of(path, create=True) as (parent, name):
            if entry.is_folder:
                with suppress(FileExistsError):
                    os.mkdir(name, dir_fd=parent)
                self._set_owner(path, owner)
                return
            with suppress(FileNotFoundError):
                os.unlink(_PARTIAL, dir_fd=parent)
            with os.fdopen(os.open(_PARTIAL, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent), "wb") as file:
                file.write(entry.data)
                file.flush()
                _own(file.fileno(), owner)
                if filled_ns:
                    os.utime(file.fileno(), ns=(filled_ns, filled_ns))
                else:
                    os.fsync(file.fileno())
            os.rename(_PARTIAL, name, src_dir_fd=parent, dst_dir_fd=parent)

    @contextmanager
    def _opened(self, path: str) -> Iterator[int]:
        with self._parent_of(path) as (parent, name):
            kind = stat.S_IFMT(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode)
            if kind not in (stat.S_IFREG, stat.S_IFDIR):
                raise OSError(errno.ELOOP, "it is neither a file nor a folder")
            handle = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
            try:
                yield handle
            finally:
                os.close(handle)

    def _set_owner(self, path: str, owner: FileState) -> None:
        with self._opened(path) as handle:
            _own(handle, owner)

    def _remove(self, path: str) -> None:
        with suppress(FileNotFoundError), self._parent_of(path) as (parent, name):
            try:
                os.unlink(name, dir_fd=parent)
            except IsADirectoryError:
                os.rmdir(name, dir_fd=parent)

    def _make_mount_points(self) -> Iterator[str]:
        """Make the folders for the mounts inside the volume, which may be read-only. Yield the keys of the files."""
        for path, is_folder in self._is_folder_at.items():
            with suppress(OSError, RefusedError), self._parent_of(f"{path}/" if is_folder else path, create=True):
                if not is_folder:
                    yield key_of(path)

    def _make_files_to_mount_on(self) -> None:
        """They are in the list by now, so they do not count as a write."""
        for path in (path for path, is_folder in self._is_folder_at.items() if not is_folder):
            with suppress(OSError, RefusedError), self._parent_of(path) as (parent, name):
                os.close(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=parent))


def _own(handle: int, owner: FileState) -> None:
    os.fchown(handle, owner.uid, owner.gid)
    os.fchmod(handle, owner.mode)
