"""Finds out which anonymous volumes of a container have data, so that they outlive it.

Many images declare a `VOLUME` that is never written.  Only one with data is worth holding a task on its node (the
manager's `slot_data/anonymous_volumes.py`).  Data are files and links that did not come with the image.  A mark
next to the volume's folder makes that finding final: the managers count on the volume from then on.

A standalone container has no disposable volumes.  Its user may fill or lend them before its first start.
"""

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from swarm_api import naming
from swarm_api.files._presence import is_there
from swarm_api.files.machine_files import on_machine
from swarm_api.runtime._restarts import contained
from swarm_api.spec.anonymous_volumes import ENGINE_GIVEN_NAME, is_disposable
from swarm_api.spec.host_paths import canonical, is_below

from swarm_worker.core.events import AnonymousVolume, Container, VolumesWritten
from swarm_worker.engine.folder_volumes import folder_volumes
from swarm_worker.engine.parse import Json
from swarm_worker.engine.written_binds import Bind, binds_of
from swarm_worker.volumes.sent_list import FolderVolume

_MARK = "written"
_FILLED = "filled"  # as old as the first look at a standalone container, which precedes any `docker cp`
_INTERVAL_S = 0.25  # a node that dies this soon after the first write has not told the managers
_CPU_SHARE = 0.01  # images may fill a volume with any number of files


@dataclass(frozen=True, slots=True)
class _Candidate:
    """An anonymous volume that is kept if it gets data."""

    name: str
    target: str
    folder: Path
    created_s: float  # of its container
    filled_s: float  # by then it had the image's files
    mount_points: frozenset[str] = frozenset()  # the engine makes an empty file for each that is mounted inside

    def look(self) -> AnonymousVolume:
        mark = self.folder.with_name(_MARK)
        try:
            has_data = is_there(mark) or any(map(self._is_written, _files(self.folder, self.mount_points)))
        except OSError:  # in doubt, it is not deleted
            has_data = True
        if has_data:
            with suppress(OSError):
                mark.touch()
        return AnonymousVolume(self.name, self.target, has_data)

    def _is_written(self, file: os.stat_result) -> bool:
        """The engine copies the image's files with their times, and may note the start after the first writes."""
        return file.st_mtime > self.created_s or file.st_ctime > self.filled_s


def _files(folder: Path, skipped: frozenset[str]) -> Iterator[os.stat_result]:
    left = [str(folder)]
    while left:
        with suppress(FileNotFoundError), os.scandir(left.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    left.append(entry.path)
                elif (entry.is_symlink() or entry.is_file()) and entry.path not in skipped:
                    yield entry.stat(follow_symlinks=False)


def _requested(inspected: Json) -> dict[str, Json]:
    return {canonical(mount["Target"]): mount for mount in (inspected.get("HostConfig") or {}).get("Mounts") or ()}


def _anonymous_mounts(inspected: Json) -> list[Json]:
    """Return the volumes that the engine made for this container; not those that it got from an earlier one."""
    named = {mount.get("Source") for mount in _requested(inspected).values()}
    mounts = inspected.get("Mounts") or ()
    return [m for m in mounts if ENGINE_GIVEN_NAME.fullmatch(m.get("Name") or "") and m["Name"] not in named]


def _candidates(inspected: Json) -> Iterator[_Candidate]:
    config, requested = inspected["Config"], _requested(inspected)
    labels, is_new = config.get("Labels") or {}, inspected["State"]["Status"] == "created"
    keeps_all = naming.STANDALONE_LABEL in labels
    if naming.JOB_LABEL in labels or (is_new and not keeps_all):
        return
    of_image = set(map(canonical, config.get("Volumes") or ()))
    for mount in _anonymous_mounts(inspected):
        target = canonical(mount["Destination"])
        driver = (requested.get(target, {}).get("VolumeOptions") or {}).get("DriverConfig") or {}
        is_folder = mount["Driver"] == "local" and not driver.get("Options")
        may_be_kept = keeps_all or not is_disposable(target, () if target in of_image else requested)
        if is_folder and mount["RW"] and may_be_kept:
            folder = on_machine(mount["Source"])
            filled_s = _filled_s(folder) if keeps_all else _seconds(inspected["State"]["StartedAt"])
            inner = frozenset(f"{folder}{other.removeprefix(target)}" for other in requested if is_below(other, target))
            yield _Candidate(mount["Name"], target, folder, _seconds(inspected["Created"]), filled_s, inner)


def _filled_s(folder: Path) -> float:
    mark = folder.with_name(_FILLED)
    try:
        with suppress(FileExistsError):
            mark.touch(exist_ok=False)
        return mark.stat().st_mtime
    except OSError:  # in doubt, every file counts
        return 0.0


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def split_by_data(inspected: Json) -> tuple[set[str], set[str]]:
    """Return the names of the anonymous volumes that outlive the container, and of those that go with it."""
    kept = {candidate.name for candidate in _candidates(inspected) if candidate.look().has_data}
    return kept, {mount["Name"] for mount in _anonymous_mounts(inspected)} - kept


@dataclass(slots=True)
class _Unwritten:
    """What a running container has not written yet."""

    task_id: str
    volumes: list[_Candidate]
    binds: list[Bind | FolderVolume]
    due_s: float = 0.0


class AnonymousVolumeWatch:
    """Looks into the anonymous volumes and binds of running containers until they have data. Any thread may call it."""

    def __init__(self, listener: Callable[[VolumesWritten], None]) -> None:
        self._notify = listener
        self._unwritten: dict[str, _Unwritten] = {}  # by container id
        self._lock = threading.Lock()  # a finding is passed on before the container's exit is
        self._has_work = threading.Condition(self._lock)
        self._closing = threading.Event()

    def add(self, container: Container, inspected: Json) -> Container:
        """Return the container with its volumes and binds as they are now, and watch them if it runs."""
        candidates = list(_candidates(inspected))
        binds: list[Bind | FolderVolume] = [*binds_of(inspected), *folder_volumes(inspected)]
        if not (candidates or binds):
            return container
        with self._lock:
            if inspected["State"]["Running"]:
                self._unwritten[container.id] = _Unwritten(container.task_id, candidates, binds)
                self._has_work.notify()
            volumes = tuple(candidate.look() for candidate in candidates)
            written_binds = frozenset(bind.target for bind in binds if bind.is_written())
            return replace(container, anonymous_volumes=volumes, written_binds=written_binds)

    def finish(self, container_id: str, task_id: str) -> None:
        """Take a last look when the container has ended: many programs save only as they stop."""
        self._check(container_id, task_id, is_last=True)

    def close(self) -> None:
        """End `run`."""
        self._closing.set()
        with self._has_work:
            self._has_work.notify()

    def run(self) -> None:
        """Watch until `close`."""
        while not self._closing.wait(_INTERVAL_S):
            with self._has_work:
                self._has_work.wait_for(lambda: self._unwritten or self._closing.is_set())
                watched = dict(self._unwritten)
            for container_id, unwritten in watched.items():
                if unwritten.due_s <= time.monotonic():
                    began_s = time.thread_time()
                    with contained("volume watch", f"task {unwritten.task_id}"):
                        self._check(container_id, unwritten.task_id, is_last=False)
                    # Each has its share of the time, so a large folder delays no other container's report.
                    unwritten.due_s = time.monotonic() + (time.thread_time() - began_s) * len(watched) / _CPU_SHARE

    def _check(self, container_id: str, task_id: str, *, is_last: bool) -> None:
        with self._lock:
            unwritten = self._unwritten.get(container_id)
            if unwritten is None or unwritten.task_id != task_id:  # its successor may have the container already
                return
            if is_last:
                del self._unwritten[container_id]
            found = {candidate: candidate.look() for candidate in unwritten.volumes}
            volumes = tuple(volume for volume in found.values() if volume.has_data)
            targets = frozenset(bind.target for bind in unwritten.binds if bind.is_written())
            if volumes or targets:
                self._notify(VolumesWritten(unwritten.task_id, volumes, targets))
            unwritten.volumes = [candidate for candidate in found if not found[candidate].has_data]
            unwritten.binds = [bind for bind in unwritten.binds if bind.target not in targets]
            if not (unwritten.volumes or unwritten.binds):
                self._unwritten.pop(container_id, None)
