"""A database that is backed up under writes loses no acknowledged row. n1 is the manager, n2 and n3 work."""

import pytest

from testbed.clients import garage
from testbed.cluster import Testbed
from testbed.drill import Drill, cluster_with_target
from testbed.errors import TestbedError
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.swarm import Swarm

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]


@pytest.fixture
def swarm(testbed: Testbed) -> Swarm:
    try:
        garage()
    except TestbedError as error:
        pytest.skip(f"there is no S3 server: {error}")
    return cluster_with_target(testbed, 3, [POSTGRES_IMAGE])[0]


@pytest.mark.parametrize("method", ["dump", "pause"])
def test_one_command_brings_back_the_database_of_a_destroyed_machine(testbed: Testbed, swarm: Swarm, method: str):
    drill = Drill(testbed, swarm)
    drill.deploy(method)

    outcome = drill.lose_machine()

    assert outcome.owed > 0
    assert outcome.missing == 0
    assert "shop_data" in outcome.said
    drill.wait_for_writes()
