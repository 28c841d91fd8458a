"""Writes the file of a Debian package, as deb(5) describes it: an `ar` archive around two tar archives."""

import io
import stat
import tarfile
from pathlib import Path

CONTROL_FOLDER = "DEBIAN"
_LEVEL = 9
#: 32 MiB reach from gRPC's module for one Python to that for the next, which is much the same.
_WINDOW_LOG = 25


def pack(root: Path, file: Path) -> None:
    """Write the package of the files below `root`, as `dpkg-deb --build` would."""
    members = {"debian-binary": b"2.0\n", "control.tar.gz": _control(root), "data.tar.zst": _data(root)}
    with file.open("wb") as archive:
        archive.write(b"!<arch>\n")
        for name, content in members.items():
            # The name, time, owner, group, mode and size.
            archive.write(f"{name:<16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n".encode())
            archive.write(content)
            archive.write(b"\n" * (len(content) % 2))


def _control(root: Path) -> bytes:
    """This part gets gzip, so that every client can read which Pythons the package needs."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", format=tarfile.GNU_FORMAT) as files:
        files.add(root / CONTROL_FOLDER, ".", filter=_as_installed)
    return packed.getvalue()


def _data(root: Path) -> bytes:
    import zstandard  # the package itself does not have it

    packed = io.BytesIO()
    settings = zstandard.ZstdCompressionParameters.from_level(
        _LEVEL, window_log=_WINDOW_LOG, enable_ldm=True, write_checksum=True
    )
    with (
        zstandard.ZstdCompressor(compression_params=settings).stream_writer(packed, closefd=False) as stream,
        tarfile.open(fileobj=stream, mode="w|", format=tarfile.GNU_FORMAT) as files,
    ):
        files.add(root, ".", filter=_as_installed)
    return packed.getvalue()


def _as_installed(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Give a file to root and let all read it, whatever the user and the umask of the build."""
    if entry.name == f"./{CONTROL_FOLDER}":
        return None
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    entry.mode = 0o755 if entry.mode & stat.S_IXUSR else 0o644
    return entry
