"""Files that stand in for a volume or folder during a restore, and the mounts that give them to a container."""

import os
import re
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path, PurePath

from swarm_api.files.machine_files import ROOT_VARIABLE, on_machine
from swarm_api.spec.host_paths import canonical, folder_of
from swarm_api.types_pb2 import FileTarget, Mount

from swarm_worker.tasks.pinned_binds import opened
from swarm_worker.volumes.first_owner import give_owner
from swarm_worker.volumes.reader import fingerprint
from swarm_worker.volumes.sent_list import SentList
from swarm_worker.volumes.staging import Staging

_TRANSIENT = re.compile(r"/(run|dev/shm)(/.*)?|/(tmp|var/tmp|var/log)")  # what is written there is no data
_MAX_SEARCHED = 10_000  # entries of a folder, for a socket


@dataclass
class Scratch:
    """The next files of a volume or folder."""

    staging: Staging
    note: Path  #: by which the next worker deletes them
    present: Path | None  #: the files that they stand for, if there are any
    keeps_old_files: bool = False  #: after the swap
    began_empty: bool = False
    first_fingerprint: str = ""
    sent_list: SentList | None = None  #: to go among the files, if they stand for a project's folder and began empty
    comment: str = ""  #: of the archive that they came from

    def inner(self, path: str) -> Path:
        """Return a folder among the files, made if it is missing. No link leads out of them."""
        with opened(self.staging.files, path, create=True) as (_, resolved):
            return self.staging.files / resolved.lstrip("/")

    def prepare(self, user: str, folder_owner: FileTarget | None = None) -> None:
        """Get ready for a container of this user, for which the engine has just copied the image's files.

        The volume of a project's empty folder gets none of those, and has the `folder_owner` instead.
        """
        if self.first_fingerprint:
            return
        if self.began_empty:
            self._set_owner(user, folder_owner)
        self.first_fingerprint = fingerprint(self.staging.files)

    def is_untouched(self) -> bool:
        """Say whether no container has written to the files."""
        return self.first_fingerprint in ("", fingerprint(self.staging.files))

    def _set_owner(self, user: str, folder_owner: FileTarget | None) -> None:
        """Stand in for the operator or the `pre_start` step that gave the folder to the service's user."""
        files = self.staging.files
        uid, _, gid = user.partition(":")
        if self.present is not None:
            status = self.present.stat()
            os.chown(files, status.st_uid, status.st_gid)
            files.chmod(stat.S_IMODE(status.st_mode))
        elif uid.isdecimal() and files.stat().st_uid == 0:
            os.chown(files, int(uid), int(gid) if gid.isdecimal() else -1)
        elif folder_owner is not None:
            give_owner(files, folder_owner)


def data_name(mount: Mount) -> str:
    """Return the name of the volume, or the path of the folder, that is mounted; empty for other mounts."""
    if mount.type == Mount.TYPE_BIND:
        return canonical(mount.source)
    return mount.source if mount.type == Mount.TYPE_VOLUME else ""


def folder_owners(mounts: Iterable[Mount]) -> dict[str, FileTarget]:
    """Return the owners of the volumes that stand for empty folders and hide the image's, by their names."""
    return {
        mount.source: mount.volume_owner for mount in mounts if mount.volume_no_copy and mount.HasField("volume_owner")
    }


def folder_in(scratches: Mapping[str, Scratch], name: str, subpath: str = "") -> Path | None:
    """Return what stands in for these data, which may lie in a folder that has a scratch."""
    for outer, scratch in scratches.items():
        if PurePath(name).is_relative_to(outer):
            return scratch.inner(f"{name.removeprefix(outer)}/{subpath}")
    return None


def machine_path(folder: Path) -> str:
    """Return the path by which the engine and the operator find a folder."""
    return canonical(str(folder).removeprefix(os.environ.get(ROOT_VARIABLE, "")))


def mount_of(folder: Path, mount: Mount) -> Mount:
    """Return the mount with this folder as its source. A volume stays one, so that it gets the image's files."""
    path = machine_path(folder)
    changed = Mount(type=mount.type, target=mount.target, read_only=mount.read_only, inherited=mount.inherited)
    if mount.type == Mount.TYPE_BIND or not folder.is_dir():
        changed.type = Mount.TYPE_BIND
        changed.source = path
    else:
        changed.volume_no_copy = mount.volume_no_copy
        changed.volume_driver_opts.update(type="none", o="bind", device=path)
    return changed


def harmless(mount: Mount, volume_folder: str = "") -> Mount | None:
    """Return a mount through which nothing live can be changed; None for a socket or device. It reads the disk."""
    if _may_lead_to_server(mount, folder_of(mount) or volume_folder):
        return Mount(type=Mount.TYPE_TMPFS, target=mount.target, read_only=mount.read_only)
    if mount.type == Mount.TYPE_BIND:
        source = on_machine(mount.source)
        is_transient = not mount.read_only and bool(_TRANSIENT.fullmatch(canonical(mount.source)))
        if not source.exists() or (source.is_dir() and is_transient):
            return Mount(type=Mount.TYPE_TMPFS, target=mount.target, read_only=not is_transient)
        if not (source.is_dir() or source.is_file()):
            return None
    changed = Mount()
    changed.CopyFrom(mount)
    changed.read_only |= bool(data_name(mount) or mount.volume_driver_opts)
    return changed


def _may_lead_to_server(mount: Mount, folder: str) -> bool:
    """Say whether a folder has a socket, or is made for one. A load would reach the live server also read-only."""
    if not data_name(mount) or (mount.type == Mount.TYPE_BIND and not on_machine(folder).is_dir()):
        return False
    is_for_sockets = mount.volume_driver_opts.get("type") == "tmpfs" or _TRANSIENT.fullmatch(canonical(mount.target))
    if is_for_sockets and not mount.read_only:
        return True
    patterns = ("*", "*/*") if folder else ()
    with suppress(OSError):
        entries = (entry for pattern in patterns for entry in on_machine(folder).glob(pattern))
        return any(entry.is_socket() for entry in islice(entries, _MAX_SEARCHED))
    return False
