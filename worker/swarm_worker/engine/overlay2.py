"""Reads single layers from the files of the classic image store.

The engine's API exports only whole images, and first copies them to a temporary folder: seconds and 600 MB of disk for
the last megabyte of a 300 MB image.  So this does what the engine does: it joins a layer's files and the tar headers
that were recorded next to them (tar-split).  Nothing is written, and receivers check the digest.
"""

import base64
import gzip
import json
import os
from collections.abc import Generator, Iterator
from functools import lru_cache
from pathlib import Path

from swarm_api.images.image_archive import PIECE_BYTES, BadImageError, layers_of, pieces_of
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageManifest

_FILE = 1  # the type of a record that stands for a file's contents


class Overlay2Image:
    """An image in an engine's folder.  Everything blocks, and raises OSError, also if the store is another one."""

    def __init__(self, root: Path, image_id: str) -> None:
        self._root = root
        self.config = (root / "image/overlay2/imagedb/content" / image_id.replace(":", "/")).read_bytes()
        self._folders: dict[str, Path] = {}
        chain = ""
        for digest in layers_of(self.config):
            chain = digest_of(f"{chain} {digest}".encode()) if chain else digest
            self._folders[digest] = root / "image/overlay2/layerdb" / chain.replace(":", "/")

    def manifest(self) -> ImageManifest:
        """The config and the sizes of the layers."""
        sizes = [_size_bytes(self._folders[digest]) for digest in layers_of(self.config)]
        return ImageManifest(config=self.config, layer_sizes_bytes=sizes)

    def layer(self, digest: str, offset: int = 0) -> Generator[bytes, None, None]:
        """A layer as a tar file, from the offset on."""
        if digest not in self._folders:
            raise BadImageError("the image has no such layer")
        pieces, size_bytes = [], 0
        for piece in self._pieces(self._folders[digest], offset):
            pieces.append(piece)
            size_bytes += len(piece)
            if size_bytes >= PIECE_BYTES:
                yield b"".join(pieces)
                pieces, size_bytes = [], 0
        yield b"".join(pieces)

    def _pieces(self, folder: Path, offset: int) -> Iterator[bytes]:
        files = self._root / "overlay2" / (folder / "cache-id").read_text() / "diff"
        checked = {files}
        for size_bytes, content in _records(folder):
            if offset >= size_bytes:
                offset -= size_bytes
                continue
            if isinstance(content, bytes):
                yield from (content[at : at + PIECE_BYTES] for at in range(offset, size_bytes, PIECE_BYTES))
            else:
                with _regular_file(files / os.path.normpath(f"/{content}").lstrip("/"), checked).open("rb") as file:
                    file.seek(offset)
                    yield from pieces_of(file)
            offset = 0


def _regular_file(path: Path, checked: set[Path]) -> Path:
    """The path, unless an image has put a device there, or a link on the way that could lead to the node's files."""
    step = path
    while step not in checked and not step.is_symlink():
        step = step.parent
    if step not in checked or not path.is_file():
        raise BadImageError("a layer has a link or a device in place of one of its files")
    checked.add(path.parent)
    return path


def _records(folder: Path) -> Iterator[tuple[int, bytes | str]]:
    """The parts of a layer with their sizes: bytes, or the name of the file that has them."""
    with gzip.open(folder / "tar-split.json.gz") as lines:
        for record in map(json.loads, lines):
            if record["type"] != _FILE:
                data = base64.b64decode(record["payload"] or "")
                yield len(data), data
            elif record.get("size"):
                yield record["size"], record.get("name") or os.fsdecode(base64.b64decode(record["name_raw"]))


@lru_cache(maxsize=256)
def _size_bytes(folder: Path) -> int:
    return sum(size_bytes for size_bytes, _ in _records(folder))
