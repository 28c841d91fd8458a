"""Images, and logins to their registries."""

from urllib.parse import quote

from swarm_api.images.image_names import DOCKER_HUB
from swarm_api.types_pb2 import RegistrySource

from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.registry import auth_of


async def inspect(engine: EngineHttp, engine_id: str) -> object:
    """Return the engine's description of an image."""
    return await engine.get(f"/images/{engine_id}/json")


async def remove(engine: EngineHttp, name: str, *, force: bool) -> None:
    """Remove the name, and the image if it has no other."""
    await engine.delete(f"/images/{quote(name, safe='')}", force=str(int(force)))


async def check_login(engine: EngineHttp, login: RegistrySource, host: str) -> None:
    """Log in to the registry that the engine reaches at `host`."""
    await engine.post("/auth", auth_of(login, "" if host == DOCKER_HUB else host))
