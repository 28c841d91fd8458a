"""The containers that load dumps. They lack the labels of tasks, so the node's agent leaves them alone."""

import asyncio
from typing import NamedTuple

from swarm_api.images.image_names import engine_name, local_name
from swarm_api.specs_pb2 import ContainerSpec

from swarm_worker.core.events import Container
from swarm_worker.engine import parse, spec
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.watch import with_last_output
from swarm_worker.tasks.runtime import CreateOrder, RefusedError


class Details(NamedTuple):
    """What the engine knows of such a container."""

    container: Container
    user: str
    exposes_ports: bool


async def declared_volumes(engine: EngineHttp, container: ContainerSpec) -> list[str]:
    """Return the paths of the `VOLUME`s of the container's image."""
    image = await engine.get(f"/images/{engine_name(local_name(container))}/json")
    return list((image.get("Config") or {}).get("Volumes") or ())


async def create(engine: EngineHttp, name: str, order: CreateOrder) -> None:
    """Create the container without network, ports and labels."""
    wanted = order.task.spec.container
    if unsupported := spec.unsupported_feature(wanted, engine.api.version):
        raise RefusedError(unsupported)
    body = spec.create_body(order, {}, engine.api.version)
    body["Labels"] = {}
    body["HostConfig"] |= {"NetworkMode": "none", "PortBindings": {}, "LogConfig": {"Type": "local"}}
    if wanted.clear_args and "Entrypoint" not in body:  # the engine drops the image's command only for an entrypoint
        image = await engine.get(f"/images/{body['Image']}/json")
        body["Entrypoint"] = image["Config"].get("Entrypoint")
    async with engine.request("POST", "/containers/create", params={"name": name}, json=body):
        pass


async def start(engine: EngineHttp, name: str) -> None:
    """Start the container, however long that takes."""
    async with engine.request("POST", f"/containers/{name}/start"):
        pass


async def inspect(engine: EngineHttp, name: str) -> Details:
    """Describe the container, with its last lines if it failed."""
    found = await engine.get(f"/containers/{name}/json")
    container = await asyncio.to_thread(with_last_output, engine.api, parse.container(found))
    return Details(container, found["Config"].get("User", ""), bool(found["Config"].get("ExposedPorts")))


async def stop(engine: EngineHttp, name: str, grace_s: int) -> None:
    """Send the container its stop signal, and kill it after this time."""
    async with engine.request("POST", f"/containers/{name}/stop", params={"t": str(grace_s)}):
        pass


async def remove(engine: EngineHttp, name: str) -> None:
    """Remove the container with its anonymous volumes, even while it runs."""
    await engine.delete(f"/containers/{name}", force="1", v="1")
