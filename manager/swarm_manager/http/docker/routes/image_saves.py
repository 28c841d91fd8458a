"""`docker save`. Each image comes from a node that has it, and the manager writes one archive around them."""

import tarfile
from collections.abc import AsyncGenerator, AsyncIterator

from swarm_api.images.image_archive import layers_of, sizes_of
from swarm_api.images.image_names import digest_in, digest_of, listed_name, parse_image
from swarm_api.images.listing import ID_PREFIX, plain_names
from swarm_api.images_pb2 import DownloadImageRequest, DownloadImageResponse

from swarm_manager.errors import BadRequestError, UnavailableError
from swarm_manager.http.docker.answers import TAR, Response, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.images import find_image
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import IMAGES
from swarm_manager.http.docker.storage import node_images

routes = Routes()

_FORMAT = "The archive is for `docker load`, with one platform of each image; it is no OCI layout."
_BROKEN = "The node did not send the whole image; try again."


@routes.get("/images/get", differs=_FORMAT)
async def save_images(call: Call) -> Response:
    """Send images as one archive."""
    if not call.texts("names"):
        raise BadRequestError("The parameter 'names' is missing; name at least one image")
    return await stream_answer(call, _archive(call, call.texts("names")), TAR)


@routes.get("/images/{name:.+}/get", differs=_FORMAT)
async def save_image(call: Call) -> Response:
    """Send an image, or all of a repository, as an archive."""
    return await stream_answer(call, _archive(call, [call.path("name")]), TAR)


async def _tags_by_image(call: Call, names: list[str]) -> dict[str, set[str]]:
    """Return the ids of the images, each with the tags by which it was asked for."""
    tags: dict[str, set[str]] = {}
    for given in names:
        for name in await _tags_of_repository(call, given) or [given]:
            image = await find_image(call, name)
            tags.setdefault(image["Id"], set())
            if not digest_in(name) and not ID_PREFIX.fullmatch(name):
                tags[image["Id"]].add(listed_name(name))
    return tags


async def _tags_of_repository(call: Call, name: str) -> list[str]:
    """Return all tags that a name without a tag stands for."""
    if parse_image(name).repository != name:
        return []
    repository = parse_image(listed_name(name)).repository
    tags = {tag for node in await node_images(call) for image in node.images for tag in plain_names(image)}
    return sorted(tag for tag in tags if parse_image(tag).repository == repository)


async def _archive(call: Call, names: list[str]) -> AsyncGenerator[bytes]:
    """Yield the archive. Its index comes last, so that no engine loads a part of it."""
    index = []
    sent: set[str] = set()
    for image_id, tags in (await _tags_by_image(call, names)).items():
        request = DownloadImageRequest(name=image_id, skipped_layers=sent)
        async with call.stream(IMAGES.DownloadImage, request) as answers:
            manifest = (await anext(answers, DownloadImageResponse())).manifest
            if digest_of(manifest.config) != image_id:
                raise UnavailableError(_BROKEN)
            yield _file(_path(image_id), manifest.config)
            for digest, size_bytes in sizes_of(manifest).items():
                if digest not in sent:
                    sent.add(digest)
                    async for data in _layer(digest, size_bytes, answers):
                        yield data
            if await anext(answers, None) is not None:  # the node checks a layer after its last byte
                raise UnavailableError(_BROKEN)
        layers = list(map(_path, layers_of(manifest.config)))
        index.append({"Config": _path(image_id), "RepoTags": sorted(tags) or None, "Layers": layers})
    yield _file("manifest.json", json_line(index))
    yield bytes(2 * tarfile.BLOCKSIZE)


async def _layer(digest: str, size_bytes: int, answers: AsyncIterator[DownloadImageResponse]) -> AsyncIterator[bytes]:
    yield _header(_path(digest), size_bytes)
    missing_bytes = size_bytes
    while missing_bytes:
        answer = await anext(answers, None)
        if answer is None or len(answer.data) > missing_bytes:
            raise UnavailableError(_BROKEN)
        missing_bytes -= len(answer.data)
        yield answer.data
    yield _padding(size_bytes)


def _path(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def _file(name: str, content: bytes) -> bytes:
    return _header(name, len(content)) + content + _padding(len(content))


def _header(name: str, size_bytes: int) -> bytes:
    header = tarfile.TarInfo(name)
    header.size = size_bytes
    return header.tobuf()


def _padding(size_bytes: int) -> bytes:
    return bytes(-size_bytes % tarfile.BLOCKSIZE)
