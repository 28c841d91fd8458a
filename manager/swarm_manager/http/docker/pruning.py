"""Which objects the filters of a prune choose."""

import time
from collections.abc import Callable, Mapping
from math import inf

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.images_pb2 import NodeStorage

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import parse_time_ns

PRUNE_FILTERS = ("label", "label!", "until")
CACHE_FILTERS = (*PRUNE_FILTERS, "unused-for", "id", "type")


def chooser(filters: Filters) -> Callable[[Mapping[str, str], Timestamp], bool]:
    """Return a test of an object's labels and time. Raise BadRequestError for a bad time, or for several."""
    times = filters.values("until") + filters.values("unused-for")
    if len(times) > 1:
        raise BadRequestError("more than one until filter specified; give one time")
    until_ns = parse_time_ns(times[0], time.time_ns()) if times else inf
    return lambda labels, at: filters.labels(labels) and at.ToNanoseconds() < until_ns


def cache_chooser(filters: Filters) -> Callable[[NodeStorage.CacheRecord], bool]:
    """Return such a test for the records of the build cache, which have no labels."""
    is_chosen = chooser(filters)
    return lambda record: (
        is_chosen({}, record.used_at) and filters.searches("id", record.id) and filters.equals("type", record.type)
    )
