"""Tells a volume or folder of this machine from any other of the same name.

A volume's id lies next to its files, in the folder that the engine deletes with it.  Unlike a label, it can be given
to a volume that exists already.  It is the target of a symbolic link, which is made whole or not at all, only once,
and without a block of the disk.  A folder belongs to its user, so its id is what the file system knows of it.
"""

import ctypes
import struct
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from urllib.parse import quote

from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder
from swarm_api.files.machine_files import on_machine, real_path
from swarm_api.ids import new_id
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.types_pb2 import FoundData

from swarm_worker.libc import checked, libc
from swarm_worker.volumes.file_systems import is_temporary, read_mount_table
from swarm_worker.volumes.own_entries import data_entries

_AT_FDCWD, _STATX_INO, _STATX_BTIME = -100, 0x100, 0x800
_STATX = struct.Struct("=I28xQ40xqI164x")  # the mask, the inode, and the seconds and nanoseconds of its birth


def identify_volume(name: str, folder: str, cluster_id: str, prefix: str = "") -> FoundData:
    """Identify a volume that the engine lists, with its files in `folder`.  A new id begins with `prefix`."""
    with suppress(OSError):
        # Otherwise it is a plugin's, or the engine is on another machine.
        if folder.endswith(f"/volumes/{name}/_data") and on_machine(Path(folder).parents[1]).exists():
            files = on_machine(Path(folder).parent) / "_data"
            if not is_there(files):
                return FoundData(name=name)
            mark = files.with_name(f"raftswarm.{quote(cluster_id, safe='')}")
            with suppress(FileExistsError):
                mark.symlink_to(prefix + new_id())
            sync_folder(mark.parent)  # also if another thread has just made it
            return FoundData(name=name, id=str(mark.readlink()), is_empty=_is_empty(files))
    return FoundData(name=name, id=NO_IDENTITY)


def identify_folder(path: str) -> FoundData:
    """Identify what a bind of this path would mount."""
    found, answer = on_machine(path), ctypes.create_string_buffer(_STATX.size)
    try:
        checked(libc.statx(_AT_FDCWD, bytes(found), 0, _STATX_INO | _STATX_BTIME, answer))
        mask, inode, seconds, nanos = _STATX.unpack(answer)
        identity = _of_machine(f"{inode}.{seconds}.{nanos}") if mask & _STATX_BTIME else NO_IDENTITY
        return FoundData(name=path, id=identity, is_empty=found.is_dir() and _is_empty(found))
    except PermissionError:  # as on a file server that distrusts root
        return FoundData(name=path, id=NO_IDENTITY)
    except OSError:
        return FoundData(name=path)


def describe_folder(path: str) -> FoundData:
    """Identify a folder, and say whether a boot may empty it."""
    found = identify_folder(path)
    with suppress(OSError):
        found.is_temporary = is_temporary(real_path(path), read_mount_table())
    return found


def _of_machine(birth: str) -> str:
    """Machines that are installed from one disk image have the same inodes, but other machine ids."""
    digest = sha256(birth.encode())
    with suppress(OSError):
        digest.update(on_machine("/etc/machine-id").read_bytes())
    return digest.hexdigest()


def _is_empty(folder: Path) -> bool:
    return not any(data_entries(folder))
