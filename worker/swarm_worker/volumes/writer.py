"""Writes chunks into a folder that no container has.  Writing a chunk again changes nothing.

Chunks come from a user's file or from another node, and this process is root.  So no symbolic link is followed, no path
leaves the folder, and nothing but a regular file is opened for writing.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from swarm_api.volumes_pb2 import FilePart, VolumeChunk

from swarm_worker.volumes.reader import MAX_DEPTH, NODE_ATTRIBUTE, opened, path_of

_ITSELF = os.O_PATH | os.O_NOFOLLOW


def write_chunk(folder: Path, chunk: VolumeChunk) -> None:
    """Write the chunk's files; the OSError of one that fails has its path as `filename`."""
    with opened(bytes(folder), _ITSELF | os.O_DIRECTORY) as root:
        for part in chunk.parts:
            try:
                _write(root, part)
            except OSError as error:
                raise OSError(error.errno, error.strerror, part.path) from error
            except (ValueError, OverflowError) as error:
                raise OSError(errno.EINVAL, str(error), part.path) from error


def refuse_privileged_attributes(chunk: VolumeChunk) -> None:
    """Raise OSError if a file has an extended attribute that only a privileged container could have set."""
    for part in chunk.parts:
        for name in (attribute.name for attribute in part.attributes):
            if name.startswith((b"trusted.", b"security.")) and name not in (b"security.capability", NODE_ATTRIBUTE):
                what = name[:100].decode(errors="replace")
                raise OSError(
                    errno.EPERM, f"the attribute {what!r} needs the policy privileged, or an admin", part.path
                )


def _write(root: int, part: FilePart) -> None:
    with _located(root, part.path) as (parent, name):
        if part.same_as:
            _unlink(parent, name)
            with _located(root, part.same_as) as (other_parent, other):
                os.link(other, name, src_dir_fd=other_parent, dst_dir_fd=parent, follow_symlinks=False)
            return
        _create(parent, name, part)
        with opened(name, _ITSELF, parent) as handle:
            if stat.S_IFMT(os.fstat(handle).st_mode) != stat.S_IFMT(part.mode):
                raise ValueError("it comes twice, with different types")
            if stat.S_ISREG(part.mode):
                _write_data(handle, part)
            if not part.has_more:
                _set_properties(handle, part)


@contextmanager
def _located(root: int, path: bytes) -> Iterator[tuple[int, bytes]]:
    """The open folder of a path, which is made if it is missing, and the name in it."""
    names = path.split(b"/")
    if path and (len(names) > MAX_DEPTH or {b"", b".", b".."}.intersection(names)):
        raise ValueError("it is not a path inside the volume")
    with ExitStack() as handles:
        parent = root
        for name in names[:-1]:
            with suppress(FileExistsError):
                os.mkdir(name, 0o755, dir_fd=parent)
            parent = handles.enter_context(opened(name, _ITSELF | os.O_DIRECTORY, parent))
        yield parent, names[-1] or b"."


def _create(parent: int, name: bytes, part: FilePart) -> None:
    with suppress(FileExistsError):
        if stat.S_ISDIR(part.mode):
            os.mkdir(name, dir_fd=parent)
        elif stat.S_ISLNK(part.mode):
            _unlink(parent, name)
            os.symlink(part.link_target, name, dir_fd=parent)
        else:
            os.mknod(name, stat.S_IFMT(part.mode) | 0o600, part.device, dir_fd=parent)


def _unlink(parent: int, name: bytes) -> None:
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=parent)


def _write_data(handle: int, part: FilePart) -> None:
    with opened(path_of(handle), os.O_WRONLY) as file:
        data, written = memoryview(part.data), 0
        while written < len(data):
            written += os.pwrite(file, data[written:], part.offset + written)
        if part.has_more:  # has the disk begin now, so that the final sync finds little to do
            os.posix_fadvise(file, part.offset, written, os.POSIX_FADV_DONTNEED)
        else:
            os.ftruncate(file, part.size_bytes)


def _set_properties(handle: int, part: FilePart) -> None:
    """The owner comes first: changing it clears the set-user-id bit and capabilities."""
    path = path_of(handle)
    os.chown(path, part.uid, part.gid)
    for attribute in part.attributes:
        if attribute.name != NODE_ATTRIBUTE:
            os.setxattr(path, attribute.name, attribute.value)
    if not stat.S_ISLNK(part.mode):
        os.chmod(path, stat.S_IMODE(part.mode))  # noqa: PTH101 - the path is bytes
        if os.fstat(handle).st_mode != part.mode:  # without CAP_FSETID, Linux drops a bit and reports success
            raise ValueError(f"it cannot get the mode {stat.S_IMODE(part.mode):o}")
    os.utime(path, ns=(part.modified_ns, part.modified_ns))
