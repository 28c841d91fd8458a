"""Reads what `docker save` writes, and writes what `docker load` reads, for the classic and the containerd store.

Nothing is extracted: layers stay the tar files that they are.
"""

import gzip
import io
import json
import tarfile
import zlib
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, cast

from swarm_api.image_names import is_digest
from swarm_api.images_pb2 import ImageManifest

PIECE_BYTES = 192 * 1024  # each stream has several copies of one in memory
MAX_MANIFEST_BYTES = 1000 * 1000
_MAX_LAYERS = 500
_GZIP, _ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"


class BadImageError(OSError):
    """An archive or a config is not that of an image; the text is a part of a sentence."""


def layers_of(config: bytes) -> list[str]:
    """The digests of an image's uncompressed layers, the lowest first.  Raises BadImageError."""
    try:
        layers = list(json.loads(config)["rootfs"].get("diff_ids") or ())
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise BadImageError("the image's config cannot be read") from error
    if len(layers) > _MAX_LAYERS or not all(map(is_digest, layers)):
        raise BadImageError("the image's config has too many layers, or one without a SHA-256 digest")
    return layers


def sizes_of(manifest: ImageManifest) -> dict[str, int]:
    """The size of each layer in bytes, by its digest.  Raises BadImageError."""
    layers = layers_of(manifest.config)
    if len(layers) != len(manifest.layer_sizes_bytes):
        raise BadImageError("the image's manifest does not match its config")
    return dict(zip(layers, manifest.layer_sizes_bytes, strict=True))


class SavedImage:
    """The first image in a file of `docker save`.  Everything blocks, and raises OSError; any thread may read."""

    def __init__(self, path: Path) -> None:
        self._path = path
        with self._member("manifest.json") as index:
            entry = json.loads(index.read(MAX_MANIFEST_BYTES))[0]
            with self._member(entry["Config"]) as file:
                self.config = file.read(MAX_MANIFEST_BYTES)
            self._members = dict(zip(layers_of(self.config), entry["Layers"] or (), strict=True))

    def manifest(self) -> ImageManifest:
        """The config and the sizes of the layers."""
        manifest = ImageManifest(config=self.config)
        for digest in layers_of(self.config):
            with self._member(self._members[digest]) as file:
                manifest.layer_sizes_bytes.append(file.seek(0, io.SEEK_END))
        return manifest

    def layer(self, digest: str, offset: int = 0) -> Generator[bytes, None, None]:
        """A layer, uncompressed, from the offset on."""
        with self._member(self._members.get(digest, "")) as file:
            file.seek(offset)
            yield from pieces_of(file)

    @contextmanager
    def _member(self, name: str) -> Iterator[IO[bytes]]:
        try:
            with tarfile.open(self._path, "r:") as archive:
                file = archive.extractfile(name) or io.BytesIO()
                start = file.read(len(_ZSTD))
                if start == _ZSTD:
                    raise BadImageError("the image has layers in the format zstd, which only a registry can deliver")
                file.seek(0)
                yield cast("IO[bytes]", gzip.GzipFile(fileobj=file, mode="rb")) if start.startswith(_GZIP) else file
        except (tarfile.TarError, zlib.error, EOFError, ValueError, LookupError, TypeError) as error:
            raise BadImageError(f"what 'docker save' wrote is not a whole image ({error})") from error


def pieces_of(file: IO[bytes]) -> Iterator[bytes]:
    """The rest of a file."""
    return iter(lambda: file.read(PIECE_BYTES), b"")


def loadable(config: bytes, files: Mapping[str, Path]) -> Iterator[bytes]:
    """An archive of one image without a name.  `files` has layers by digest; the engine must have the others."""
    layers = [digest.removeprefix("sha256:") for digest in layers_of(config)]
    index = json.dumps([{"Config": "config.json", "RepoTags": None, "Layers": layers}]).encode()
    yield from _entry("manifest.json", len(index), [index])
    yield from _entry("config.json", len(config), [config])
    for digest, path in files.items():
        with path.open("rb") as file:
            yield from _entry(digest.removeprefix("sha256:"), path.stat().st_size, pieces_of(file))
    yield bytes(2 * tarfile.BLOCKSIZE)


def _entry(name: str, size_bytes: int, pieces: Iterable[bytes]) -> Iterator[bytes]:
    header = tarfile.TarInfo(name)
    header.size = size_bytes
    yield header.tobuf()
    yield from pieces
    if padding := -size_bytes % tarfile.BLOCKSIZE:
        yield bytes(padding)
