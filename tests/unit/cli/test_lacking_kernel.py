"""What users see of a node whose kernel refuses what every network needs."""

from swarm_api.client.client import Client
from swarm_api.client.readiness import what_is_missing

LACK = "Overlay networks need br_netfilter. Run `modprobe br_netfilter`."


def test_the_lack_and_its_remedy_are_shown_until_it_is_gone(cluster, swarm):
    for error in (LACK, ""):
        node = cluster.node("n1")
        node.description.kernel_error = error
        cluster.put(node)
        with Client.connect() as client:
            missing = what_is_missing(client.connection, node.id)
        for text in (missing, swarm("node", "ls").out, swarm("status").out):
            assert (LACK in " ".join(text.split())) == bool(error)
        assert ("Not ready" in swarm("node", "ls").out) == bool(error)


def test_a_task_that_only_this_node_suits_is_told_to_mend_it(cluster, swarm):
    node = cluster.node("n1")
    node.description.kernel_error = LACK
    cluster.put(node)
    assert swarm("service", "create", "-d", "--name", "db", "--constraint", "node.hostname==n1", "db:1").code == 0
    said = " ".join(swarm("status").out.split())
    assert "without a usable kernel" in said
    assert "Add or free a node" not in said
