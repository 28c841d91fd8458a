"""`docker build`: clients speak the classic builder's protocol, and a node builds with BuildKit."""

import asyncio
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator
from http import HTTPStatus

import grpc
from swarm_api.builds_pb2 import BuildImageRequest, BuildOptions, BuildStart
from swarm_api.defaults import MAX_BUILDS_OF_NAMESPACE
from swarm_api.images.image_names import DOCKER_HUB, listed_name
from swarm_api.images.listing import SHORT_ID
from swarm_api.images_pb2 import ImageOnNode

from swarm_manager.http.docker.answers import Response, progress_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import DockerError, not_served
from swarm_manager.http.docker.images import ANY_SERVICE, name_image
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import BUILDS, IMAGES
from swarm_manager.http.docker.translate.fields import Fields, Json, parse_json
from swarm_manager.rpc.status import StatusError

routes = Routes()

_UNTAGGED = "untagged"  # a build needs a name
_PART_BYTES = 256 * 1024
_TAR_TYPE, _TAR_MAGIC = slice(156, 157), slice(257, 262)
_WITHOUT_EFFECT = (
    "memory", "memswap", "cpushares", "cpusetcpus", "cpusetmems", "cpuperiod", "cpuquota", "cgroupparent", "squash",
    "ulimits", "isolation", "securityopt", "outputs",
)  # fmt: skip
_UNSET = ("", "0", "null", "[]", "false", "default")


class _Turns(asyncio.Semaphore):
    """Compose sends all its builds at once. Those that the builder would refuse wait here, with their bodies unread."""

    def __init__(self) -> None:
        super().__init__(MAX_BUILDS_OF_NAMESPACE)


@routes.post(
    "/build",
    differs="A node builds with BuildKit, and all nodes get a tagged image. The client's logins are not used: pull "
    "private base images first. `COPY` sees the Dockerfile and .dockerignore even if they are ignored.",
)
async def build_image(call: Call) -> Response:
    """Build an image from the context in the body."""
    if call.text("version", "1") != "1":
        raise not_served("BuildKit without buildx", "use 'docker buildx build', or set DOCKER_BUILDKIT=0")
    tags = [listed_name(tag) for tag in call.texts("t") if tag]
    if tags:
        await _require_naming(call)
    start = _build_start(call, tags[0] if tags else _UNTAGGED)
    ignored = [name for name in _WITHOUT_EFFECT if call.text(name).lower() not in _UNSET]

    async def requests() -> AsyncIterator[BuildImageRequest]:
        yield BuildImageRequest(start=start)
        async for chunk in _recognizable(call.chunks()):
            for offset in range(0, len(chunk), _PART_BYTES):
                yield BuildImageRequest(context=chunk[offset : offset + _PART_BYTES])
        yield BuildImageRequest(context=b"")

    async def progress() -> AsyncGenerator[Json]:
        image_id, is_quiet = "", call.flag("q")
        async with call.shared(_Turns), call.stream(BUILDS.BuildImage, requests()) as answers:
            async for answer in answers:
                image_id = answer.digest or image_id
                if answer.output and not is_quiet:
                    yield {"stream": answer.output}
        for tag in tags:
            await name_image(call, tag, image_id)
        if ignored:
            yield {"stream": f"[Warning] Raftswarm ignores {', '.join(ignored)}.\n"}
        if is_quiet:
            yield {"stream": f"{image_id}\n"}
            return
        yield {"aux": {"ID": image_id}}
        yield {"stream": f"Successfully built {image_id[SHORT_ID]}\n"}
        for tag in tags:
            yield {"stream": f"Successfully tagged {tag}\n"}

    return await progress_answer(call, progress())


async def _require_naming(call: Call) -> None:
    """Learn of a refusal of the tags before the build, and add the way that needs none."""
    try:
        await call.ask(IMAGES.AdmitUpload, ImageOnNode())
    except StatusError as error:
        if error.code is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        raise DockerError(HTTPStatus.FORBIDDEN, f"{error} Or build and deploy with 'swarm-cli up --build'.") from error


async def _recognizable(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Put a plain entry before an archive that begins with a PAX header, which BuildKit takes for a Dockerfile."""
    head = b""
    async for chunk in chunks:
        head += chunk
        if len(head) >= tarfile.BLOCKSIZE:
            break
    if head[_TAR_TYPE] in (tarfile.XHDTYPE, tarfile.XGLTYPE) and head[_TAR_MAGIC] == b"ustar":
        root = tarfile.TarInfo(".")
        root.type, root.mode = tarfile.DIRTYPE, 0o755
        yield root.tobuf()
    yield head
    async for chunk in chunks:
        yield chunk


def _build_start(call: Call, image: str) -> BuildStart:
    given = Fields({name: parse_json(call.text(name, "null"), name) for name in ("buildargs", "labels", "cachefrom")})
    arguments = given.child("buildargs")
    options = BuildOptions(
        args={name: value for name, value in given.mapping("buildargs").items() if arguments.has(name)},
        labels=given.mapping("labels"),
        cache_from=given.texts("cachefrom"),
        target=call.text("target"),
        network=call.text("networkmode"),
        platform=call.text("platform"),
        extra_hosts=call.texts("extrahosts"),
        shm_size_bytes=call.integer("shmsize"),
        no_cache=call.flag("nocache"),
        pull=call.flag("pull"),
    )
    start = BuildStart(service=ANY_SERVICE, image=image, options=options)
    start.dockerfile, start.remote_context = call.text("dockerfile"), call.text("remote")
    start.registries.add(host=DOCKER_HUB)
    return start
