"""The backup of a volume as a file: a tar archive in the POSIX format, compressed with gzip, as GNU tar writes one.

The checksum of gzip shows a file that is damaged or cut short; tar has none for data.
"""

import gzip
import os
import stat
import tarfile
import tempfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from itertools import chain, groupby
from typing import IO, Any, cast

from swarm_api.streams.volume_chunks import PART_BYTES, chunks_of, parts_of
from swarm_api.volumes_pb2 import FilePart, VolumeChunk

_TYPES = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
    stat.S_IFBLK: tarfile.BLKTYPE,
}
_MODES = {kind: mode for mode, kind in _TYPES.items()}
_ATTRIBUTE = "SCHILY.xattr."
_COMMENT = "comment"  # POSIX has every reader pass over it
TAR_END = bytes(2 * tarfile.BLOCKSIZE)
READ_ERRORS = (OSError, EOFError, ValueError, ArithmeticError, zlib.error, tarfile.TarError)

# Writing


class DamagedArchiveError(Exception):
    """A file is not a whole backup of a volume; the text is a sentence for the user."""


def write_archive(chunks: Iterable[VolumeChunk], target: IO[bytes]) -> None:
    """Write the files, except sockets, which tar does not have.  If `chunks` raises, the archive is not valid."""
    packer = zlib.compressobj(1, wbits=zlib.MAX_WBITS + 16)  # with gzip's header and checksum
    target.writelines(map(packer.compress, tar_blocks(chunks)))
    target.write(packer.flush())


def tar_blocks(chunks: Iterable[VolumeChunk]) -> Iterator[bytes]:
    """Yield the archive without compression."""
    yield from tar_members(part for chunk in chunks for part in chunk.parts)
    yield TAR_END


def tar_members(parts: Iterable[FilePart]) -> Iterator[bytes]:
    """Yield these files as a piece of an archive."""
    storable = (part for part in parts if stat.S_IFMT(part.mode) in _TYPES)
    for _, file in groupby(storable, key=lambda part: part.path):
        yield from _member(file)


def tar_comment(text: str) -> bytes:
    """Return what begins an archive that has this comment. It is no file, so nothing lists or unpacks it."""
    return tarfile.TarInfo.create_pax_global_header({_COMMENT: text}) if text else b""


def _member(parts: Iterator[FilePart]) -> Iterator[bytes]:
    first = next(parts)
    info = _header(first)
    if first.is_sparse:
        yield from _sparse_member(info, chain([first], parts))
    else:
        yield info.tobuf(encoding="utf-8")
        yield from (part.data for part in chain([first], parts))
    yield bytes(-info.size % tarfile.BLOCKSIZE)


def _sparse_member(info: tarfile.TarInfo, parts: Iterable[FilePart]) -> Iterator[bytes]:
    """GNU's format 1.0.  The list of extents precedes the data, which wait in a temporary file until it is known."""
    with tempfile.TemporaryFile() as data:
        extents = [(part.offset, data.write(part.data)) for part in parts if part.data] + [(info.size, 0)]
        listed = b"%d\n" % len(extents) + b"".join(b"%d\n%d\n" % extent for extent in extents)
        listed += bytes(-len(listed) % tarfile.BLOCKSIZE)
        sparse = {"major": "1", "minor": "0", "name": info.name, "realsize": str(info.size)}
        info.pax_headers = {**info.pax_headers, **{f"GNU.sparse.{key}": value for key, value in sparse.items()}}
        info.name, info.size = "./GNUSparseFile.0/data", len(listed) + data.tell()
        # The size goes into the last block in GNU's notation: tarfile misreads a sparse file with an extended one.
        plain = tarfile.TarInfo(info.name)
        plain.size, plain.mode, plain.uid, plain.gid = info.size, info.mode, info.uid, info.gid
        info.size = 0
        yield info.tobuf(encoding="utf-8")[: -tarfile.BLOCKSIZE] + _as_posix(plain.tobuf(tarfile.GNU_FORMAT)) + listed
        info.size = plain.size
        data.seek(0)
        yield from iter(lambda: data.read(PART_BYTES), b"")


def _as_posix(header: bytes) -> bytes:
    """A header of GNU's format with the magic of the POSIX one, and the checksum that it then has."""
    blank = header[:148] + b" " * 8 + header[156:].replace(tarfile.GNU_MAGIC, tarfile.POSIX_MAGIC)
    return blank[:148] + b"%06o\0" % sum(blank) + blank[155:]


def _header(part: FilePart) -> tarfile.TarInfo:
    info = tarfile.TarInfo(f"./{_text(part.path)}")
    info.type = tarfile.LNKTYPE if part.same_as else _TYPES[stat.S_IFMT(part.mode)]
    info.linkname = f"./{_text(part.same_as)}" if part.same_as else _text(part.link_target)
    info.mode, info.uid, info.gid, info.size = stat.S_IMODE(part.mode), part.uid, part.gid, part.size_bytes
    info.devmajor, info.devminor = os.major(part.device), os.minor(part.device)
    info.pax_headers = {
        "mtime": f"{Decimal(part.modified_ns).scaleb(-9):f}",
        **{
            _ATTRIBUTE + _text(one.name).replace("%", "%25").replace("=", "%3D"): _text(one.value)
            for one in part.attributes
        },
    }
    return info


def _text(raw: bytes) -> str:
    return raw.decode(errors="surrogateescape")


# Reading


def read_archive(source: IO[bytes]) -> Iterator[VolumeChunk]:
    """The files; DamagedArchiveError in place of the last chunk if the archive is damaged."""
    try:
        with gzip.open(source) as plain:
            yield from chunks_of(tar_parts(cast("IO[bytes]", plain)))
    except READ_ERRORS as error:
        raise DamagedArchiveError(
            f"The backup is damaged, or not a .tar.gz file ({error}); nothing was restored."
        ) from error


def tar_parts(plain: IO[bytes], on_comment: Callable[[str], object] = lambda _: None) -> Iterator[FilePart]:
    """Yield the files of an archive without compression, or raise one of READ_ERRORS."""
    folders = []  # come last, as writing into one changes its time
    with tarfile.open(fileobj=cast("IO[bytes]", _Forward(plain)), mode="r:", encoding="utf-8") as archive:
        on_comment(archive.pax_headers.get(_COMMENT, ""))
        while info := archive.next():
            archive.members.clear()  # type: ignore[attr-defined]  # it would keep every header
            part = _described(info)
            if info.isdir():
                folders.append(part)
            elif info.isreg():
                yield from _with_data(archive, info, part)
            else:
                yield part
        while rest := plain.read(PART_BYTES):  # gzip checks at the end
            if rest.strip(b"\0"):  # tarfile takes a header that it cannot read for the end
                raise ValueError("it has data after its last file")
    yield from sorted(folders, key=lambda folder: folder.path, reverse=True)  # each after those in it


class _Forward:
    """A stream as a file that seeks only forward.  tarfile's own mode for streams reads 10 KB at a time."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream
        self._position = 0

    def read(self, size: int) -> bytes:
        data = self._stream.read(size)
        self._position += len(data)
        return data

    def tell(self) -> int:
        return self._position

    def seek(self, position: int) -> None:
        if position < self._position:
            raise ValueError("its files overlap")
        while self.read(min(position - self._position, PART_BYTES)):
            continue


def _with_data(archive: Any, info: Any, part: FilePart) -> Iterator[FilePart]:
    def read(_: int, length: int) -> bytes:
        data: bytes = archive.fileobj.read(length)  # the extents follow each other
        if len(data) < length:
            raise EOFError("it ends inside a file")
        return data

    part.size_bytes = info.size
    part.is_sparse = info.sparse is not None
    archive.fileobj.seek(info.offset_data)
    return parts_of(part, [(0, info.size)] if info.sparse is None else info.sparse, read)


def _described(info: tarfile.TarInfo) -> FilePart:
    part = FilePart(
        path=_path(info.name),
        mode=_MODES.get(info.type, stat.S_IFREG) | stat.S_IMODE(info.mode),
        uid=info.uid,
        gid=info.gid,
        modified_ns=int(Decimal(info.pax_headers.get("mtime", info.mtime)).scaleb(9)),
        link_target=_raw(info.linkname) if info.issym() else b"",
        same_as=_path(info.linkname) if info.islnk() else b"",
        device=os.makedev(info.devmajor, info.devminor),
    )
    for key, value in info.pax_headers.items():
        if key.startswith(_ATTRIBUTE):
            name = key.removeprefix(_ATTRIBUTE).replace("%3D", "=").replace("%25", "%")
            part.attributes.add(name=_raw(name), value=_raw(value))
    return part


def _path(name: str) -> bytes:
    return _raw("/".join(word for word in name.split("/") if word not in ("", ".")))


def _raw(text: str) -> bytes:
    return text.encode(errors="surrogateescape")
