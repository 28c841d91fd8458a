"""What takes room in the engine."""

import json
from collections.abc import Sequence
from typing import Any

from swarm_api.images_pb2 import NodeStorage, PruneBuildCacheRequest

from swarm_worker.engine.http import EngineHttp


async def measure(engine: EngineHttp, *, images: bool, build_cache: bool) -> NodeStorage:
    """Return the sizes of the images, and the records of the build cache."""
    storage = NodeStorage()
    query = [("type", kind) for kind, is_wanted in (("image", images), ("build-cache", build_cache)) if is_wanted]
    if not query:
        return storage
    async with engine.request("GET", "/system/df", params=query) as response:
        usage = await response.json()  # before Docker 23 it has all types
    if images:
        storage.layers_bytes = max(usage.get("LayersSize", 0), 0)
        storage.shared_bytes.update({image["Id"]: max(image["SharedSize"], 0) for image in usage.get("Images") or ()})
    if build_cache:
        storage.build_cache.extend(map(_cache_record, usage.get("BuildCache") or ()))
    return storage


async def measure_container(engine: EngineHttp, container_id: str) -> NodeStorage.Container:
    """Return the size of a container's files."""
    async with engine.request("GET", f"/containers/{container_id}/json", params={"size": "1"}) as response:
        found = await response.json()
    return NodeStorage.Container(
        written_bytes=max(found.get("SizeRw", 0), 0), total_bytes=max(found.get("SizeRootFs", 0), 0)
    )


async def prune_cache(engine: EngineHttp, record_ids: Sequence[str], request: PruneBuildCacheRequest) -> set[str]:
    """Delete those of the records that the engine can spare. Return their ids."""
    if not record_ids:
        return set()
    kept = str(request.kept_bytes)
    query = {
        "all": str(int(request.all)),
        "keep-storage": kept,
        "reserved-space": kept,  # its name from Docker 28 on
        "filters": json.dumps({"id": {"|".join(record_ids): True}}),  # the engine takes one regular expression
    }
    async with engine.request("POST", "/build/prune", params=query) as response:
        return set((await response.json()).get("CachesDeleted") or ())


def _cache_record(found: dict[str, Any]) -> NodeStorage.CacheRecord:
    record = NodeStorage.CacheRecord(
        id=found["ID"],
        type=found["Type"],
        description=found["Description"],
        size_bytes=max(found["Size"], 0),
        is_in_use=found["InUse"],
        is_shared=found["Shared"],
        use_count=found["UsageCount"],
    )
    record.created_at.FromJsonString(found["CreatedAt"])
    record.used_at.FromJsonString(found.get("LastUsedAt") or found["CreatedAt"])
    return record
