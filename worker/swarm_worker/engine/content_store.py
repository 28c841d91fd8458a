"""Reads an image's id in the containerd store, and which of its layers the store has. It changes nothing there.

The cluster and the classic store call an image by the digest of its config.  The containerd store calls it by that of
its manifest or index, which differs with the way that the image came.

Before Docker 29.9, a pull leaves out each layer that is unpacked already, even if the store has it only in another
compression.  That is common in a cluster: nodes send plain layers, and registries compressed ones.  Such a hollow image
runs, but the engine can neither export, push nor describe it, so its parts are read from the store's files.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from swarm_api.images.image_archive import Blob, layers_of
from swarm_api.images.image_names import is_digest

_UNREADABLE = (
    OSError,
    ValueError,
    LookupError,
    TypeError,
    AttributeError,
    RecursionError,
)  # a registry wrote the files


class StoredImage(NamedTuple):
    """An image for one platform."""

    config: bytes
    blobs: dict[str, Blob]  # of the layers that the store has, by the digest of the plain layer

    @property
    def is_hollow(self) -> bool:
        """Whether a layer is missing."""
        return any(digest not in self.blobs for digest in layers_of(self.config))


def read_image(folder: Path, engine_id: str) -> StoredImage | None:
    """Return an image of the store in this folder; None unless it is there for exactly one platform. Blocks."""
    try:
        (manifest,) = _manifests(folder, engine_id)
        config = _file(folder, manifest["config"]["digest"]).read_bytes()
        blobs = {
            digest: Blob(layer["mediaType"], layer["digest"], layer["size"])
            for digest, layer in zip(layers_of(config), manifest["layers"], strict=True)
            if _file(folder, layer["digest"]).exists()
        }
    except _UNREADABLE:
        return None
    return StoredImage(config, blobs)


def read_id(folder: Path, engine_id: str) -> str | None:
    """Return the digest of an image's config, under the same conditions."""
    try:
        (manifest,) = _manifests(folder, engine_id)
        return str(manifest["config"]["digest"])
    except _UNREADABLE:
        return None


def _manifests(folder: Path, digest: str) -> Iterator[dict[str, Any]]:
    """Yield the manifests at or below a digest whose config was pulled, without attestations."""
    document = json.loads(_file(folder, digest).read_bytes())
    if "config" in document and _file(folder, document["config"]["digest"]).exists():
        yield document
    entries = document.get("manifests", ())
    for child in {entry["digest"] for entry in entries if entry.get("platform", {}).get("os") != "unknown"}:
        if _file(folder, child).exists():
            yield from _manifests(folder, child)


def _file(folder: Path, digest: str) -> Path:
    if not is_digest(digest):
        raise ValueError(f"{digest!r} is not a SHA-256 digest")
    return folder / "blobs" / digest.replace(":", "/")
