"""What engines write and read as an image."""

import io
import json
import tarfile
from pathlib import Path
from typing import Any

import pytest
from swarm_api.images.image_archive import BadImageError, Blob, SavedImage, loadable, loadable_layout, sizes_of
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageManifest

BASE, TOP = b"a layer that the engine has", b"a new layer"
CONFIG = json.dumps({"rootfs": {"diff_ids": [digest_of(BASE), digest_of(TOP)]}}).encode()


def test_a_layout_describes_every_layer_and_has_only_the_new_ones(tmp_path: Path) -> None:
    (top := tmp_path / digest_of(TOP)).write_bytes(TOP)
    kept = Blob("application/vnd.oci.image.layer.v1.tar+gzip", digest_of(b"compressed"), 10)
    written = loadable_layout(CONFIG, {top.name: top}, {digest_of(BASE): kept, top.name: Blob.of_layer(top)})
    with tarfile.open(fileobj=io.BytesIO(b"".join(written))) as archive:
        files = {entry.name: (archive.extractfile(entry) or io.BytesIO()).read() for entry in archive}

    def take(descriptor: dict[str, Any]) -> bytes:
        data = files.pop(f"blobs/sha256/{descriptor['digest'].removeprefix('sha256:')}")
        assert (digest_of(data), len(data)) == (descriptor["digest"], descriptor["size"])
        return data

    (described,) = json.loads(files.pop("index.json"))["manifests"]
    manifest = json.loads(take(described))
    base, new = manifest["layers"]
    assert (take(manifest["config"]), take(new)) == (CONFIG, TOP)
    assert base == {"mediaType": kept.media_type, "digest": kept.digest, "size": 10}
    assert list(files) == ["oci-layout"]


@pytest.mark.parametrize("size", [0, 520, 1024, None], ids=["empty", "in the index", "no config", "no layers"])
def test_a_part_of_an_image_is_no_image(size: int | None, tmp_path: Path) -> None:
    (tmp_path / "saved").write_bytes(b"".join(loadable(CONFIG, {}))[:size])
    with pytest.raises(BadImageError, match="is not a whole image"):
        SavedImage(tmp_path / "saved").manifest()


def test_a_manifest_has_the_size_of_every_layer() -> None:
    with pytest.raises(BadImageError, match="does not match its config"):
        sizes_of(ImageManifest(config=CONFIG, layer_sizes_bytes=[1]))
