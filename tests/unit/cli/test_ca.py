"""`swarm-cli ca` and the join tokens that end by themselves."""

import json

import grpc
import pytest
from swarm_api.client.access import context
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import ROLE_SERVER, identify, new_key_and_csr, utc_now
from swarm_api.security.trust_digest import trust_digest
from swarm_api.types_pb2 import NodeState
from swarm_manager.ca import rotation
from swarm_manager.ca.pki import issue_from_csr
from swarm_manager.ca.trust import TrustSource
from swarm_manager.rpc.auth import Authenticator
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership

from tests.ports import free_port
from tests.unit.cli.conftest import Run
from tests.unit.manager.in_process_manager import CA
from tests.unit.served_cluster import ServedCluster, Server


def renew(cluster: ServedCluster, name: str = "n1") -> None:
    """The node does what the present step asks of it."""
    node = cluster.node(name)
    node.description.trusted_ca = trust_digest(rotation.trusted(cluster.cluster.root_ca))
    cluster.put(node)


def advance(cluster: ServedCluster) -> None:
    """What the leader's loop does when all nodes are ready."""
    changed = Cluster.FromString(cluster.cluster.SerializeToString())
    rotation.advance(changed, utc_now())
    cluster.put(changed)


def test_rotating_the_ca_follows_the_steps(cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    before = cluster.cluster.root_ca.certificate_pem

    def go_on(_: float) -> None:
        renew(cluster)
        if cluster.cluster.root_ca.HasField("rotation"):
            advance(cluster)

    monkeypatch.setattr("time.sleep", go_on)
    done = swarm("ca", "rotate")
    assert done.err.splitlines() == [
        "1/3 nodes learn to trust the new CA: 0 of 1",
        "2/3 nodes get certificates of the new CA: 0 of 1",
        "3/3 nodes forget the old CA: 0 of 1",
    ]
    assert "Join tokens have changed" in done.out
    assert cluster.cluster.root_ca.certificate_pem != before


@pytest.mark.long
def test_a_node_that_is_down_is_named_with_what_to_do(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert "ca status" in swarm("ca", "rotate", "--detach").out
    advance(cluster)
    renew(cluster)
    lost = cluster.node("n2")
    lost.status.state = NodeState.NODE_STATE_DOWN
    cluster.put(lost)
    done = swarm("ca", "rotate", "--timeout", "0.01")
    assert (done.code, "waiting for n2, which is down" in done.err, "--force" in done.err) == (4, True, True)
    assert json.loads(swarm("ca", "status", "--format", "json").out)["down"] == ["n2"]
    assert not cluster.cluster.root_ca.rotation.force
    swarm("ca", "rotate", "--force", "--detach")
    assert cluster.cluster.root_ca.rotation.force


def test_a_context_in_use_gets_a_certificate_of_the_next_ca(cluster: ServedCluster, swarm: Run) -> None:
    key, csr = new_key_and_csr()
    own = issue_from_csr(CA, csr, node_id="n1", role=ROLE_SERVER, cluster_id="cluster", now=utc_now())
    tls = grpc.ssl_server_credentials([(key, own)], CA.certificate_pem, require_client_auth=True)
    trust = TrustSource(lambda: cluster.cluster, CA.certificate_pem)
    authenticate = Authenticator(cluster, trust, Freshness(cluster, StoreLeadership(cluster)))
    address = f"127.0.0.1:{free_port()}"
    server = Server(cluster, address, tls, authenticate, lambda: trust.current().digest)
    try:
        assert swarm("context", "create", "work").code == 0
        before = context("work").credentials()
        assert swarm("--manager", address, "--context", "work", "node", "ls").code == 0
        assert context("work").credentials() == before, "there is no reason to renew it"
        swarm("ca", "rotate", "--detach")
        assert swarm("--manager", address, "--context", "work", "node", "ls").code == 0
    finally:
        server.stop()
    after = context("work").credentials()
    assert after.ca_pem == rotation.trusted(cluster.cluster.root_ca)
    next_ca = cluster.cluster.root_ca.rotation.certificate_pem
    assert (
        identify(after.certificate_pem, next_ca).not_after
        == identify(before.certificate_pem, CA.certificate_pem).not_after
    )


def test_a_compromised_node_leaves_a_list_of_what_to_change(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert "one node at a time" in swarm("node", "rm", "--compromised", "n2", "n1").err
    done = swarm("node", "rm", "--compromised", "n2")
    exposed = [line.split("   ")[0].strip() for line in done.out.splitlines()]
    assert exposed == ["EXPOSED", "node n2", "CA", "join tokens", "contexts, user tokens", "other files"]
    assert cluster.cluster.keys_exposed
    cluster.add_node("n3")
    assert json.loads(swarm("node", "rm", "--compromised", "n3", "--format", "json").out)["name"] == "n3"


def test_join_tokens_that_end_are_made_listed_and_removed(cluster: ServedCluster, swarm: Run) -> None:
    made = swarm("join-token", "create", "--role", "manager", "--for", "2h", "--uses", "3")
    assert "To add a manager to this cluster" in made.out
    (token,) = json.loads(swarm("join-token", "ls", "--format", "json").out)
    assert (token["role"], token["uses_left"], token["anchor_pem"]) == ("manager", 3, "")
    assert f"join-token rm {token['id']}" in made.out
    assert token["id"] in swarm("join-token", "ls").out
    assert swarm("join-token", "rm", token["id"]).out == f"{token['id']}\n"
    assert swarm("join-token", "rm", token["id"]).code == 1
    assert swarm("join-token", "create", "-q", "--uses", "1").out.startswith("SWMTKN-1-")
