"""Three managers: forwarding, failover, watching, and the lack of a quorum."""

import signal
from datetime import timedelta
from pathlib import Path

import grpc
import pytest
from swarm_api import ca_pb2
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.control_pb2 import (
    CreateServiceRequest,
    GetInfoRequest,
    GetRequest,
    ListRequest,
    UpdateNodeRequest,
    WatchRequest,
)
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.raft_pb2 import RaftLeaveRequest
from swarm_api.raft_pb2_grpc import RaftMembershipStub
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_manager.ca import pki
from swarm_manager.config import Settings
from swarm_manager.offline import raft_folder
from swarm_manager.store.offline import read_offline

from testbed.process import send_signal
from tests.integration.manager.processes import FakeWorker, ManagerProcess, api_ports, service, wait_for

pytestmark = pytest.mark.integration


def create(manager: ManagerProcess, name: str, request_id: str = "") -> str:
    request = CreateServiceRequest(spec=service(name), request_id=request_id)
    return manager.control.CreateService(request, timeout=5).service.id


def leader_of(managers: list[ManagerProcess]) -> ManagerProcess:
    """The one all the living agree on."""

    def agreed() -> ManagerProcess | None:
        living = [m for m in managers if m.process is not None]
        leaders = {m.info().leader_id for m in living}
        found = [m for m in living if {m.node_id} == leaders]
        return found[0] if found else None

    return wait_for("a leader", agreed)


def test_a_follower_passes_writes_and_reads_on(managers: list[ManagerProcess]) -> None:
    follower = next(m for m in managers if m is not leader_of(managers))
    created = create(follower, "web")
    assert follower.control.GetService(GetRequest(id="web"), timeout=5).service.id == created
    assert follower.local.ListServices(ListRequest(), timeout=5).services[0].id == created
    with pytest.raises(grpc.RpcError) as refused:
        create(follower, "web")
    assert refused.value.code() == grpc.StatusCode.ALREADY_EXISTS


def test_a_new_leader_accepts_writes_after_kill_9(managers: list[ManagerProcess]) -> None:
    create(managers[0], "before")
    leader = leader_of(managers)
    others = [m for m in managers if m is not leader]
    leader.kill()
    created = create(others[0], "after")  # held by the follower until there is a leader
    names = [s.spec.annotations.name for s in others[1].control.ListServices(ListRequest(), timeout=5).services]
    assert names == ["after", "before"]
    leader.start()
    wait_for("the old leader to catch up", lambda: leader.info().services == 2)
    leader.wait_until_serving()
    assert leader.control.GetService(GetRequest(id=created), timeout=5).service.id == created


def test_the_same_request_is_done_once_through_a_failover(managers: list[ManagerProcess]) -> None:
    first = create(managers[0], "web", request_id="r1")
    leader_of(managers).kill()
    living = [m for m in managers if m.process is not None]
    assert [create(m, "web", request_id="r1") for m in living] == [first, first]


def test_without_a_quorum_writes_fail_soon_and_stale_reads_work(managers: list[ManagerProcess]) -> None:
    create(managers[0], "web")
    survivor = leader_of(managers)
    for other in managers:
        if other is not survivor:
            wait_for("the write to arrive", lambda other=other: other.info().services == 1)
            other.kill()
    control = survivor.control
    with pytest.raises(grpc.RpcError) as refused:
        control.CreateService(CreateServiceRequest(spec=service("late")), timeout=20)
    assert refused.value.code() == grpc.StatusCode.UNAVAILABLE
    assert "1 of 3 managers are reachable; a quorum is 2" in (refused.value.details() or "")
    assert survivor.local.GetInfo(GetInfoRequest(stale=True), timeout=2).services == 1
    with pytest.raises(grpc.RpcError) as refused:  # someone may have been put out by the others
        control.GetInfo(GetInfoRequest(stale=True), timeout=20)
    assert refused.value.code() == grpc.StatusCode.UNAVAILABLE
    assert "a quorum is 2. So this manager cannot tell who may still read" in (refused.value.details() or "")


def test_a_frozen_leader_is_replaced_and_rejoins(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    follower = next(m for m in managers if m is not leader)
    assert leader.process is not None
    send_signal(leader.process.pid, signal.SIGSTOP)
    create(follower, "web")
    leader.process.send_signal(signal.SIGCONT)
    wait_for("the old leader to follow", lambda: leader.info().services == 1)
    create(leader, "web2")


def test_a_planned_stop_hands_over_without_an_error(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    follower = next(m for m in managers if m is not leader)
    assert leader.kill(signal.SIGTERM) == 0
    create(follower, "web")


def test_a_watch_resumes_on_another_manager(managers: list[ManagerProcess]) -> None:
    first, second, _ = managers
    watch = first.control.Watch(WatchRequest(kinds=[ObjectKind.OBJECT_KIND_SERVICE]), timeout=30)
    start = next(watch).version
    create(first, "one")
    seen = next(watch)
    assert seen.version > start
    assert seen.events[0].object.service.spec.annotations.name == "one"
    watch.cancel()
    create(first, "two")
    request = WatchRequest(kinds=[ObjectKind.OBJECT_KIND_SERVICE], resume_from=seen.version)
    names: list[str] = []
    for message in second.control.Watch(request, timeout=30):
        names += [event.object.service.spec.annotations.name for event in message.events]
        if "two" in names:
            break
    assert set(names) <= {"one", "two"}  # "one" again where the planner touched it after the first look


def test_a_watch_shows_each_change_once_through_a_restart_and_ends_on_a_manager_that_is_alone(
    managers: list[ManagerProcess],
) -> None:
    leader = leader_of(managers)
    watched = next(m for m in managers if m is not leader)
    endpoint = Endpoint(watched.address, watched.credentials)
    with Client(Access((endpoint,))) as client:
        for number in range(20):
            create(leader, f"s{number:02}")
        begun = client.services.list()
        assert len(begun) == 20
        changes = client.watch(["service"], resume_from=begun.version)
        seen = iter(changes)
        create(leader, "before")
        versions = [next(seen).version]
        watched.kill()
        create(leader, "meanwhile")
        watched.start()
        create(leader, "after")
        created = []
        while "after" not in created:
            change = next(seen)
            versions.append(change.version)
            if change.action == "create":
                created.append(change.object.spec.annotations.name)
        assert created == ["meanwhile", "after"]
        assert versions == sorted(versions) and versions[0] > begun.version
        changes.close()
    alone = watched.control.Watch(WatchRequest(), timeout=30)
    next(alone)
    for other in managers:
        if other is not watched:
            other.kill()
    with pytest.raises(grpc.RpcError) as ended:
        for _ in alone:
            pass
    assert ended.value.code() == grpc.StatusCode.UNAVAILABLE
    assert "lost contact with the leader" in (ended.value.details() or "")


def test_a_worker_finds_the_leader_and_its_node_survives_a_failover(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    follower = next(m for m in managers if m is not leader)
    worker = FakeWorker(leader, leader.tokens()["worker"])
    with pytest.raises(grpc.RpcError) as refused:
        worker.open(follower)
    assert refused.value.code() == grpc.StatusCode.FAILED_PRECONDITION
    assert dict(refused.value.trailing_metadata())["leader-address"] == leader.address
    worker.open(leader)
    leader.kill()
    # Refused for a moment, as a real worker is: who was elected takes sessions when it has applied its first entry.
    wait_for("a session with the next leader", lambda: worker.open(leader_of(managers)))
    node = follower.control.GetNode(GetRequest(id=worker.node_id), timeout=5).node
    assert node.status.state == NodeState.NODE_STATE_READY


def test_a_demoted_manager_is_taken_out_and_stops(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    node = leader.control.GetNode(GetRequest(id=leader.node_id), timeout=5).node
    assert node.manager_status.leader
    node.spec.role = NodeRole.NODE_ROLE_WORKER
    other = next(m for m in managers if m is not leader)
    other.control.UpdateNode(UpdateNodeRequest(id=node.id, version=node.meta.version, spec=node.spec), timeout=5)
    assert leader.process is not None
    assert leader.process.wait(20) == 0
    leader.process = None
    assert not (leader.state_dir / "manager/members.json").exists()
    wait_for("two members", lambda: len(other.info().managers) == 2)
    create(other, "web")


def test_the_quorum_is_not_given_away(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    one, two = (m for m in managers if m is not leader)
    one.kill()
    wait_for("the loss to be noticed", lambda: [m.reachability for m in leader.info().managers].count(2) == 2)
    node = leader.control.GetNode(GetRequest(id=two.node_id), timeout=5).node
    node.spec.role = NodeRole.NODE_ROLE_WORKER
    with pytest.raises(grpc.RpcError) as refused:
        leader.control.UpdateNode(UpdateNodeRequest(id=node.id, spec=node.spec), timeout=5)
    assert refused.value.code() == grpc.StatusCode.FAILED_PRECONDITION
    assert "cannot be demoted now" in (refused.value.details() or "")


def test_all_managers_lose_power_and_nothing_is_lost(managers: list[ManagerProcess]) -> None:
    for number in range(5):
        create(managers[number % 3], f"s{number}")
    for manager in managers:
        manager.kill()
    for manager in managers:
        manager.start()
    leader = leader_of(managers)
    leader.wait_until_serving()
    assert len(leader.control.ListServices(ListRequest(), timeout=5).services) == 5
    create(leader, "after")


def test_managers_that_were_off_until_their_nodes_certificates_ended_find_each_other(
    managers: list[ManagerProcess],
) -> None:
    create(managers[0], "before")
    for manager in managers:
        manager.kill()
    for manager in managers:
        let_certificate_end(manager)
        manager.start()

    def leader() -> ManagerProcess | None:
        leads = (m for m in managers if m.local.GetInfo(GetInfoRequest(stale=True), timeout=5).leader_id == m.node_id)
        return next(leads, None)

    found = wait_for("a leader", leader)
    found.local.CreateService(CreateServiceRequest(spec=service("after")), timeout=5)
    assert len(found.local.ListServices(ListRequest(), timeout=5).services) == 2


def let_certificate_end(manager: ManagerProcess) -> None:
    """Give the node of a manager that is off a certificate as it would be a hundred days after its issue."""
    settings, own = Settings(state_dir=manager.state_dir), manager.credentials
    with raft_folder.opened(settings) as disk:
        cluster = read_offline(disk).state.cluster
    assert cluster is not None
    root, who = cluster.root_ca, own.identity()
    ended = pki.issue_from_csr(
        pki.CertificateAuthority(root.certificate_pem, root.key_pem),
        identity.make_csr(own.key_pem),
        node_id=who.node_id,
        role=who.role,
        cluster_id=who.cluster_id,
        now=identity.utc_now() - timedelta(days=100),
    )
    NodeCredentials(own.ca_pem, ended, own.key_pem).save(manager.state_dir / "node")


def test_a_leader_that_leaves_hands_over_first(managers: list[ManagerProcess]) -> None:
    leader = leader_of(managers)
    other = next(m for m in managers if m is not leader)
    request = RaftLeaveRequest(node_id=leader.node_id)
    with pytest.raises(grpc.RpcError) as refused:  # a copy of its certificate must not take it out
        RaftMembershipStub(leader.channel()).Leave(request, timeout=10)
    assert refused.value.code() == grpc.StatusCode.PERMISSION_DENIED
    with grpc.insecure_channel(f"unix:{leader.run_dir}/manager.sock") as channel:
        RaftMembershipStub(channel).Leave(request, timeout=10)
    assert leader.process is not None
    assert leader.process.wait(20) == 0
    leader.process = None
    wait_for("two members", lambda: len(other.info().managers) == 2)
    create(other, "web")


def test_a_worker_is_promoted_and_demoted_again(manager: ManagerProcess, tmp_path: Path) -> None:
    worker = FakeWorker(manager, manager.tokens()["worker"])
    second = ManagerProcess(tmp_path / "second", api_ports(1)[0])

    def set_role(role: "NodeRole.ValueType") -> None:
        node = manager.control.GetNode(GetRequest(id=worker.node_id), timeout=5).node
        node.spec.role = role
        manager.control.UpdateNode(UpdateNodeRequest(id=node.id, version=node.meta.version, spec=node.spec), timeout=5)

    def wait_for_role(role: "NodeRole.ValueType") -> None:
        worker.open(manager)  # again: it sent no heartbeats meanwhile
        received = worker.messages[-1]
        while not (received.HasField("node") and received.node.role == role):
            worker.heartbeat()
            received = worker.take()

    def renew() -> ca_pb2.IssueNodeCertificateResponse:
        stub = CaStub(manager.channel(worker.credentials))
        request = ca_pb2.RenewNodeCertificateRequest(csr_pem=identity.make_csr(worker.credentials.key_pem))
        return stub.RenewNodeCertificate(request, timeout=5)

    set_role(NodeRole.NODE_ROLE_MANAGER)
    wait_for_role(NodeRole.NODE_ROLE_MANAGER)
    second.become(renew(), worker.credentials.key_pem)
    second.start()
    try:
        wait_for("two voters", lambda: sum(m.voter for m in manager.info().managers) == 2)
        set_role(NodeRole.NODE_ROLE_WORKER)
        wait_for_role(NodeRole.NODE_ROLE_WORKER)  # only once it is out of Raft, so that the quorum is never at stake
        assert [m.node_id for m in manager.info().managers] == [manager.node_id]
        assert renew().role == NodeRole.NODE_ROLE_WORKER
        assert second.process is not None
        assert second.process.wait(20) == 0
        second.process = None
    finally:
        second.stop()
        print(second.log)
