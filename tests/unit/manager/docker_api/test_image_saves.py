"""A save that breaks is an error at the client."""

import json

import aiohttp
import pytest
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import DownloadImageResponse, InspectImageResponse
from swarm_manager.errors import UnavailableError

CONFIG = json.dumps({"rootfs": {"diff_ids": [digest_of(b"layer")]}}).encode()


@pytest.mark.parametrize(("data", "fails"), [(b"lay", True), (b"lay", False), (b"layers", False), (b"LAYER", True)])
async def test_a_part_of_an_image_is_not_taken_for_the_whole(api, data, fails):
    async def inspect(_):
        return InspectImageResponse(id=digest_of(CONFIG), engine_json=b"{}")

    async def download(_):
        yield DownloadImageResponse(manifest={"config": CONFIG, "layer_sizes_bytes": [5]})
        yield DownloadImageResponse(data=data)
        if fails:
            raise UnavailableError("Lost it.")

    api.handlers["/swarm.v1.Images/InspectImage"] = inspect
    api.handlers["/swarm.v1.Images/DownloadImage"] = download
    with pytest.raises(aiohttp.ClientPayloadError):
        await api.send("GET", "/images/web:1/get")
