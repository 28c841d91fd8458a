"""A folder with every kind of file, and all that must stay the same when it is copied."""

import hashlib
import os
import stat
import struct
from pathlib import Path

from tests.programs import is_privileged

CAP_NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 1234, 4, 5, -1, 0x10, 5, -1, 0x20, 0, -1)


def fill(folder: Path) -> None:
    """Owners, devices and capabilities are among them only for root."""
    (folder / "a" / ("long" * 60) / "empty").mkdir(parents=True)
    (folder / "a" / "large").write_bytes(os.urandom(2**21 + 17))
    (folder / os.fsdecode(b"not utf-8 \xff\n")).touch()
    (folder / "program").write_text("#!/bin/sh\n")
    (folder / "hard").hardlink_to(folder / "a" / "large")
    (folder / "soft").symlink_to("/etc/passwd")
    (folder / "dangling").symlink_to("../nowhere")
    os.mkfifo(folder / "fifo")
    with (folder / "sparse").open("wb") as file:
        for offset in (2**20, 2**23):
            file.seek(offset)
            file.write(b"island")
        file.truncate(2**24 + 1)
    os.setxattr(folder / "sparse", "user.a=b%3D", b"\0\xff\n")
    os.setxattr(folder / "a", "system.posix_acl_default", ACL)
    if is_privileged():
        for name in (".", "program", "soft", "sparse"):
            os.chown(folder / name, 999, 3_000_000_000, follow_symlinks=False)
        os.setxattr(folder / "program", "security.capability", CAP_NET_RAW)
        os.mknod(folder / "null", stat.S_IFCHR | 0o644, os.makedev(1, 3))
    (folder / "program").chmod(0o6755)
    folder.chmod(0o2750)


def described(folder: Path) -> dict[str, tuple[object, ...]]:
    return {str(path.relative_to(folder)): _described(path) for path in (folder, *folder.rglob("*"))}


def _described(path: Path) -> tuple[object, ...]:
    status = path.lstat()
    names = os.listxattr(path, follow_symlinks=False)
    attributes = {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
    content: object = path.readlink() if path.is_symlink() else status.st_rdev
    if stat.S_ISREG(status.st_mode):
        with path.open("rb") as file:
            content = hashlib.file_digest(file, "sha256").hexdigest(), status.st_blocks * 512 < status.st_size / 2
    return status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_mtime_ns, attributes, content
