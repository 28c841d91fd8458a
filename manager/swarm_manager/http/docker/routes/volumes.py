"""Volumes: list, inspect, create, remove."""

import asyncio
import time
from http import HTTPStatus

import grpc
from swarm_api.control_pb2 import CreateVolumeRequest, DeleteVolumesRequest, Filter, ListRequest
from swarm_api.ids import new_id
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.states import is_folder

from swarm_manager.errors import RefusedError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.volumes import FILTERS, passes, volume_json, volume_spec
from swarm_manager.rpc.status import StatusError

routes = Routes()

_REMOVAL_POLL_S = 0.1
_HELD_UP_S = 60.0


async def _find(call: Call, name: str) -> Volume | None:
    """Look for this very name: GetVolume would take it for the beginning of another volume's id, too."""
    listed = await call.ask(CONTROL.ListVolumes, ListRequest(filter=Filter(names=[name])))
    return next((volume for volume in listed.volumes if name_of(volume) == name), None)


def _no_such_volume(name: str) -> DockerError:
    return DockerError(HTTPStatus.NOT_FOUND, f"get {name}: no such volume")


@routes.get("/volumes", differs="Lists the cluster's volumes, each once.")
async def list_volumes(call: Call) -> Response:
    """List the volumes that pass the filters."""
    filters, listed = call.filters(*FILTERS), await call.ask(CONTROL.ListVolumes, ListRequest())
    unused = set(listed.unused_ids)
    volumes = (volume for volume in listed.volumes if not is_folder(volume) and not volume.removal.former_name)
    chosen = [
        volume_json(volume)
        async for volume in call.in_turns(volumes)
        if passes(volume, filters, is_unused=volume.id in unused)
    ]
    return json_answer({"Volumes": chosen, "Warnings": None})


@routes.get("/volumes/{name}", differs="`Status.Nodes` says where the data are; `Mountpoint` is empty.")
async def inspect_volume(call: Call) -> Response:
    """Describe a volume."""
    volume = await _find(call, call.path("name"))
    if volume is None:
        raise _no_such_volume(call.path("name"))
    return json_answer(volume_json(volume))


@routes.post("/volumes/create", differs="The volume gets its node with the first container that mounts it.")
async def create_volume(call: Call) -> Response:
    """Create a volume, or return the one that has the name and the driver."""
    spec = volume_spec(await call.body(), new_id())
    try:
        volume = (await call.ask(CONTROL.CreateVolume, CreateVolumeRequest(spec=spec))).volume
    except StatusError as error:
        existing = await _find(call, spec.annotations.name) if error.code is grpc.StatusCode.ALREADY_EXISTS else None
        if existing is None or (spec.driver and spec.driver != existing.spec.driver):
            raise
        volume = existing
    return json_answer(volume_json(volume), HTTPStatus.CREATED)


@routes.delete(
    "/volumes/{name}",
    differs="Deletes the data on all nodes. While one is down, it needs `force`; that node follows when it returns.",
)
async def remove_volume(call: Call) -> Response:
    """Delete a volume, and wait until it is gone."""
    name = call.path("name")
    volume = await _find(call, name)
    if volume is None:
        if call.flag("force"):
            return empty_answer()
        raise _no_such_volume(name)
    await call.ask(CONTROL.DeleteVolumes, DeleteVolumesRequest(volumes=[volume.id], defer=call.flag("force")))
    give_up_s = time.monotonic() + _HELD_UP_S
    while (left := await _find(call, name)) is not None and left.id == volume.id:
        if not left.HasField("removal"):
            raise RefusedError(left.removal_error)
        if left.removal.message and time.monotonic() > give_up_s:
            raise RefusedError(f"Volume {name_of(left)} will be deleted, but is not yet. {left.removal.message}")
        await asyncio.sleep(_REMOVAL_POLL_S)
    return empty_answer()
