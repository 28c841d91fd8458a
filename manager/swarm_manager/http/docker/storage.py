"""What `system df` and the prunes ask the door about sizes. A node that does not answer adds nothing."""

from collections import Counter
from collections.abc import Iterable

from swarm_api.images_pb2 import ListImagesRequest, MeasureStorageRequest, NodeImages, NodeStorage
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.volumes_pb2 import ListVolumeSizesRequest

from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.rpcs import IMAGES, VOLUMES


async def node_images(call: Call) -> list[NodeImages]:
    """Return the images of each node."""
    async with call.stream(IMAGES.ListImages, ListImagesRequest()) as answers:
        return [node async for node in answers]


async def measure(call: Call, request: MeasureStorageRequest) -> dict[str, NodeStorage]:
    """Return the answers by the ids of their nodes."""
    async with call.stream(IMAGES.MeasureStorage, request) as answers:
        return {node.node_id: node async for node in answers if not node.problem}


async def cache_records(call: Call) -> list[NodeStorage.CacheRecord]:
    """Return what the cluster's builds have left in the nodes' caches."""
    nodes = await measure(call, MeasureStorageRequest(build_cache=True))
    return [record for node in nodes.values() for record in node.build_cache]


async def container_sizes(call: Call, containers: Iterable[ClusterContainer]) -> dict[str, NodeStorage.Container]:
    """Return the sizes by the ids of the containers."""
    tasks = {container.id: container.task for container in containers}
    nodes = await measure(call, MeasureStorageRequest(task_ids=[task.id for task in tasks.values()]))
    return {key: nodes.get(task.node_id, NodeStorage()).containers[task.id] for key, task in tasks.items()}


async def volume_sizes(call: Call, volume_ids: Iterable[str] = ()) -> Counter[str]:
    """Return the bytes of these volumes, by default of all, by their names."""
    sizes: Counter[str] = Counter()
    async with call.stream(VOLUMES.ListVolumeSizes, ListVolumeSizesRequest(volumes=volume_ids)) as answers:
        async for answer in answers:
            if not answer.error:
                sizes[answer.volume] += answer.size_bytes
    return sizes
