"""The list of the files that deploys have put into the volume of a project's folder.

While no container has written there, the list lies next to the volume's files. Then it moves among them, so that moves
and backups carry it. It has only digests, because a web server may hand it out.

It is one JSON object with its `format` and the fields of `SentList`. Each of its `files` is the array of a `Record`.
Format 1 is only read: it has no key `format`, a file is `[digest, uid, gid, mode]`, all files have the time
`filled_ns`, and `yielded` names the written ones.
"""

import json
import os
import posixpath
import stat
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder
from swarm_api.spec._sent_files import FOLDER, LIST_NAME
from swarm_api.spec.archives import MAX_ARCHIVE_ENTRIES
from swarm_api.spec.project_folders import is_cache

from swarm_worker.core.sent_files import Record
from swarm_worker.volumes.folder_files import FolderFiles, digest_at, entries, read_regular

FORMAT = 2
_WRITTEN = "written"  # a mark next to the files, which makes that finding final
_MAX_LIST_BYTES = 32 * 2**20


class LaterFormatError(OSError):
    """A later release has written the list."""


class Overwrite(NamedTuple):
    """What it takes to undo an overwrite."""

    release: str  #: the one before it
    place: str  #: the name of the folder into which it has set files aside
    files: dict[str, Record]  #: as they were


@dataclass
class SentList:
    """Paths and names of services are given as their `key_of`."""

    release: str = ""  #: the digest of the files; empty until all have arrived
    version: int = 0  #: of the spec that brought them
    files: dict[str, Record] = field(default_factory=dict)
    pending: dict[str, Record] = field(default_factory=dict)  #: what a merge is about to make of these paths
    mount_points: list[str] = field(default_factory=list)  #: empty files that the node has made; with a key, folders
    services: dict[str, str] = field(default_factory=dict)  #: the release with which each one last started
    is_loaded: bool = False  #: a dump went into the empty volume, and `files` has what the image had made
    ignores_caches: bool = False  #: the archive names no checkout, and its services spread although they write caches
    overwritten_ns: int = 0  #: when the latest overwrite that was carried out had been asked for
    last_overwrite: Overwrite = field(default_factory=lambda: Overwrite("", "", {}))
    uploads: dict[str, list[str]] = field(default_factory=dict)  #: the ids of those that have replaced each path
    before_owners: str = ""  #: the release before the latest change of owners, whose return undoes it
    given_owners: dict[str, tuple[int, int]] = field(default_factory=dict)  #: the users and groups that it has given


def key_of(name: str) -> str:
    """Return what stands for a path or a name in the list."""
    return sha256(os.fsencode(name)).hexdigest()[:20]


def placed(path: str, record: Record) -> Record:
    """Return the record with the key of the path's folder."""
    return record._replace(folder=key_of(posixpath.dirname(path)))


def is_untouched(folder: Path) -> bool:
    """Say whether the volume was filled with a project's files, and no write has been found since."""
    return is_there(folder.with_name(LIST_NAME)) and not is_there(folder.with_name(_WRITTEN))


def mark_written(folder: Path) -> None:
    """Let the volume outlive its containers."""
    folder.with_name(_WRITTEN).touch()
    with suppress(FileNotFoundError):
        folder.with_name(LIST_NAME).rename(folder / LIST_NAME)


def read_list(folder: Path) -> SentList:
    """Return the volume's list; an empty one if a container has deleted or damaged it. Raises OSError."""
    damaged = (FileNotFoundError, ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError)
    for path in (folder.with_name(LIST_NAME), folder / LIST_NAME):
        with suppress(*damaged):
            return _decoded(json.loads(read_regular(str(path), None, _MAX_LIST_BYTES) or b""))
    return SentList()


def write_list(folder: Path, sent: SentList, *, is_inside: bool) -> None:
    """Store the list as a whole."""
    partial = folder.with_name(f"{LIST_NAME}.new")  # out of every container's reach
    with partial.open("w") as file:
        file.write(json.dumps({"format": FORMAT, **vars(sent)}))
        os.fchmod(file.fileno(), 0o644)
        file.flush()
        os.fsync(file.fileno())
    place = folder / LIST_NAME if is_inside else folder.with_name(LIST_NAME)
    partial.rename(place)
    sync_folder(place.parent)


def _decoded(stored: dict[str, Any]) -> SentList:
    number = int(stored.get("format", 1))
    if number > FORMAT:
        raise LaterFormatError(f"its {LIST_NAME} has the format {number} of a later release; upgrade this node")
    release, place, overwritten = stored.get("last_overwrite", ("", "", {}))
    return SentList(
        release=str(stored["release"]),
        version=int(stored["version"]),
        files=_records(stored["files"]) if number == FORMAT else _records_of_format_1(stored),
        pending=_records(stored.get("pending", {})),
        mount_points=list(map(str, stored["mount_points"])),
        services=dict(stored["services"]),
        is_loaded=bool(stored["is_loaded"]),
        ignores_caches=number < FORMAT or bool(stored.get("ignores_caches")),
        overwritten_ns=int(stored.get("overwritten_ns", 0)),
        last_overwrite=Overwrite(str(release), str(place), _records(overwritten)),
        uploads={key: list(map(str, ids)) for key, ids in stored.get("uploads", {}).items()},
        before_owners=str(stored.get("before_owners", "")),
        given_owners={key: (int(uid), int(gid)) for key, (uid, gid) in stored.get("given_owners", {}).items()},
    )


def _records(stored: dict[str, list[Any]]) -> dict[str, Record]:
    kinds = list(map(type, Record()))
    if any(list(map(type, values)) != kinds for values in stored.values()):
        raise ValueError
    return {key: Record(*values) for key, values in stored.items()}


def _records_of_format_1(stored: dict[str, Any]) -> dict[str, Record]:
    written, filled_ns = set(stored["yielded"]), int(stored["filled_ns"])
    return {
        key: Record(str(digest), int(mode), filled_ns, is_written=key in written)
        for key, (digest, _uid, _gid, mode) in stored["files"].items()
    }


def list_before_load(folder: Path) -> SentList:
    """Return the list for a volume that a service has just set up, and into which a dump will be loaded."""
    found, volume = SentList(is_loaded=True), FolderFiles(folder)
    for _, path in zip(range(MAX_ARCHIVE_ENTRIES), volume.files_below(""), strict=False):
        found.files[key_of(path)] = Record(volume.digest(path))
    return found


@dataclass(frozen=True, slots=True)
class FolderVolume:
    """The volume of a project's folder, at its target in a container."""

    target: str
    folder: Path

    def is_written(self) -> bool:
        """Look whether its files differ from the project's, and mark it if so. In doubt it is written.

        Owners and times do not count: entrypoints set them at every start.
        """
        with suppress(OSError):
            if is_untouched(self.folder) and not self._differs(read_list(self.folder)):
                return False
            mark_written(self.folder)
        return True

    def _differs(self, sent: SentList) -> bool:
        if not sent.release:  # no container has started with it
            return False
        missing = {key for key, record in sent.files.items() if record.digest != FOLDER}
        for path, name, parent in entries(self.folder, lambda _: True):
            with suppress(FileNotFoundError):
                status, key = os.stat(name, dir_fd=parent, follow_symlinks=False), key_of(path)
                if not (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)):
                    continue
                if key not in missing and sent.ignores_caches and any(map(is_cache, path.split("/"))):
                    continue
                if key not in missing and (status.st_size or key not in sent.mount_points):
                    return True
                is_modified = key in missing and status.st_mtime_ns != sent.files[key].modified_ns
                if is_modified and digest_at(path, name, parent) != sent.files[key].digest:
                    return True
                missing.discard(key)
        return bool(missing)


def may_be_deleted(folder: Path) -> bool:
    """Say whether a volume has nothing but the project's files, and the managers have no record of it."""
    if any(folder.parent.glob("raftswarm.*")):  # see identity.py
        return False
    if not is_untouched(folder):
        return not is_there(folder.with_name(_WRITTEN)) and not any(folder.iterdir())
    return not FolderVolume("", folder).is_written()
