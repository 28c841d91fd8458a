"""The list of the files that a deploy has put into the volume of a project's folder.

While no container has written there, the list lies next to the volume's files. Then it moves among them, so that moves
and backups carry it. It has only digests, because a web server may hand it out.
"""

import json
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from hashlib import sha256
from pathlib import Path

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES
from swarm_api.spec.project_folders import SQLITE_HEADER, is_cache

from swarm_worker.core.sent_files import FOLDER, SQLITE, FileState, is_code_or_settings

LIST_NAME = ".raftswarm-sent"
_WRITTEN = "written"  # a mark next to the files, which makes that finding final
_MAX_LIST_BYTES = 4 * 2**20
_OTHER = "other"  # the content of what no deploy can have sent


@dataclass(slots=True)
class SentList:
    """Paths and names of services are given as their `key_of`."""

    release: str = ""  #: the digest of the files; empty until all have arrived
    version: int = 0  #: of the spec that brought them
    filled_ns: int = 0  #: their time of modification in an unwritten volume
    files: dict[str, FileState] = field(default_factory=dict)
    kept: list[str] = field(default_factory=list)  #: those of this release that did not replace a container's
    yielded: list[str] = field(default_factory=list)  #: those that belong to the containers
    mount_points: list[str] = field(default_factory=list)  #: empty files that the node has made
    services: dict[str, str] = field(default_factory=dict)  #: the release with which each one last started
    earlier: list[str] = field(default_factory=list)  #: the releases before this one, by which a rollback is known
    is_loaded: bool = False  #: a dump went into the empty volume, and `files` has the settings that the image made


def key_of(name: str) -> str:
    """Return what stands for a path or a name in the list."""
    return sha256(os.fsencode(name)).hexdigest()[:20]


def content_of(path: str, data: bytes) -> str:
    """Return the `FileState.content` of a file."""
    kind = SQLITE if data.startswith(SQLITE_HEADER) else ""
    return kind + sha256(os.fsencode(path) + b"\0" + data).hexdigest()[:20]


def is_untouched(folder: Path) -> bool:
    """Say whether the volume was filled with a project's files, and no write has been found since."""
    return is_there(folder.with_name(LIST_NAME)) and not is_there(folder.with_name(_WRITTEN))


def mark_written(folder: Path) -> None:
    """Let the volume outlive its containers."""
    folder.with_name(_WRITTEN).touch()
    with suppress(FileNotFoundError):
        folder.with_name(LIST_NAME).rename(folder / LIST_NAME)


def read_list(folder: Path) -> SentList:
    """Return the volume's list; an empty one if a container has deleted or damaged it."""
    for path in (folder.with_name(LIST_NAME), folder / LIST_NAME):
        with suppress(OSError, ValueError, TypeError, LookupError, AttributeError, RecursionError):
            found = SentList(**json.loads(read_regular(str(path), None, _MAX_LIST_BYTES) or b""))
            return SentList(
                release=str(found.release),
                version=int(found.version),
                filled_ns=int(found.filled_ns),
                files={key: FileState(str(state[0]), *map(int, state[1:])) for key, state in found.files.items()},
                kept=list(map(str, found.kept)),
                yielded=list(map(str, found.yielded)),
                mount_points=list(map(str, found.mount_points)),
                services=dict(found.services),
                earlier=list(map(str, found.earlier)),
                is_loaded=bool(found.is_loaded),
            )
    return SentList()


def write_list(folder: Path, sent: SentList, *, is_inside: bool) -> None:
    """Store the list as a whole."""
    partial = folder.with_name(f"{LIST_NAME}.new")  # out of every container's reach
    with partial.open("w") as file:
        json.dump(asdict(sent), file)
        os.fchmod(file.fileno(), 0o644)
        file.flush()
        os.fsync(file.fileno())
    place = folder / LIST_NAME if is_inside else folder.with_name(LIST_NAME)
    partial.rename(place)
    sync_folder(place.parent)


def read_regular(name: str, parent: int | None, limit_bytes: int) -> bytes | None:
    """Return a file's content; None if it is larger, or no regular file. No link is followed."""
    status = os.stat(name, dir_fd=parent, follow_symlinks=False)
    if not stat.S_ISREG(status.st_mode) or status.st_size > limit_bytes:
        return None
    with os.fdopen(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent), "rb") as file:
        return file.read(limit_bytes) if stat.S_ISREG(os.fstat(file.fileno()).st_mode) else None


def state_of(path: str, name: str, parent: int) -> FileState:
    """Describe the entry `name` of an open folder, which has this path in the volume."""
    status = os.stat(name, dir_fd=parent, follow_symlinks=False)
    if stat.S_ISDIR(status.st_mode):
        content = FOLDER
    else:
        data = read_regular(name, parent, MAX_ARCHIVE_BYTES)
        content = _OTHER if data is None else content_of(path, data)
    return FileState(content, status.st_uid, status.st_gid, status.st_mode & 0o777)


def entries(folder: Path, enters: Callable[[str], bool]) -> Iterator[tuple[str, str, int]]:
    """Yield the path, the name and the open parent of each entry that is no cache. No link is followed."""
    for inner, folders, names, parent in os.fwalk(folder):
        prefix = "" if inner == str(folder) else f"{os.path.relpath(inner, folder)}/"
        found = [name for name in (*folders, *names) if not is_cache(name)]
        folders[:] = [name for name in folders if not is_cache(name) and enters(prefix + name)]
        yield from ((prefix + name, name, parent) for name in found)


def list_before_load(folder: Path) -> SentList:
    """Return the list for a volume that a service has just set up, and into which a dump will be loaded."""
    found = SentList(is_loaded=True)
    for path, name, parent in entries(folder, lambda _: True):
        if is_code_or_settings(path):
            with suppress(FileNotFoundError):
                found.files[key_of(path)] = state_of(path, name, parent)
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
        missing = {key for key, state in sent.files.items() if state.content != FOLDER}
        for path, name, parent in entries(self.folder, lambda _: True):
            with suppress(FileNotFoundError):
                status, key = os.stat(name, dir_fd=parent, follow_symlinks=False), key_of(path)
                if not (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)):
                    continue
                if key not in missing and (status.st_size or key not in sent.mount_points):
                    return True
                is_modified = key in missing and status.st_mtime_ns != sent.filled_ns
                if is_modified and state_of(path, name, parent).content != sent.files[key].content:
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
