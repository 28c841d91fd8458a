"""Images, and logins to their registries."""

import json
from typing import IO
from urllib.parse import quote

from swarm_api.images.image_names import DOCKER_HUB
from swarm_api.images_pb2 import ImportImageRequest
from swarm_api.types_pb2 import RegistrySource

from swarm_worker.engine import parse
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.registry import auth_of
from swarm_worker.tasks.runtime import RefusedError


async def inspect(engine: EngineHttp, engine_id: str) -> object:
    """Return the engine's description of an image."""
    return await engine.get(f"/images/{engine_id}/json")


async def history(engine: EngineHttp, engine_id: str) -> object:
    """Return the engine's list of the steps that made an image."""
    return await engine.get(f"/images/{engine_id}/history")


async def import_files(engine: EngineHttp, options: ImportImageRequest, archive: IO[bytes]) -> str:
    """Make an image of a tar archive of files, and return its engine id."""
    query = [("fromSrc", "-"), ("message", options.comment), ("platform", options.platform)]
    query += [("changes", change) for change in options.changes]
    async with engine.request("POST", "/images/create", params=query, data=archive) as response:
        last = json.loads((await response.read()).splitlines()[-1])
    if failure := parse.stream_error(last):
        raise RefusedError(failure)
    return str(last["status"])


async def remove(engine: EngineHttp, name: str, *, force: bool) -> None:
    """Remove the name, and the image if it has no other."""
    await engine.delete(f"/images/{quote(name, safe='')}", force=str(int(force)))


async def check_login(engine: EngineHttp, login: RegistrySource, host: str) -> None:
    """Log in to the registry that the engine reaches at `host`."""
    await engine.post("/auth", auth_of(login, "" if host == DOCKER_HUB else host))
