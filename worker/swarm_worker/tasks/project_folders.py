"""Puts a project's files into the volumes that stand for its writable folders.

That happens just before a container starts, and again under a running one if the manager gives its files back to it.
"""

import posixpath
import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from swarm_api.files.machine_files import on_machine
from swarm_api.naming import CONFIG_KEY
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec._mount_kinds import UNNAMED_VOLUMES, kind_of
from swarm_api.spec._sent_files import Entry, SentFiles, entry_digest, paths_to_overwrite
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.spec.project_folders import (
    files_digest,
    filled_mounts,
    first_volume,
    folder_of_mount,
    inherit_folder,
    mounts_single_files,
    open_folders,
)
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.text._file_names import listed as listed_paths
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import ConfigReference, FileArchive, Mount

from swarm_worker.core.sent_files import Record
from swarm_worker.tasks.files import kinds_of_mounts
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes import sent_list
from swarm_worker.volumes.folder_files import Access, FolderFiles
from swarm_worker.volumes.own_entries import is_real_folder
from swarm_worker.volumes.sent_list import SentList, key_of
from swarm_worker.volumes.uploaded_files import UploadedFiles
from swarm_worker.volumes.written_folder import WrittenFolder, merging

_AGE_NS = 2 * 10**9  # of the files that were sent without a time, so that even the earliest write has another


def with_folder_volumes(assigned: Task, node: NodeDescription) -> Task:
    """Return the task with a volume for each folder. An engine that cannot mount a single file of one gets a copy."""
    if not open_folders(assigned.spec.container):
        return assigned
    task = Task()
    task.CopyFrom(assigned)
    for mount in open_folders(assigned.spec.container):
        if mount.volume_subpath and not mounts_single_files(node):
            task.spec.container.mounts.remove(mount)
        else:
            inherit_folder(task.spec.container, mount, first_volume(assigned.spec.container, mount))
    return task


def without_unfilled_volumes(container: ContainerSpec) -> None:
    """Let a container that is no task have read-only copies of the files, where it would get an empty volume."""
    targets = archives_of(container)
    for mount in [mount for mount in container.mounts if mount.target in targets]:
        if kind_of(mount) in UNNAMED_VOLUMES and not mount.volume_driver_opts:
            container.mounts.remove(mount)


def fill_folders(
    assigned: Task,
    node: NodeDescription,
    content: Callable[[str], bytes],
    folder_of: Callable[[str], str],
    *,
    is_start: bool = True,
) -> None:
    """Bring the task's volumes up to date. Raises RefusedError, for a conflict in any of them before it changes one."""
    if assigned.folders.is_taken_back:
        raise RefusedError("The update has failed, and its files were taken back; deploy again, or roll back.")
    task = with_folder_volumes(assigned, node)
    spec = task.spec.container
    archives, unwritten = archives_of(spec), {mount.target for mount in open_folders(assigned.spec.container)}
    volumes: list[tuple[Mount, _Volume, SentFiles]] = []
    unpacked: dict[str, FileArchive] = {}
    for mount in (mount for mount in filled_mounts(spec) if mount.source):
        with _refusing(mount):
            unpacked = unpacked or {target: _archive(parts, content) for target, parts in archives.items()}
            is_folder_at = {target: archive.entries[0].is_folder for target, archive in unpacked.items()}
            sent = SentFiles.of(unpacked[mount.target], "" if is_folder_at[mount.target] else mount.volume_subpath)
            volume = _Volume(on_machine(folder_of(mount.source)), task, mount, kinds_of_mounts(task) | is_folder_at)
            volumes.append((mount, volume, sent))
    needs_all = is_start and task.folders.fails_on_conflict
    for mount, volume, sent in volumes if needs_all else ():
        with _refusing(mount), merging:
            _refuse_conflicts(mount, volume.conflicts(sent))
    for mount, volume, sent in volumes:
        with _refusing(mount), merging:
            obstacles = volume.fill(sent, may_stay_unwritten=mount.target in unwritten)
        if needs_all:
            _refuse_conflicts(mount, obstacles)


@contextmanager
def _refusing(mount: Mount) -> Iterator[None]:
    try:
        yield
    except (ValueError, OSError) as error:
        raise RefusedError(f"The files for {mount.target} cannot be put into {mount.source}: {error}.") from error


def _refuse_conflicts(mount: Mount, paths: list[str]) -> None:
    if paths:
        names = listed_paths(shown_path(mount.target, "" if mount.volume_subpath else path) for path in paths)
        raise RefusedError(
            f"This release changes {names}, where the cluster has its own data by now; deploy again to see what "
            "settles that."
        )


def _archive(parts: list[ConfigReference], content: Callable[[str], bytes]) -> FileArchive:
    return join(content(CONFIG_KEY + part.config_id) for part in parts)


class _Volume:
    """One volume of a task."""

    def __init__(self, folder: Path, task: Task, mount: Mount, is_folder_at: Mapping[str, bool]) -> None:
        self._folder, self._task, self._mount = folder, task, mount
        self._files = FolderFiles(folder)
        self._release = files_digest(task.spec.container, mount)
        self._service = key_of(task.service_annotations.name)
        outer = canonical(mount.target)
        self._is_folder_at = {  # the mounts inside this one
            posixpath.relpath(canonical(target), outer): is_folder
            for target, is_folder in is_folder_at.items()
            if is_below(canonical(target), outer) and canonical(target) != outer
        }

    def conflicts(self, sent: SentFiles) -> list[str]:
        """Return the paths at which a release that is new to the volume cannot arrive. Change nothing."""
        listed = sent_list.read_list(self._folder)
        if listed.release == self._release or listed.is_loaded or not self._has_turn(listed):
            return []
        decided = WrittenFolder(self._folder, listed, sent).plan(self._overwrite(listed), self._release)
        return [*decided.conflicts, *UploadedFiles(self._folder).conflicts(listed, sent, self._is_folder_at)]

    def fill(self, sent: SentFiles, *, may_stay_unwritten: bool) -> list[str]:
        """Return the paths at which a running container has got in the way of a new release's files."""
        folder = self._folder
        is_empty = not any(folder.iterdir())
        if may_stay_unwritten and is_empty and not sent_list.is_untouched(folder):
            sent_list.write_list(folder, SentList(), is_inside=False)
        if may_stay_unwritten and sent_list.is_untouched(folder) and not sent_list.read_list(folder).release:
            sent_list.write_list(folder, self._fill_new(sent), is_inside=False)
        elif is_empty and "" in sent.entries:
            self._files.set_access("", _access_of(sent.entries[""]))
        begins_written = (bool(sent.ignored_databases) or sent.belongs_to_cluster) and not self._mount.read_only
        listed = sent_list.read_list(folder)
        is_as_sent = sent_list.is_untouched(folder) and listed.release == self._release
        obstacles: list[str] = []
        if begins_written or not (may_stay_unwritten and is_as_sent):
            sent_list.mark_written(folder)
            obstacles = self._merge(listed, sent) if self._has_turn(listed) else []
        if not self._task.spec.one_off:
            listed.services[self._service] = self._release
        listed.mount_points = sorted({*listed.mount_points, *self._make_mount_points(sent)})
        if listed != sent_list.read_list(folder):
            sent_list.write_list(folder, listed, is_inside=not sent_list.is_untouched(folder))
        self._make_files_to_mount_on()
        return obstacles

    def _has_turn(self, listed: SentList) -> bool:
        """Say whether the folder is to have this task's files. A task that only restarts must not undo a deploy."""
        if not listed.release:
            return True
        if self._task.HasField("folders"):
            return folder_of_mount(self._mount) not in self._task.folders.withheld
        # The manager gives no orders before it has heard of the first write.
        if listed.release == self._release:
            return True
        if self._service in listed.services:
            return listed.services[self._service] != self._release
        return self._task.spec_version.index >= listed.version

    def _fill_new(self, sent: SentFiles) -> SentList:
        for left in self._folder.iterdir():  # of an attempt that a power cut has ended
            if is_real_folder(left):
                shutil.rmtree(left)
            else:
                left.unlink()
        filled_ns = (time.time_ns() - _AGE_NS) // 10**9 * 10**9
        listed = SentList(self._release, self._task.spec_version.index)
        listed.ignores_caches = not sent.facts.path
        for path, entry in sent.entries.items():
            record = Record(entry_digest(path, entry), entry.mode, entry.modified_ns or filled_ns, entry.git)
            self._files.write(path, entry, _access_of(entry), record.modified_ns, is_synced=False)
            listed.files[key_of(path)] = sent_list.placed(path, record)
        self._files.sync(sent.entries)
        return listed

    def _overwrite(self, listed: SentList) -> list[str]:
        consent = self._task.folders.overwrite
        is_due = consent.asked_ns > listed.overwritten_ns
        return paths_to_overwrite(consent.paths, folder_of_mount(self._mount)) if is_due else []

    def _merge(self, listed: SentList, sent: SentFiles) -> list[str]:
        is_other_release = listed.release != self._release
        # A reader may start while the writer still has the old data open. The checkout's folders need no writer.
        if sent.follows_checkout or not self._mount.read_only:
            UploadedFiles(self._folder).apply(listed, sent, self._release, self._is_folder_at)
        written = WrittenFolder(self._folder, listed, sent)
        obstacles = written.apply(self._release, self._overwrite(listed), self._is_folder_at)
        listed.overwritten_ns = max(listed.overwritten_ns, self._task.folders.overwrite.asked_ns)
        if not is_other_release:
            return []
        listed.version = self._task.spec_version.index
        return obstacles

    def _make_mount_points(self, sent: SentFiles) -> Iterator[str]:
        """Make the folders for the mounts inside the volume, which may be read-only. Yield the keys for the list."""
        for path, is_folder in self._is_folder_at.items():
            with suppress(OSError):
                self._files.make_folder(path if is_folder else posixpath.dirname(path))
                if not is_folder or sent.facts.files:  # a task of another service must leave the folder in place
                    yield key_of(path)

    def _make_files_to_mount_on(self) -> None:
        """They are in the list by now, so they do not count as a write."""
        for path in (path for path, is_folder in self._is_folder_at.items() if not is_folder):
            with suppress(OSError):
                self._files.make_empty_file(path)


def _access_of(entry: Entry) -> Access:
    return Access(entry.uid, entry.gid, entry.mode)
