"""One cluster for all files of this folder: three managers and a worker. Each test removes what it made."""

from collections.abc import Iterator

import pytest

from testbed.clients import Docker
from testbed.cluster import Testbed
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm
from tests.e2e.conftest import formed


@pytest.fixture(scope="package")
def swarm(testbed: Testbed) -> Swarm:
    return formed(testbed.renew(4, TEST_IMAGES))


@pytest.fixture
def docker(swarm: Swarm) -> Iterator[Docker]:
    """Debian's CLI on the second manager. The containers are removed afterwards."""
    client = Docker(swarm.hosts[1])
    yield client
    if left := client("ps", "-aq").split():
        client.attempt("rm", "-fv", *left)
