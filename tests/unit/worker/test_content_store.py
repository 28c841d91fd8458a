"""Images in the files of the containerd store."""

import json
from pathlib import Path

import pytest
from swarm_api.images.image_names import digest_of
from swarm_worker.engine.content_store import read_image

BASE, TOP, ABSENT = map(digest_of, (b"base", b"top", b"absent"))


def put(folder: Path, document: object) -> str:
    data = json.dumps(document).encode()
    file = folder / "blobs" / digest_of(data).replace(":", "/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)
    return digest_of(data)


def entry_for(folder: Path, system: str) -> dict[str, object]:
    """An entry of an index, for an image whose base layer was not pulled."""
    config = put(folder, {"os": system, "rootfs": {"diff_ids": [BASE, TOP]}})
    layers = [{"mediaType": "gzip", "digest": digest, "size": 5} for digest in (ABSENT, put(folder, "top"))]
    return {"digest": put(folder, {"config": {"digest": config}, "layers": layers}), "platform": {"os": system}}


def test_an_index_stands_for_the_platform_that_was_pulled(tmp_path: Path) -> None:
    without_config = {"digest": put(tmp_path, {"config": {"digest": ABSENT}})}
    entries = [{"digest": ABSENT}, without_config, entry_for(tmp_path, "unknown"), entry_for(tmp_path, "linux")]
    image = read_image(tmp_path, put(tmp_path, {"manifests": entries}))
    assert image is not None
    assert (json.loads(image.config)["os"], list(image.blobs), image.is_hollow) == ("linux", [TOP], True)


def test_of_two_pulled_platforms_none_is_chosen(tmp_path: Path) -> None:
    entries = [entry_for(tmp_path, "linux"), entry_for(tmp_path, "wasi")]
    assert read_image(tmp_path, put(tmp_path, {"manifests": entries})) is None


@pytest.mark.parametrize("document", [[], 7, {"manifests": [7]}, {"config": {}}, {"config": {"digest": "md5:00"}}])
def test_other_documents_are_no_image(tmp_path: Path, document: object) -> None:
    assert read_image(tmp_path, put(tmp_path, document)) is None
