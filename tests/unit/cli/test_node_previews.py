"""The managers say what a change to nodes would do to tasks and to the quorum."""

import pytest
from swarm_api.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.releases import VERSION
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarm_cli.actions.node_changes import set_drain

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


def test_a_drain_names_the_tasks_that_move_and_those_that_stop(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    swarm("service", "create", "-d", "--name", "agent", "--mode", "global", "nginx")
    cluster.add_node("n2")
    with Client.connect() as client:
        preview = client.node_changes.preview_edit(["n1"], set_drain)
    assert (list(preview.moving_tasks), list(preview.stopping_tasks)) == (["web.1"], ["agent.n1"])
    assert not preview.quorum_warnings


def test_a_change_of_role_is_judged_by_the_quorum(cluster: ServedCluster) -> None:
    cluster.add_node("n2")
    with Client.connect() as client:
        promotion = client.node_changes.preview_edit(["n2"], lambda spec: setattr(spec, "role", NODE_ROLE_MANAGER))
        assert "Two managers tolerate no failure" in promotion.quorum_warnings[0]
        with pytest.raises(PreconditionError, match="the last manager"):
            client.node_changes.preview_edit(["n1"], lambda spec: setattr(spec, "role", NODE_ROLE_WORKER))


def test_accepting_a_host_name_warns_of_the_volume_that_is_named_by_the_old_one(cluster, swarm):
    swarm("service", "create", "--name", "db", "--mount", "src=data-{{.Node.Hostname}},dst=/d", "db")
    node = cluster.node("n1")
    node.description.hostname = "fresh"
    node.description.raftswarm_version = VERSION
    node.description.version_is_running = True
    cluster.put(node)
    assert "data-n1" in swarm("node", "update", "--accept", "n1").err
