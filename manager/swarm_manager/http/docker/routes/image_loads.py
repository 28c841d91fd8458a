"""`docker load`. An archive names its images at its end, so the manager keeps it in a file meanwhile."""

import asyncio
import gzip
import shutil
import tempfile
import zlib
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import IO

from swarm_api.defaults import BUILD_DISK_RESERVE_BYTES
from swarm_api.images.image_archive import PIECE_BYTES, SavedImage, saved_tags
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_api.images_pb2 import ImageOnNode, UploadImageRequest, UploadImageResponse
from swarm_api.types_pb2 import Remedy

from swarm_manager.errors import RefusedError
from swarm_manager.http.docker.answers import Response, progress_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.images import name_image
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import IMAGES
from swarm_manager.http.docker.translate.fields import Json

routes = Routes()

_FOLDER = "/var/tmp"  # noqa: S108 - the files have no names; /tmp is often in memory
_GZIP = b"\x1f\x8b"


@routes.post("/images/load", differs="All nodes get the images. The archive is plain or gzip, and must fit /var/tmp.")
async def load_images(call: Call) -> Response:
    """Put the images of an archive on all nodes."""
    await call.ask(IMAGES.AdmitUpload, ImageOnNode())

    async def progress() -> AsyncGenerator[Json]:
        with tempfile.TemporaryFile(dir=_FOLDER) as received, tempfile.TemporaryFile(dir=_FOLDER) as unpacked:
            async for chunk in call.chunks():
                await asyncio.to_thread(_append, received, chunk)
            try:
                archive = await _plain_archive(received, unpacked)
                for position, tags in enumerate(await asyncio.to_thread(saved_tags, archive)):
                    image_id = await _upload(call, await asyncio.to_thread(SavedImage, archive, position), tags)
                    for tag in tags:
                        await name_image(call, tag, image_id)
                        yield {"stream": f"Loaded image: {tag}\n"}
                    if not tags:
                        yield {"stream": f"Loaded image ID: {image_id}\n"}
            except (OSError, EOFError, zlib.error) as error:
                text = f"The archive cannot be loaded: {error}."
                yield {"errorDetail": {"message": text}, "error": text}  # an engine's status is 200 here

    return await progress_answer(call, progress())


def _append(file: IO[bytes], data: bytes) -> None:
    if shutil.disk_usage(_FOLDER).free < BUILD_DISK_RESERVE_BYTES:
        raise RefusedError(
            f"The archive does not fit the manager's {_FOLDER}",
            Remedy(action="Make room there.", cli="make room there, or use 'swarm-cli image push'"),
        )
    file.write(data)
    file.flush()


async def _plain_archive(received: IO[bytes], unpacked: IO[bytes]) -> Path:
    received.seek(0)
    if received.read(len(_GZIP)) != _GZIP:
        return Path(f"/proc/self/fd/{received.fileno()}")
    received.seek(0)
    with gzip.open(received) as plain:
        while data := await asyncio.to_thread(plain.read, PIECE_BYTES):
            await asyncio.to_thread(_append, unpacked, data)
    return Path(f"/proc/self/fd/{unpacked.fileno()}")


async def _upload(call: Call, saved: SavedImage, tags: list[str]) -> str:
    """Send a node the layers that it lacks, and return the image's id."""
    image_id, manifest = digest_of(saved.config), await asyncio.to_thread(saved.manifest)
    image = ImageOnNode(name=tags[0] if tags else pinned_name("image", image_id))
    lacking: asyncio.Queue[UploadImageResponse] = asyncio.Queue()

    async def requests() -> AsyncIterator[UploadImageRequest]:
        yield UploadImageRequest(image=image, manifest=manifest)
        for layer in (await lacking.get()).missing:
            pieces = saved.layer(layer.digest, layer.offset)
            while data := await asyncio.to_thread(next, pieces, b""):
                yield UploadImageRequest(data=data)

    async with call.stream(IMAGES.UploadImage, requests()) as answers:
        async for answer in answers:
            lacking.put_nowait(answer)
    return image_id
