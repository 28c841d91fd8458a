"""What the prune routes share. Each asks to remove what its filters choose, and the door keeps what is in use."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import parse_time_ns
from swarm_manager.rpc.status import StatusError

PRUNE_FILTERS = ("label", "label!", "until")


def is_chosen(filters: Filters, labels: Mapping[str, str], created_at: Timestamp) -> bool:
    """Return whether an object passes the filters of a prune."""
    created_ns = created_at.ToNanoseconds()
    return filters.labels(labels) and filters.matches(
        "until", lambda at: created_ns < parse_time_ns(at, time.time_ns())
    )


@contextmanager
def unless_in_use() -> Iterator[None]:
    """Skip an object that is in use, or gone already."""
    try:
        yield
    except StatusError as error:
        if error.code not in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND):
            raise
