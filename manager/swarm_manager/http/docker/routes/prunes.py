"""The prunes. Each asks to remove what its filters choose, and the door keeps what is needed."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

import grpc
from swarm_api.control_pb2 import DeleteVolumesRequest, ListRequest, RemoveRequest
from swarm_api.images_pb2 import MeasureStorageRequest, PruneBuildCacheRequest, RemoveImagesRequest
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Network, Volume
from swarm_api.standalone_pb2 import ClusterContainer, ListContainersRequest, RemoveContainerRequest

from swarm_manager.errors import RefusedError
from swarm_manager.http.docker.answers import Response, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import settled
from swarm_manager.http.docker.pruning import CACHE_FILTERS, PRUNE_FILTERS, cache_chooser, chooser
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL, IMAGES, STANDALONE
from swarm_manager.http.docker.storage import cache_records, container_sizes, measure, node_images, volume_sizes
from swarm_manager.http.docker.translate.containers import labels_of
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.images import image_summaries
from swarm_manager.http.docker.translate.volumes import ANONYMOUS_LABEL, volume_json
from swarm_manager.rpc.status import StatusError

T = TypeVar("T")

routes = Routes()

_KEEPS_NAMED_VOLUMES = (1, 42)
_REMOVAL_POLL_S = 0.2
_STOPPED = (ClusterContainer.STATE_CREATED, ClusterContainer.STATE_EXITED)


@routes.post("/containers/prune", differs="Leaves tasks, and containers that ran when their node went down.")
async def prune_containers(call: Call) -> Response:
    """Remove the containers that do not run."""
    is_chosen = chooser(call.filters(*PRUNE_FILTERS))
    listed = (await call.ask(STANDALONE.ListContainers, ListContainersRequest(all=True))).containers
    stopped = (container for container in listed if container.HasField("service") and container.state in _STOPPED)
    chosen = [container for container in stopped if is_chosen(labels_of(container), container.service.meta.created_at)]
    sizes = await container_sizes(call, chosen)

    async def remove(container_id: str) -> None:
        await call.ask(STANDALONE.RemoveContainer, RemoveContainerRequest(container=container_id))

    removed = await _remove_each((container.id for container in chosen), remove)
    for container_id in removed:
        await settled(call, container_id)
    freed_bytes = sum(sizes[container_id].written_bytes for container_id in removed)
    return json_answer({"ContainersDeleted": removed, "SpaceReclaimed": freed_bytes})


@routes.post("/networks/prune", differs="Leaves those that a stopped container or a rollback needs.")
async def prune_networks(call: Call) -> Response:
    """Remove the networks that nothing needs."""
    is_chosen = chooser(call.filters(*PRUNE_FILTERS))
    listed = (await call.ask(CONTROL.ListNetworks, ListRequest())).networks
    present = (network for network in listed if not network.pending_delete and not network.spec.ingress)
    chosen = (network for network in present if is_chosen(network.spec.annotations.labels, network.meta.created_at))

    async def remove(network: Network) -> None:
        await call.ask(CONTROL.RemoveNetwork, RemoveRequest(id=network.id, prune=True))

    removed = await _remove_each(chosen, remove)
    return json_answer({"NetworksDeleted": list(map(name_of, removed))})


@routes.post(
    "/volumes/prune",
    differs="Leaves those that a service or a rollback needs, that are being moved, backed up or restored, or that "
    "have data on a node that is down.",
)
async def prune_volumes(call: Call) -> Response:
    """Delete the volumes that nothing needs, and wait until they are gone."""
    filters = call.filters("label", "label!", "all")
    takes_named = filters.flag("all")
    if takes_named is None:
        takes_named = call.version < _KEEPS_NAMED_VOLUMES
    listed = await call.ask(CONTROL.ListVolumes, ListRequest())
    unused = set(listed.unused_ids)
    freed_bytes = {}

    def is_chosen(volume: Volume) -> bool:
        labels = volume_json(volume)["Labels"] or {}
        is_anonymous = volume.HasField("anonymous") or ANONYMOUS_LABEL in labels
        if volume.HasField("removal"):  # it may wait for a node that is down
            return False
        return volume.id in unused and (takes_named or is_anonymous) and filters.labels(labels)

    async def remove(volume: Volume) -> None:
        freed_bytes[volume.id] = (await volume_sizes(call, [volume.id])).total()
        await call.ask(CONTROL.DeleteVolumes, DeleteVolumesRequest(volumes=[volume.id], prune=True))

    deleted = await _deleted(call, await _remove_each(filter(is_chosen, listed.volumes), remove))
    total_bytes = sum(freed_bytes[volume.id] for volume in deleted)
    return json_answer({"VolumesDeleted": list(map(name_of, deleted)), "SpaceReclaimed": total_bytes})


@routes.post(
    "/images/prune",
    differs="Leaves those that a service or a rollback needs, and copies that the cluster did not bring to their node.",
)
async def prune_images(call: Call) -> Response:
    """Remove the images that nothing needs from the nodes that answer."""
    filters = call.filters(*PRUNE_FILTERS, "dangling")
    is_chosen = chooser(filters)
    request = RemoveImagesRequest(prune=RemoveImagesRequest.PRUNE_MANAGED)
    request.among.only_untagged = filters.flag("dangling") is not False
    nodes = await node_images(call)
    chosen = {image.id for node in nodes for image in node.images if is_chosen(image.labels, image.created_at)}
    request.among.ids.extend(sorted(chosen))
    before = await measure(call, MeasureStorageRequest(images=True))
    async with call.stream(IMAGES.RemoveImages, request) as answers:
        removals = [removal async for removal in answers]
    if all(node.problem for removal in removals for node in removal.nodes):
        return json_answer({"ImagesDeleted": None, "SpaceReclaimed": 0})
    after = await measure(call, MeasureStorageRequest(images=True))
    freed_bytes = sum(max(before[key].layers_bytes - after[key].layers_bytes, 0) for key in before.keys() & after)
    answering = {node.node_id: node for node in await node_images(call) if not node.problem}
    gone = chosen - {image.id for node in nodes for image in answering.get(node.node_id, node).images}
    deleted: list[Json] = []
    for summary in image_summaries(nodes):
        if summary["Id"] in gone:
            deleted += [{"Untagged": name} for name in (*summary["RepoTags"], *summary["RepoDigests"])]
            deleted.append({"Deleted": summary["Id"]})
    return json_answer({"ImagesDeleted": deleted or None, "SpaceReclaimed": freed_bytes})


@routes.post(
    "/build/prune",
    differs="Deletes only what was cached while a build of the cluster ran. `keep-storage` holds for each node. The "
    "filters are `until`, `id` and `type`; with `label`, nothing is deleted.",
)
async def prune_build_cache(call: Call) -> Response:
    """Delete what the cluster's builds have left in the caches of the nodes that answer."""
    is_chosen = cache_chooser(call.filters(*CACHE_FILTERS))
    request = PruneBuildCacheRequest(all=call.flag("all"), kept_bytes=call.integer("keep-storage"))
    request.record_ids.extend(record.id for record in await cache_records(call) if is_chosen(record))
    async with call.stream(IMAGES.PruneBuildCache, request) as answers:
        nodes = [node async for node in answers]
    if nodes and all(node.problem for node in nodes):
        raise RefusedError(f"No node has pruned its build cache: {nodes[0].problem}")
    deleted = [record for node in nodes for record in node.build_cache]
    freed_bytes = sum(record.size_bytes for record in deleted if not record.is_shared)
    return json_answer({"CachesDeleted": [record.id for record in deleted] or None, "SpaceReclaimed": freed_bytes})


async def _remove_each(chosen: Iterable[T], remove: Callable[[T], Awaitable[None]]) -> list[T]:
    """Return what was removed. Skip what is needed, gone or another's; raise a denial if nothing was removed."""
    removed = []
    denial = None
    for candidate in chosen:
        try:
            await remove(candidate)
        except StatusError as error:
            if error.code is grpc.StatusCode.PERMISSION_DENIED:
                denial = error
            elif error.code not in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND):
                raise
        else:
            removed.append(candidate)
    if denial and not removed:
        raise denial
    return removed


async def _deleted(call: Call, volumes: list[Volume]) -> list[Volume]:
    """Wait until the deletion of each volume is done or given up. Return those that are gone."""
    while True:
        left = {volume.id: volume for volume in (await call.ask(CONTROL.ListVolumes, ListRequest())).volumes}
        if not any(left[volume.id].HasField("removal") for volume in volumes if volume.id in left):
            return [volume for volume in volumes if volume.id not in left]
        await asyncio.sleep(_REMOVAL_POLL_S)
