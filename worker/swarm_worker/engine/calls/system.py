"""The engine itself."""

import asyncio

from swarm_worker.engine.folders import Storage, storage_of
from swarm_worker.engine.http import EngineHttp


async def root_dir(engine: EngineHttp) -> str:
    """Return the folder in which the engine keeps its data, as a path of the machine."""
    return str((await engine.get("/info"))["DockerRootDir"])


async def storage(engine: EngineHttp) -> Storage:
    """Return where the engine keeps its images."""
    return await asyncio.to_thread(storage_of, engine.api, await engine.get("/info"))
