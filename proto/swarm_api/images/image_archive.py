"""Reads what `docker save` writes, and writes what `docker load` reads, for the classic and the containerd store.

Nothing is extracted: layers stay the tar files that they are.
"""

import gzip
import io
import json
import sys
import tarfile
import zlib
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, NamedTuple, cast

from swarm_api.images.image_names import digest_of, is_digest
from swarm_api.images_pb2 import ImageManifest

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

PIECE_BYTES = 192 * 1024  # each stream has several copies of one in memory
MAX_MANIFEST_BYTES = 1000 * 1000
_MAX_LAYERS = 500
_GZIP, _ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"
_OCI = "application/vnd.oci.image"  # the media types of the OCI Image Format Specification begin so


class BadImageError(OSError):
    """An archive or a config is not that of an image; the text is a part of a sentence."""


class HollowImageError(BadImageError):
    """An archive names its config but lacks it.

    The containerd store writes such archives of an image whose pull left out a layer that was unpacked already.
    """

    def __init__(self, text: str, image_id: str) -> None:
        super().__init__(text)
        self.image_id = image_id


class Blob(NamedTuple):
    """A file in the containerd store. A compressed layer has the digest and size of its compressed form."""

    media_type: str
    digest: str
    size_bytes: int

    @classmethod
    def of_layer(cls, path: Path) -> "Blob":
        """Of an uncompressed layer, in a file that is named by its digest."""
        return cls(f"{_OCI}.layer.v1.tar", path.name, path.stat().st_size)

    def descriptor(self) -> dict[str, str | int]:
        """How a manifest or an index refers to it."""
        return {"mediaType": self.media_type, "digest": self.digest, "size": self.size_bytes}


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
    """One image in a file of `docker save`.  Everything blocks, and raises OSError; any thread may read."""

    def __init__(self, path: Path, position: int = 0) -> None:
        self._path = path
        with self._member("manifest.json") as index:
            entry = json.loads(index.read(MAX_MANIFEST_BYTES))[position]
            try:
                with self._member(entry["Config"]) as file:
                    self.config = file.read(MAX_MANIFEST_BYTES)
            except BadImageError as error:
                raise HollowImageError(str(error), f"sha256:{Path(entry['Config']).stem}") from error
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

    def blobs(self) -> dict[str, Blob]:
        """How the containerd store that wrote the file keeps each layer, by the layer's digest."""
        found = {}
        for digest, name in self._members.items():
            with self._stored(name) as (file, compression):
                stored_as = name.removeprefix("blobs/").replace("/", ":")
                found[digest] = Blob(f"{_OCI}.layer.v1.tar{compression}", stored_as, file.seek(0, io.SEEK_END))
        return found

    @contextmanager
    def _member(self, name: str) -> Iterator[IO[bytes]]:
        with self._stored(name) as (file, compression):
            if compression == "+zstd":
                yield cast("IO[bytes]", zstd.ZstdFile(file))
            elif compression == "+gzip":
                yield cast("IO[bytes]", gzip.GzipFile(fileobj=file, mode="rb"))
            else:
                yield file

    @contextmanager
    def _stored(self, name: str) -> Iterator[tuple[IO[bytes], str]]:
        """A file of the archive, and its compression as the end of a media type."""
        try:
            with tarfile.open(self._path, "r:") as archive:
                file = archive.extractfile(name) or io.BytesIO()
                start = file.read(len(_ZSTD))
                file.seek(0)
                yield file, "+zstd" if start == _ZSTD else "+gzip" if start.startswith(_GZIP) else ""
        except (tarfile.TarError, zlib.error, zstd.ZstdError, EOFError, ValueError, LookupError, TypeError) as error:
            raise BadImageError(f"what 'docker save' wrote is not a whole image ({error})") from error


def saved_tags(path: Path) -> list[list[str]]:
    """Return the names of each image in a file of `docker save`. Raise BadImageError for any other file."""
    try:
        with tarfile.open(path, "r:") as archive:
            index = (archive.extractfile("manifest.json") or io.BytesIO()).read(MAX_MANIFEST_BYTES)
        return [list(map(str, entry["RepoTags"] or ())) for entry in json.loads(index)]
    except (tarfile.TarError, ValueError, LookupError, TypeError) as error:
        raise BadImageError("it is not a whole file of 'docker save'") from error


def pieces_of(file: IO[bytes]) -> Iterator[bytes]:
    """The rest of a file."""
    return iter(lambda: file.read(PIECE_BYTES), b"")


def loadable(config: bytes, files: Mapping[str, Path]) -> Iterator[bytes]:
    """An archive of one image without a name.  `files` has layers by digest; the engine must have the others."""
    yield from _first_entries(config)
    yield from _last_entries({digest.removeprefix("sha256:"): path for digest, path in files.items()})


def whole_archive(manifest: ImageManifest, read_layer: Callable[[str], Iterable[bytes]]) -> Iterator[bytes]:
    """Yield such an archive with all layers, and with the manifest as its first entry."""
    yield from _entry("manifest.pb", manifest.ByteSize(), [manifest.SerializeToString()])
    yield from _first_entries(manifest.config)
    for digest, size_bytes in sizes_of(manifest).items():
        yield from _entry(digest.removeprefix("sha256:"), size_bytes, read_layer(digest))
    yield from _last_entries({})


def _first_entries(config: bytes) -> Iterator[bytes]:
    layers = [digest.removeprefix("sha256:") for digest in layers_of(config)]
    index = json.dumps([{"Config": "config.json", "RepoTags": None, "Layers": layers}]).encode()
    yield from _entry("manifest.json", len(index), [index])
    yield from _entry("config.json", len(config), [config])


def loadable_layout(config: bytes, files: Mapping[str, Path], blobs: Mapping[str, Blob]) -> Iterator[bytes]:
    """The same as an OCI image layout: the only form in which the containerd store accepts that layers are left out.

    `blobs` describes every layer, by its digest.
    """
    layers = [blobs[digest].descriptor() for digest in layers_of(config)]
    described = Blob(f"{_OCI}.config.v1+json", digest_of(config), len(config)).descriptor()
    kind = f"{_OCI}.manifest.v1+json"
    manifest = json.dumps({"schemaVersion": 2, "mediaType": kind, "config": described, "layers": layers}).encode()
    index = {"schemaVersion": 2, "manifests": [Blob(kind, digest_of(manifest), len(manifest)).descriptor()]}
    documents = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}', "index.json": json.dumps(index).encode()}
    for name, document in (documents | {_blob_name(digest_of(one)): one for one in (manifest, config)}).items():
        yield from _entry(name, len(document), [document])
    yield from _last_entries({_blob_name(digest): path for digest, path in files.items()})


def _blob_name(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def _last_entries(files: Mapping[str, Path]) -> Iterator[bytes]:
    for name, path in files.items():
        with path.open("rb") as file:
            yield from _entry(name, path.stat().st_size, pieces_of(file))
    yield bytes(2 * tarfile.BLOCKSIZE)


def _entry(name: str, size_bytes: int, pieces: Iterable[bytes]) -> Iterator[bytes]:
    header = tarfile.TarInfo(name)
    header.size = size_bytes
    yield header.tobuf()
    yield from pieces
    if padding := -size_bytes % tarfile.BLOCKSIZE:
        yield bytes(padding)
