"""Who copied the CA's key from a manager's disk passes for no other manager once that one is removed."""

import socket
from pathlib import Path

import grpc
import pytest
from swarm_api.addresses import raft_address, split_address
from swarm_api.ca_pb2 import RenewNodeCertificateRequest
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.control_pb2 import GetClusterRequest, RemoveCompromisedNodeRequest, UpdateClusterRequest
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import ROLE_MANAGER, ROLE_RAFT, NodeCredentials, new_key_and_csr, utc_now
from swarm_manager.ca import pki, rotation
from swarm_manager.raft.network.tls_identity import TlsIdentity
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.encrypted_disk import open_folder
from swarm_manager.store.offline import read_offline

from tests.integration.manager.processes import FakeWorker, ManagerProcess, api_ports, wait_for
from tests.integration.manager.test_three_managers import create, leader_of

pytestmark = pytest.mark.integration


def cluster_on_disk(manager: ManagerProcess) -> Cluster:
    folder = manager.state_dir / "manager"
    cluster = read_offline(open_folder(folder / "raft", KeyFile(LocalDisk(folder / "keys")))).state.cluster
    assert cluster is not None
    return cluster


def forged(cluster: Cluster, node_id: str, role: str) -> NodeCredentials:
    ca, (key_pem, csr_pem) = rotation.authority(cluster.root_ca), new_key_and_csr()
    certificate_pem = pki.issue_from_csr(ca, csr_pem, node_id=node_id, role=role, cluster_id=cluster.id, now=utc_now())
    return NodeCredentials(ca.certificate_pem, certificate_pem, key_pem)


def is_greeted(manager: ManagerProcess, own: NodeCredentials) -> bool:
    """Whether the manager's Raft port talks to the holder of this certificate."""
    me = own.identity()
    identity = TlsIdentity(me.node_id, me.cluster_id, role=ROLE_RAFT)
    identity.replace(own)
    with (
        socket.create_connection(split_address(raft_address(manager.address)), timeout=10) as raw,
        identity.client.wrap_socket(raw) as connection,
    ):
        return bool(connection.recv(1))


def hold_at_first_step(leader: ManagerProcess) -> None:
    """Add a node that counts as up and never renews its certificate: a replacement of the CA waits for it."""
    cluster = leader.local.GetCluster(GetClusterRequest(), timeout=10).cluster
    cluster.spec.node_down_after.FromSeconds(600)
    leader.local.UpdateCluster(UpdateClusterRequest(version=cluster.meta.version, spec=cluster.spec), timeout=10)
    FakeWorker(leader, leader.tokens()["worker"]).open(leader)


def new_token(manager: ManagerProcess, before: Cluster) -> str | None:
    token = manager.tokens()["manager"]
    return None if token == before.root_ca.join_tokens.manager else token


def test_the_thief_is_refused_and_the_others_go_on(managers: list[ManagerProcess], tmp_path: Path) -> None:
    leader = leader_of(managers)
    hold_at_first_step(leader)
    stolen, other = (manager for manager in managers if manager is not leader)
    stolen.kill()
    cluster = cluster_on_disk(stolen)
    leader.local.RemoveCompromisedNode(RemoveCompromisedNodeRequest(id=stolen.node_id), timeout=10)
    wait_for("two members", lambda: len(leader.info().managers) == 2)

    with leader.channel(forged(cluster, other.node_id, ROLE_MANAGER)) as channel, pytest.raises(grpc.RpcError) as error:
        CaStub(channel).RenewNodeCertificate(RenewNodeCertificateRequest(csr_pem=new_key_and_csr()[1]), timeout=10)
    assert error.value.code() is grpc.StatusCode.PERMISSION_DENIED

    other.kill()  # so that nothing but the certificate keeps the thief from its place
    for node_id in (other.node_id, "unknown"):
        assert not is_greeted(leader, forged(cluster, node_id, ROLE_RAFT))
    other.start()
    other.wait_until_serving()
    assert not is_greeted(other, forged(cluster, leader.node_id, ROLE_RAFT))

    new = ManagerProcess(tmp_path / "new", api_ports(1)[0])
    new.join(leader, wait_for("new tokens", lambda: new_token(leader, cluster)))
    new.start()
    try:
        wait_for("three voters", lambda: sum(manager.voter for manager in leader.info().managers) == 3)
        new.wait_until_serving()
        leader.kill()
        wait_for("another leader", lambda: new.info().leader_id not in ("", leader.node_id))
        create(new, "web")
    finally:
        new.stop()
        print("new", new.log)
