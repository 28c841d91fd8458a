"""Containers: list, inspect, create, remove."""

import asyncio
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus

import grpc
from swarm_api.containers_pb2 import ReadHealthLogRequest
from swarm_api.control_pb2 import Filter, ListRequest
from swarm_api.objects_pb2 import Network
from swarm_api.standalone_pb2 import (
    ClusterContainer,
    CreateContainerRequest,
    ListContainersRequest,
    RemoveContainerRequest,
)
from swarm_api.syntax.placement import parse_platform
from swarm_api.types_pb2 import TASK_STATE_REJECTED

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, json_list_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.container_listing import KeptEntries, Listing
from swarm_manager.http.docker.containers import (
    find_container,
    known_to_nodes,
    named_container,
    settled,
    unless_missing,
)
from swarm_manager.http.docker.errors import DockerError, not_served
from swarm_manager.http.docker.flat_binds import refuse_flat_binds
from swarm_manager.http.docker.images import find_image
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS, CONTROL, STANDALONE
from swarm_manager.http.docker.translate.container_create import container_spec, referenced_containers
from swarm_manager.http.docker.translate.container_filters import (
    FILTERS,
    SUMMARY_FILTERS,
    container_passes,
    own_labels,
    summary_passes,
)
from swarm_manager.http.docker.translate.container_state import health_log_json
from swarm_manager.http.docker.translate.containers import container_json, created_ns
from swarm_manager.rpc.status import StatusError

routes = Routes()

_DELETION_POLLS, _DELETION_POLL_S = 50, 0.1
_HEALTH_LOG_WAIT_S = 1.0  # a node may be lost without being known as down yet


async def _networks(call: Call) -> dict[str, Network]:
    return {network.id: network for network in (await call.ask(CONTROL.ListNetworks, ListRequest())).networks}


@routes.get(
    "/containers/json",
    differs="Has the containers and tasks of all nodes, without sizes. The filter `node` and the label "
    "`com.docker.swarm.node.name` tell where they are.",
)
async def list_containers(call: Call) -> Response:
    """List the containers that pass the filters, the newest first."""
    filters, limit = call.filters(*FILTERS), max(0, call.integer("limit", lowest=-1))
    request = ListContainersRequest(
        all=call.flag("all") or limit > 0 or "status" in filters, labels=own_labels(filters)
    )
    containers = list((await call.ask(STANDALONE.ListContainers, request)).containers)
    for name, sign in (("since", 1), ("before", -1)):
        for other in filter(None, (*filters.values(name), call.text(name))):
            other_ns = created_ns(await find_container(call, other))
            containers = [container for container in containers if sign * (created_ns(container) - other_ns) > 0]
    listing = Listing(call.shared(KeptEntries), await _networks(call), time.time_ns())
    entries = [
        listing.entry(container)
        async for container in call.in_turns(containers)
        if filters.is_empty or container_passes(container, filters)
    ]
    if any(name in filters for name in SUMMARY_FILTERS):
        entries = [entry async for entry in call.in_turns(entries) if summary_passes(json.loads(entry), filters)]
    return json_list_answer(entries[: limit or None])


@routes.get(
    "/containers/{id}/json",
    differs="It has `Node`, and no paths of engines. The address in `bridge` is valid only on its node; with published "
    "ports, it is that in the ingress network. The health log needs the permission to read logs, and the node.",
)
async def inspect_container(call: Call) -> Response:
    """Describe a container."""
    container = await named_container(call)
    shown = container_json(container, await _networks(call), call.version)
    if "Health" in shown["State"] and container.state != container.STATE_DEAD:
        with suppress(StatusError, TimeoutError):
            async with asyncio.timeout(_HEALTH_LOG_WAIT_S):
                log = await call.ask(CONTAINERS.ReadHealthLog, ReadHealthLogRequest(task_id=container.task.id))
            shown["State"]["Health"] |= health_log_json(log)
    return json_answer(shown)


@contextmanager
def _missing_as_bad_request() -> Iterator[None]:
    """Keep the status 404 for a missing image: clients answer it with a pull, and do not show its message."""
    try:
        yield
    except DockerError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        raise BadRequestError(str(error)) from error
    except StatusError as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise
        raise BadRequestError(str(error)) from error


@routes.post(
    "/containers/create",
    differs="The scheduler chooses the node. Published ports answer on every node; of a range for one port, the first "
    "is taken.",
)
async def create_container(call: Call) -> Response:
    """Create a container on a node, or nothing."""
    body = await call.body()
    image = await find_image(call, body.text("Image"))
    with _missing_as_bad_request():
        others = {name: await find_container(call, name) for name in referenced_containers(body)}
    spec, warnings = container_spec(body, image, others)
    await refuse_flat_binds(call, body)
    spec.annotations.name = call.text("name").removeprefix("/")
    if platform := call.text("platform"):
        try:
            spec.task.placement.platforms.append(parse_platform(platform))
        except ValueError as error:
            raise BadRequestError(str(error)) from error
    with _missing_as_bad_request():
        created = await call.ask(STANDALONE.CreateContainer, CreateContainerRequest(spec=spec))
    try:
        await settled(call, created.id)
    except StatusError as error:
        rejection = await _rejection(call, created.id)
        with suppress(StatusError):
            await call.ask(STANDALONE.RemoveContainer, RemoveContainerRequest(container=created.id, volumes=True))
            await settled(call, created.id)
        if rejection:  # clients take a conflict for a name that is in use
            raise DockerError(HTTPStatus.BAD_REQUEST, rejection) from error
        raise
    return json_answer({"Id": created.id, "Warnings": [*warnings, *created.warnings]}, HTTPStatus.CREATED)


async def _rejection(call: Call, container_id: str) -> str:
    """Return why a node has rejected a new container, in its own words; or nothing if none has."""
    with suppress(StatusError, DockerError):
        status = (await find_container(call, container_id)).task.status
        if status.state == TASK_STATE_REJECTED:
            return status.err
    return ""


@routes.delete("/containers/{id}", differs="Not for the tasks of services.")
async def remove_container(call: Call) -> Response:
    """Remove a container."""
    if call.flag("link"):
        raise not_served("the removal of links", "create the container again without the link")
    request = RemoveContainerRequest(container=call.path("id"), force=call.flag("force"), volumes=call.flag("v"))
    with unless_missing(request.container):
        removed = await call.ask(STANDALONE.RemoveContainer, request)
    container = await settled(call, removed.id)
    if request.force:  # else it had stopped before
        await known_to_nodes(call, container)
    if container.service.deletes_volumes:
        with suppress(StatusError):  # the container is removed in any case
            await _wait_for_volume_deletions(call, container)
    return empty_answer()


async def _wait_for_volume_deletions(call: Call, container: ClusterContainer) -> None:
    """Wait for the removed container's anonymous volumes, but not for long: their node may be down."""
    names = [mount.source for mount in container.task.spec.container.mounts if mount.inherited]
    if not names:
        return
    for _ in range(_DELETION_POLLS):
        listed = await call.ask(CONTROL.ListVolumes, ListRequest(filter=Filter(names=names)))
        if not any(volume.HasField("removal") for volume in listed.volumes):
            return
        await asyncio.sleep(_DELETION_POLL_S)
