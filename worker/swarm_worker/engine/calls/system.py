"""The engine itself."""

from swarm_worker.engine.http import EngineHttp


async def root_dir(engine: EngineHttp) -> str:
    """Return the folder in which the engine keeps its data, as a path of the machine."""
    return str((await engine.get("/info"))["DockerRootDir"])
