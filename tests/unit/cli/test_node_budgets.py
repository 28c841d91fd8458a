"""Changes to nodes stay within disruption budgets. The simulated workers say what runs."""

import pytest
from swarm_api.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_cli.actions.node_changes import set_drain

from tests.unit.cli.conftest import Run
from tests.unit.core.test_node_budgets import database
from tests.unit.served_cluster import ServedCluster, on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture(autouse=True)
def three_members(cluster: ServedCluster) -> None:
    cluster.add_node("n2")
    cluster.add_node("n3")
    spec = database()
    spec.task.placement.constraints.append("node.labels.retired!=yes")
    on_loop(cluster.core.create, spec)
    cluster.run()


@pytest.mark.parametrize(
    ("command", "left"),
    [("drain", 1), ("update --availability maintenance", 2), ("update --label-add retired=yes", 1), ("rm --force", 1)],
)
def test_a_second_member_goes_only_by_force(cluster: ServedCluster, swarm: Run, command: str, left: int) -> None:
    cluster.lose_node("n3")
    before = cluster.node("n2")
    refusal = swarm("node", *command.split(), "n2")
    assert refusal.code == 1
    assert "The budget of db allows 1" in refusal.err and "--ignore-budget" in refusal.err
    assert (cluster.node("n2"), len(cluster.core.running("db"))) == (before, 2)
    swarm("node", *command.split(), "--ignore-budget", "n2")
    assert cluster.snapshot.nodes.get(before.id) != before
    assert len(cluster.core.running("db")) == left


def test_the_manager_refuses_a_client_that_does_not_ask_first(cluster: ServedCluster, swarm: Run) -> None:
    swarm("node", "update", "--availability", "maintenance", "n3")
    with Client.connect() as client, pytest.raises(PreconditionError, match="n3, which is in maintenance"):
        client.nodes.edit("n2", set_drain)


def test_a_drain_of_too_many_nodes_changes_none(cluster: ServedCluster, swarm: Run) -> None:
    assert "2 would stop at once" in swarm("node", "drain", "n2", "n3").err
    assert len(cluster.core.running("db")) == 3


def test_repairs_need_no_force(cluster: ServedCluster, swarm: Run) -> None:
    swarm("node", "update", "--availability", "maintenance", "n2")
    cluster.lose_node("n3")
    for command in ("update --label-add rack=2 n2", "activate n2", "drain n3", "rm n3"):
        assert swarm("node", *command.split()).code == 0
    assert len(cluster.core.running("db")) == 2


def test_a_compromised_node_is_removed_whatever_the_budget(cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n3")
    removal = swarm("node", "rm", "--compromised", "n2")
    assert "n2" not in cluster.snapshot.nodes, removal.err


def test_a_drain_that_moves_data_takes_no_second_member(cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n3")
    assert "The budget of db" in swarm("node", "drain", "--move-volumes", "n2").err.splitlines()[-1]
    assert cluster.core.nodes_of("db") == ["n1", "n2"]


def test_a_change_of_role_that_evicts_can_be_forced(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "update", "-d", "--constraint-add", "node.role==worker", "db")
    cluster.run()
    cluster.lose_node("n3")
    assert "--ignore-budget" in swarm("node", "promote", "n2").err
    assert "n2" in cluster.core.nodes_of("db")
    assert swarm("node", "promote", "-d", "--ignore-budget", "n2").code == 0
    assert "n2" not in cluster.core.nodes_of("db")
