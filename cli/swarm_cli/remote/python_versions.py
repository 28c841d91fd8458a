"""The versions of Python that a Debian package of Raftswarm runs on.

They are read from the package, which may be older or newer than this program.
"""

import contextlib
import io
import re
import tarfile
import zlib

_CONTROL_START = 72  # after the archive's signature and its member debian-binary
_HEADER_BYTES = 60
_SIZE_FIELD = slice(48, 58)
_DEPENDS = re.compile(rb"^Depends: python3 \(>= 3\.(\d\d)\), python3 \(<< 3\.(\d\d)\)", re.MULTILINE)


def supported_pythons(package: bytes) -> tuple[str, ...]:
    """Return the versions, oldest first. Return none if the package does not tell: apt then decides."""
    archive = io.BytesIO(package)
    archive.seek(_CONTROL_START)
    header = archive.read(_HEADER_BYTES)
    with (
        contextlib.suppress(ValueError, KeyError, EOFError, OSError, tarfile.TarError, zlib.error),
        tarfile.open(fileobj=io.BytesIO(archive.read(int(header[_SIZE_FIELD])))) as files,
    ):
        control = files.extractfile("./control")
        if control and (bounds := _DEPENDS.search(control.read())):
            return tuple(f"3.{minor}" for minor in range(int(bounds[1]), int(bounds[2])))
    return ()
