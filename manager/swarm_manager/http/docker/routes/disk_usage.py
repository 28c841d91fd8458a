"""`docker system df`."""

import time
from collections import Counter

from swarm_api.control_pb2 import ListRequest
from swarm_api.images_pb2 import MeasureStorageRequest, NodeStorage
from swarm_api.kinds import name_of
from swarm_api.standalone_pb2 import ListContainersRequest
from swarm_api.states import is_folder

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL, STANDALONE
from swarm_manager.http.docker.storage import cache_records, container_sizes, measure, node_images, volume_sizes
from swarm_manager.http.docker.translate.containers import container_summary
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.images import image_summaries
from swarm_manager.http.docker.translate.times import format_time
from swarm_manager.http.docker.translate.volumes import volume_json

routes = Routes()

_TYPES = ("container", "image", "volume", "build-cache")
_UNKNOWN = -1


@routes.get(
    "/system/df",
    differs="Sizes are sums over the nodes that answer. What a service needs counts as active. A prune may free less "
    "than clients show as reclaimable.",
)
async def disk_usage(call: Call) -> Response:
    """Say how much room images, containers, volumes and the build cache take."""
    types = set(call.texts("type") or _TYPES)
    if unknown := sorted(types.difference(_TYPES)):
        raise BadRequestError(f"unknown object type: {unknown[0]}; there is {', '.join(_TYPES)}")
    usage: Json = {"LayersSize": 0, "Images": None, "Containers": None, "Volumes": None, "BuildCache": None}
    containers = await _containers(call, with_sizes="container" in types)
    if "container" in types:
        usage["Containers"] = containers
    if "image" in types:
        usage |= await _images(call, containers)
    if "volume" in types:
        usage["Volumes"] = await _volumes(call, containers)
    if "build-cache" in types:
        records = await cache_records(call)
        usage["BuildCache"] = list(map(_record_json, records))
        usage["BuilderSize"] = sum(record.size_bytes for record in records)
    return json_answer(usage)


async def _containers(call: Call, *, with_sizes: bool) -> list[Json]:
    containers = (await call.ask(STANDALONE.ListContainers, ListContainersRequest(all=True))).containers
    networks = {network.id: network for network in (await call.ask(CONTROL.ListNetworks, ListRequest())).networks}
    summaries = [
        container_summary(container, networks, time.time_ns()) async for container in call.in_turns(containers)
    ]
    if with_sizes:
        sizes = await container_sizes(call, containers)
        for summary in summaries:
            summary["SizeRw"] = sizes[summary["Id"]].written_bytes
            summary["SizeRootFs"] = sizes[summary["Id"]].total_bytes
    return summaries


async def _images(call: Call, containers: list[Json]) -> Json:
    nodes = await node_images(call)
    measured = await measure(call, MeasureStorageRequest(images=True))
    users = Counter(container["ImageID"] for container in containers)
    summaries = {summary["Id"]: summary | {"Size": 0, "SharedSize": 0} for summary in image_summaries(nodes)}
    layers_bytes = 0
    for node in nodes:
        unshared = NodeStorage(layers_bytes=sum(image.size_bytes for image in node.images))
        storage = measured.get(node.node_id, unshared)
        layers_bytes += storage.layers_bytes
        for image in node.images:
            summary = summaries[image.id]
            summary["Size"] += image.size_bytes
            summary["VirtualSize"] = summary["Size"]
            summary["SharedSize"] += storage.shared_bytes.get(image.engine_id, 0)
            is_needed = image.is_kept or image.has_containers
            summary["Containers"] = max(summary["Containers"], users[image.id], int(is_needed))
    return {"LayersSize": layers_bytes, "Images": list(summaries.values())}


async def _volumes(call: Call, containers: list[Json]) -> list[Json]:
    listed = await call.ask(CONTROL.ListVolumes, ListRequest())
    unused = set(listed.unused_ids)
    sizes = await volume_sizes(call)
    users = Counter(mount.get("Name") for container in containers for mount in container["Mounts"])
    volumes = []
    for volume in listed.volumes:
        if not is_folder(volume) and not volume.removal.former_name:
            size = sizes.get(name_of(volume), _UNKNOWN) if volume.data else 0
            count = max(users[name_of(volume)], int(volume.id not in unused))
            volumes.append(volume_json(volume) | {"UsageData": {"Size": size, "RefCount": count}})
    return volumes


def _record_json(record: NodeStorage.CacheRecord) -> Json:
    return {
        "ID": record.id,
        "Type": record.type,
        "Description": record.description,
        "InUse": record.is_in_use,
        "Shared": record.is_shared,
        "Size": record.size_bytes,
        "CreatedAt": format_time(record.created_at),
        "LastUsedAt": format_time(record.used_at),
        "UsageCount": record.use_count,
    }
