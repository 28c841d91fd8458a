"""The engine's volumes."""

import json
from collections.abc import Mapping
from pathlib import PurePath
from typing import NamedTuple
from urllib.parse import quote

from swarm_api.types_pb2 import Mount

from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.parse import Json
from swarm_worker.tasks.runtime import NotFoundError

_AT_REST = ("created", "exited", "dead")  # states of a container


class Details(NamedTuple):
    """What the engine knows of a volume."""

    mountpoint: str
    labels: Mapping[str, str]
    is_folder: bool  #: it has no driver or options, so its files are in a folder of the engine


class Holder(NamedTuple):
    """A container that has a volume."""

    id: str
    labels: Mapping[str, str]
    is_at_rest: bool
    is_being_removed: bool


async def inspect(engine: EngineHttp, name: str) -> Details:
    """Describe the volume."""
    found = await engine.get(_url(name))
    is_folder = found["Driver"] == "local" and not found.get("Options")
    return Details(found["Mountpoint"], found.get("Labels") or {}, is_folder)


async def settings(engine: EngineHttp, name: str) -> Mount:
    """Return the driver, options and labels that the volume was created with."""
    found = await engine.get(_url(name))
    return Mount(
        volume_driver=found["Driver"], volume_driver_opts=found.get("Options"), volume_labels=found.get("Labels")
    )


async def create(engine: EngineHttp, name: str, labels: Mapping[str, str]) -> None:
    """Create a volume that is a folder of the engine."""
    await engine.post("/volumes/create", {"Name": name, "Labels": labels})


async def remove(engine: EngineHttp, name: str) -> None:
    """Delete the volume; the engine refuses while a container has it."""
    await engine.delete(_url(name))


async def holders(engine: EngineHttp, name: str) -> list[Holder]:
    """List the containers that have the volume, whether they run or not."""
    found = await engine.get("/containers/json", all="1", filters=json.dumps({"volume": [name]}))
    return list(map(_holder, found))


async def folder_holders(engine: EngineHttp, path: str) -> list[Holder]:
    """List the containers that mount a folder of the machine or a part of it, or may write to one around it."""

    def has_it(mount: Json) -> bool:
        source = PurePath(mount.get("Source", ""))
        return source.is_relative_to(path) or (bool(mount.get("RW")) and source in PurePath(path).parents[:-1])

    found = await engine.get("/containers/json", all="1")
    return [_holder(entry) for entry in found if any(map(has_it, entry.get("Mounts") or ()))]


def _holder(entry: Json) -> Holder:
    return Holder(entry["Id"], entry.get("Labels") or {}, entry["State"] in _AT_REST, entry["State"] == "removing")


def _url(name: str) -> str:
    if "/" in name:  # the engine would redirect `/data` to the volume `data`
        raise NotFoundError(f"{name} is a folder of the node, and no volume of Docker.")
    return f"/volumes/{quote(name, safe='')}"
