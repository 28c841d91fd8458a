"""A manager's API on a socket, and a plain gRPC channel to it."""

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from tests.unit.served_cluster import ServedCluster, Server


@pytest.fixture
def cluster() -> ServedCluster:
    return ServedCluster()


@pytest.fixture
def channel(cluster: ServedCluster, tmp_path: Path) -> Iterator[grpc.Channel]:
    address = f"unix:{tmp_path}/m.sock"
    server = Server(cluster, address)
    # As Java's clients do, it refuses every status beyond 8 KiB.
    with grpc.insecure_channel(address, [("grpc.absolute_max_metadata_size", 8192)]) as opened:
        yield opened
    server.stop()
