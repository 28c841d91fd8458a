"""The engine's BuildKit, and its cache."""

import base64
import json
from collections.abc import Awaitable, Callable, Iterator

from swarm_api.buildkit_pb2 import Status
from swarm_api.builds_pb2 import BuildStart
from swarm_api.defaults import ADDED_DOCKERFILE

from swarm_worker.engine import parse
from swarm_worker.engine.api import LONG_TIMEOUT_S
from swarm_worker.engine.http import EngineHttp
from swarm_worker.tasks.runtime import RefusedError

_LONGEST_LINE_BYTES = 4 * 2**20  # of the engine's progress
_SESSION_FILES = "client-session"  # BuildKit asks the session for single files
_SESSION_UPLOAD = "http://buildkit-session/"  # BuildKit asks the session, not the network, for what is at this host


async def build(
    engine: EngineHttp, start: BuildStart, session_id: str, show: Callable[[Status], Awaitable[None]]
) -> str:
    """Build an image, pass the progress to `show`, and return the engine's id of the image."""
    image_id, query = "", [("session", session_id), ("remote", _context_address(start, session_id)), *_query(start)]
    request = engine.request("POST", "/build", params=query, read_bufsize=_LONGEST_LINE_BYTES)
    async with request as response:
        async for line in response.content:
            message = json.loads(line)
            if failure := parse.stream_error(message):
                raise RefusedError(failure[-1000:])
            if message.get("id") == "moby.image.id":
                image_id = message["aux"]["ID"]
            elif message.get("id") == "moby.buildkit.trace":
                await show(Status.FromString(base64.b64decode(message.get("aux") or "")))
    if not image_id:
        raise RefusedError("Docker ended the build without an image")
    return image_id


async def trim_cache(engine: EngineHttp, kept_bytes: int) -> None:
    """Shrink the cache to a size."""
    kept = str(kept_bytes)
    query = {"all": "1", "keep-storage": kept, "reserved-space": kept}  # renamed in Docker 28
    async with engine.request("POST", "/build/prune", params=query, timeout_s=LONG_TIMEOUT_S) as done:
        await done.read()


def _context_address(start: BuildStart, session_id: str) -> str:
    if start.remote_context:
        return start.remote_context
    if start.dockerfile == ADDED_DOCKERFILE:
        return _SESSION_FILES
    return _SESSION_UPLOAD + session_id  # builds that run at once would share the download of one address


def _query(start: BuildStart) -> Iterator[tuple[str, str]]:
    options = start.options
    values = {
        "version": "2",  # BuildKit, which every supported engine has
        "dockerfile": start.dockerfile,
        "buildargs": json.dumps(dict(options.args)),
        "labels": json.dumps(dict(options.labels)),
        "cachefrom": json.dumps(list(options.cache_from)),
        "target": options.target,
        "networkmode": options.network,
        "platform": options.platform,
        "shmsize": options.shm_size_bytes,
        "nocache": options.no_cache,
        "pull": options.pull,
    }
    yield from ((name, str(value)) for name, value in values.items() if value)
    yield from (("extrahosts", entry) for entry in options.extra_hosts)
