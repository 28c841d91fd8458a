"""The steps with which release 0.3 made backups and recovered from them."""

import pytest
from swarm_api.client import manager_channel
from swarm_api.kinds import BACKUP_TARGET
from swarm_api.releases import RELEASE, Release
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarm_manager.core.state.node_names import name_node
from swarm_manager.core.state.objects import copy_of

from tests.unit.previous_release import set_cluster_version

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("agent", "release", "days"),
    [
        ("raftswarm/0.3.0", Release(0, 3), 0),
        ("raftswarm/0.3.0", Release(0, 4), 0),
        ("raftswarm/0.3.0", RELEASE, 0),
        ("raftswarm/0.4.0", RELEASE, 7),
        ("another-program", RELEASE, 7),
    ],
)
def test_a_target_gets_the_minimum_age_that_its_client_knows(cluster, swarm, monkeypatch, agent, release, days):
    set_cluster_version(cluster, release)
    monkeypatch.setattr(manager_channel, "USER_AGENT", agent)
    monkeypatch.setenv("RAFTSWARM_BACKUP_PASSPHRASE", "correct horse")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
    assert swarm("backup-target", "add", "nas", "/nas").code == 0
    assert cluster.get(BACKUP_TARGET, "nas").spec.min_age_s == days * 86400


@pytest.mark.parametrize("role", [NODE_ROLE_MANAGER, NODE_ROLE_WORKER])
def test_the_refusal_to_remove_a_new_machine_names_the_lost_node(cluster, swarm, role):
    lost = cluster.add_node("lost")
    lost.accepted.hostname = lost.description.hostname = "db"
    lost.replaceable_until.seconds = 2**32
    cluster.put(lost)
    cluster.lose_node("lost")
    new = copy_of(cluster.add_node("new", role=role))
    new.description.hostname = "db"
    cluster.put(name_node(cluster.snapshot, new, "db", cluster.core.now), new)
    refused = swarm("node", "rm", "db")
    assert refused.code == 1
    assert "is now db-lost" in refused.err
    assert swarm("node", "rm", "db-lost").code == 0
    assert "db-lost" not in swarm("node", "rm", "db").err
    assert set(cluster.snapshot.nodes) == {"n1", "new"}
