"""The drills of docs/use/backups.md, with PostgreSQL, restic and an S3 server. n1 is the manager, n2 and n3 work."""

import pytest

from testbed.clients import garage
from testbed.cluster import Testbed
from testbed.drill import DEADLINE_S, Drill, cluster_with_target
from testbed.errors import TestbedError
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.s3 import S3Server
from testbed.swarm import Swarm

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def swarm(testbed: Testbed) -> Swarm:
    try:
        garage()
    except TestbedError as error:
        pytest.skip(f"there is no S3 server: {error}")
    return cluster_with_target(testbed, 3, [POSTGRES_IMAGE])[0]


@pytest.mark.parametrize("method", ["dump", pytest.param("pause", marks=pytest.mark.soak)])
def test_one_command_brings_back_the_database_of_a_destroyed_machine(testbed: Testbed, swarm: Swarm, method: str):
    drill = Drill(testbed, swarm)
    drill.deploy(method)

    outcome = drill.lose_machine()

    assert outcome.owed > 0
    assert outcome.missing == 0
    assert "shop_data" in outcome.said
    drill.wait_for_writes()


@pytest.mark.parametrize("method", [pytest.param("dump", marks=pytest.mark.soak), "pause"])
def test_a_whole_cluster_comes_back_on_new_machines(testbed: Testbed, swarm: Swarm, method: str):
    drill, server = Drill(testbed, swarm), S3Server(testbed.host("n4"))
    drill.deploy(method)
    owed = drill.back_up()
    swarm.cli("backup-target", "sync")
    new = Swarm(testbed.up(6, images=[POSTGRES_IMAGE])[4:], managers=1)
    for host in swarm.hosts:
        host.destroy()

    first = new.hosts[0]
    first.run(["swarm-cli", "restore", "--from", server.url, *server.flags(), "--advertise-addr", first.address])
    new.form()
    new.cli("backups", "restore", "--all", "--yes", timeout_s=DEADLINE_S)
    new.cli("node", "rm", "n1", "n2", "n3")

    drill = Drill(testbed, new)
    assert owed <= drill.rows()
    assert drill.back_up(), "it takes writes and backups again"
    new.cli("backup-target", "sync")
    (status,) = new.ask("backups", "ls", "shop_data")
    series = status["series"]
    listed = server.host.run([*server.restic(series["spec"]["repository"]), "snapshots"]).stdout
    assert [record["snapshot_id"] in listed for record in series["records"]] == [True, True]
