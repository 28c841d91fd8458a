"""An image as one file in a backup target: a tar archive that `docker load` reads.

Its first entry is the image's manifest, so that a node knows which layers it lacks before they come.
"""

import hashlib
import shutil
import tarfile
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import IO, cast

from google.protobuf.message import DecodeError
from swarm_api.images.image_archive import MAX_MANIFEST_BYTES, BadImageError, sizes_of, whole_archive
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import DownloadImageRequest, DownloadImageResponse, ImageManifest
from swarm_api.restic.process import PIPE_BYTES, Process

from swarm_worker.images.store import ImageStore

IMAGE_FILE = "image.tar"
_DAMAGED = "the copy in the target is not the image that was stored"


def send_image(store: ImageStore, image_id: str, restic: Process) -> None:
    """Write an image to restic; BadImageError if the engine's copy is damaged. Blocks."""
    with ExitStack() as stack:
        image, manifest = store.open(image_id, stack)
        sizes = sizes_of(manifest)
        for data in whole_archive(manifest, lambda digest: _checked(image.layer(digest, 0), digest, sizes[digest])):
            restic.write(data)


def image_parts(store: ImageStore, request: DownloadImageRequest) -> Generator[DownloadImageResponse, None, None]:
    """Yield an image's manifest and layers; BadImageError if the engine's copy is damaged. Blocks."""
    with ExitStack() as stack:
        image, manifest = store.open(request.name, stack)
        yield DownloadImageResponse(manifest=manifest)
        for digest, size_bytes in sizes_of(manifest).items():
            if digest not in request.skipped_layers:
                for data in filter(None, _checked(image.layer(digest, 0), digest, size_bytes)):
                    yield DownloadImageResponse(data=data)


def _checked(pieces: Iterable[bytes], digest: str, size_bytes: int) -> Iterator[bytes]:
    seen = hashlib.sha256()
    for data in pieces:
        seen.update(data)
        size_bytes -= len(data)
        yield data
    if size_bytes or f"sha256:{seen.hexdigest()}" != digest:
        raise BadImageError("a layer of the node's copy does not match its digest")


class ImageReader:
    """Reads an image from restic. Everything blocks, and raises BadImageError and ResticError."""

    def __init__(self, restic: Process, image_id: str) -> None:
        self._entries = _entries(restic)
        try:
            _, first = next(self._entries)
            self.manifest = ImageManifest.FromString(first.read(MAX_MANIFEST_BYTES))
        except (StopIteration, DecodeError, tarfile.TarError) as error:
            raise BadImageError(_DAMAGED) from error
        if digest_of(self.manifest.config) != image_id:
            raise BadImageError(_DAMAGED)

    def fill(self, files: Mapping[str, Path]) -> None:
        """Write these layers, by their digests, and skip the others."""
        missing, sizes = dict(files), sizes_of(self.manifest)
        try:
            while missing:
                entry, content = next(self._entries)
                digest = f"sha256:{entry.name}"
                if digest in missing and entry.size == sizes[digest]:
                    _write_layer(content, missing.pop(digest), digest)
        except (StopIteration, tarfile.TarError) as error:
            raise BadImageError(_DAMAGED) from error


def _entries(restic: Process) -> Iterator[tuple[tarfile.TarInfo, IO[bytes]]]:
    with tarfile.open(fileobj=cast("IO[bytes]", restic), mode="r|", bufsize=PIPE_BYTES) as archive:
        for entry in archive:
            if content := archive.extractfile(entry):
                yield entry, content


def _write_layer(content: IO[bytes], path: Path, digest: str) -> None:
    with path.open("w+b") as file:
        shutil.copyfileobj(content, file, PIPE_BYTES)
        file.seek(0)
        if f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}" != digest:
            file.truncate(0)
            raise BadImageError(_DAMAGED)
