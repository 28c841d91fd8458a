"""How a machine becomes a node, and what its certificates say."""

from collections.abc import Callable
from datetime import timedelta

import pytest
from swarm_api import kinds
from swarm_api.ca_pb2 import (
    IssueNodeCertificateRequest,
    IssueUserCertificateRequest,
    ReissueNodeCertificateRequest,
    RenewNodeCertificateRequest,
    RenewUserCertificateRequest,
)
from swarm_api.security import identity
from swarm_api.security.identity import identify
from swarm_api.security.reissue_proof import prove
from swarm_api.types_pb2 import NodeAvailability, NodeRole, NodeState
from swarm_manager.ca import pki
from swarm_manager.ca.trust import TrustSource
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.control.all_rpcs import CaRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Authenticator, Caller, Peer, set_caller
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.stores import MemoryStore, cluster, joiner, node

CA = pki.create_ca("c1", identity.utc_now())


@pytest.fixture
def store() -> MemoryStore:
    found = MemoryStore()
    founded = cluster()
    founded.root_ca.certificate_pem, founded.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    manager = node("m1", NodeRole.NODE_ROLE_MANAGER)
    manager.manager_address = "10.0.0.1:2377"
    found.put(founded, manager, new_admin("ann"), new_admin("alice"))
    return found


@pytest.fixture
def rpcs(store: MemoryStore) -> CaRpcs:
    return CaRpcs(store)


def csr() -> bytes:
    return identity.new_key_and_csr()[1]


@pytest.mark.parametrize(
    ("token", "role", "name"),
    [
        ("joiner-worker", NodeRole.NODE_ROLE_WORKER, "swarm-worker"),
        ("joiner-manager", NodeRole.NODE_ROLE_MANAGER, "swarm-manager"),
    ],
)
async def test_a_joiner_becomes_a_node_of_its_tokens_role(
    rpcs: CaRpcs, store: MemoryStore, token: str, role: int, name: str
) -> None:
    set_caller(joiner(store, token))
    request = IssueNodeCertificateRequest(
        csr_pem=csr(), hostname="h", availability=NodeAvailability.NODE_AVAILABILITY_DRAIN
    )
    answer = await rpcs.IssueNodeCertificate(request)
    found = identify(answer.certificate_pem, CA.certificate_pem)
    assert (found.node_id, found.role, found.cluster_id) == (answer.node_id, name, "c1")
    assert [peer.address for peer in answer.managers] == ["10.0.0.1:2377"]
    made = store.snapshot.nodes[answer.node_id]
    assert (made.role, made.spec.role, made.spec.availability) == (role, role, NodeAvailability.NODE_AVAILABILITY_DRAIN)
    assert (made.description.hostname, made.status.state) == ("h", NodeState.NODE_STATE_UNKNOWN)


async def test_a_repeated_request_makes_one_node(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(joiner(store))
    request = IssueNodeCertificateRequest(csr_pem=csr(), request_id="r1")
    first = await rpcs.IssueNodeCertificate(request)
    assert await rpcs.IssueNodeCertificate(request) == first
    assert len(store.snapshot.nodes) == 2


async def test_a_repeated_request_issues_one_certificate_to_a_user(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(LOCAL_ADMIN)
    request = IssueUserCertificateRequest(csr_pem=csr(), name="ann", request_id="r1")
    first = await rpcs.IssueUserCertificate(request)
    assert await rpcs.IssueUserCertificate(request) == first
    ann = store.snapshot.named(kinds.USER, "ann")
    set_caller(Caller(USER, "ann", fingerprint=ann.certificates[0].fingerprint, proof=first.certificate_pem))
    renewal = RenewUserCertificateRequest(csr_pem=csr(), request_id="r2")
    assert await rpcs.RenewUserCertificate(renewal) == await rpcs.RenewUserCertificate(renewal)
    ann = store.snapshot.named(kinds.USER, "ann")
    assert len(ann.certificates) == 2


@pytest.mark.long
async def test_no_more_machines_join_when_many_have_not_reported(rpcs: CaRpcs, store: MemoryStore) -> None:
    """A thief of a permanent token needs no machine to make a node."""
    set_caller(joiner(store))
    request = IssueNodeCertificateRequest(csr_pem=csr())
    while len(store.snapshot.nodes) < 2000:
        try:
            latest = await rpcs.IssueNodeCertificate(request)
        except RefusedError as error:
            assert "node rm" in str(error) and "--rotate" in str(error)
            break
        overdue = copy_of(store.snapshot.nodes[latest.node_id])
        overdue.status.since.seconds -= 60  # near the limit, a join waits for nodes that may yet report
        store.put(overdue)
    assert len(store.snapshot.nodes) < 1000
    reported = copy_of(store.snapshot.nodes[latest.node_id])
    reported.status.state = NodeState.NODE_STATE_READY
    store.put(reported)
    await rpcs.IssueNodeCertificate(request)


async def test_a_request_that_is_none_is_refused_and_makes_no_node(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(joiner(store))
    with pytest.raises(pki.PkiError):
        await rpcs.IssueNodeCertificate(IssueNodeCertificateRequest(csr_pem=b"nonsense"))
    assert len(store.snapshot.nodes) == 1


async def renewed_role(rpcs: CaRpcs, node_id: str) -> str:
    set_caller(Caller("worker", node_id))
    answer = await rpcs.RenewNodeCertificate(RenewNodeCertificateRequest(csr_pem=csr()))
    return identify(answer.certificate_pem, CA.certificate_pem).role


async def test_a_renewed_certificate_has_the_present_role(rpcs: CaRpcs, store: MemoryStore) -> None:
    promoted = node("n1")
    store.put(promoted)
    assert await renewed_role(rpcs, "n1") == "swarm-worker"
    promoted.spec.role = NodeRole.NODE_ROLE_MANAGER
    store.put(promoted)
    assert await renewed_role(rpcs, "n1") == "swarm-manager"
    assert store.snapshot.nodes["n1"].role == NodeRole.NODE_ROLE_MANAGER


async def test_a_demoted_manager_stays_one_until_it_is_out_of_raft(rpcs: CaRpcs, store: MemoryStore) -> None:
    demoted = node("m2", NodeRole.NODE_ROLE_MANAGER)
    demoted.spec.role = NodeRole.NODE_ROLE_WORKER
    store.put(demoted)
    store.members["m2"] = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    assert await renewed_role(rpcs, "m2") == "swarm-manager"
    del store.members["m2"]
    assert await renewed_role(rpcs, "m2") == "swarm-worker"


async def test_a_node_that_is_gone_is_not_renewed(rpcs: CaRpcs) -> None:
    with pytest.raises(NotFoundError, match="join it again"):
        await renewed_role(rpcs, "gone")


def ended(node_id: str, role: str = "swarm-worker", ca: pki.CertificateAuthority = CA) -> ReissueNodeCertificateRequest:
    """What a node sends whose certificate ended ten days ago."""
    key_pem, first_csr = identity.new_key_and_csr()
    then = identity.utc_now() - timedelta(days=100)
    old = pki.issue_from_csr(ca, first_csr, node_id=node_id, role=role, cluster_id="c1", now=then)
    fresh = csr()
    return ReissueNodeCertificateRequest(csr_pem=fresh, old_certificate_pem=old, signature=prove(key_pem, fresh))


async def test_an_ended_certificate_is_replaced_for_the_same_node_in_the_role_it_is_to_have(
    rpcs: CaRpcs, store: MemoryStore
) -> None:
    store.put(node("n1"))
    set_caller(joiner(store))
    answer = await rpcs.ReissueNodeCertificate(ended("n1", "swarm-manager"))
    found = identify(answer.certificate_pem, CA.certificate_pem, now=identity.utc_now())
    assert (found.node_id, found.role) == ("n1", "swarm-worker")
    assert len(store.snapshot.nodes) == 2, "no node was made"


async def test_a_manager_needs_the_managers_token(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(joiner(store))
    with pytest.raises(DeniedError, match="join-token manager"):
        await rpcs.ReissueNodeCertificate(ended("m1", "swarm-manager"))
    set_caller(joiner(store, "joiner-manager"))
    answer = await rpcs.ReissueNodeCertificate(ended("m1", "swarm-manager"))
    assert identify(answer.certificate_pem, CA.certificate_pem).role == "swarm-manager"


def _of_another_key(request: ReissueNodeCertificateRequest) -> None:
    request.signature = prove(identity.new_key(), request.csr_pem)


def _for_another_request(request: ReissueNodeCertificateRequest) -> None:
    request.csr_pem = csr()


def _of_another_ca(request: ReissueNodeCertificateRequest) -> None:
    request.CopyFrom(ended("n1", ca=pki.create_ca("c1", identity.utc_now())))


def _of_a_person(request: ReissueNodeCertificateRequest) -> None:
    request.CopyFrom(ended("n1", "swarm-admin"))


def _no_certificate(request: ReissueNodeCertificateRequest) -> None:
    request.old_certificate_pem = b"nonsense"


@pytest.mark.parametrize(
    "spoil", [_of_another_key, _for_another_request, _of_another_ca, _of_a_person, _no_certificate]
)
async def test_only_the_holder_of_the_old_key_gets_a_certificate_again(
    rpcs: CaRpcs, store: MemoryStore, spoil: Callable[[ReissueNodeCertificateRequest], None]
) -> None:
    store.put(node("n1"))
    set_caller(joiner(store, "joiner-manager"))
    request = ended("n1")
    spoil(request)
    with pytest.raises(DeniedError):
        await rpcs.ReissueNodeCertificate(request)


async def test_a_removed_node_gets_no_certificate_in_place_of_its_ended_one(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(joiner(store))
    with pytest.raises(NotFoundError, match="join it again"):
        await rpcs.ReissueNodeCertificate(ended("gone"))
    revoking = cluster()
    revoking.CopyFrom(store.snapshot.cluster)
    revoking.revoked_nodes["n1"].GetCurrentTime()
    store.put(revoking, node("n1"))
    with pytest.raises(DeniedError, match="was removed"):
        await rpcs.ReissueNodeCertificate(ended("n1"))


async def test_a_person_gets_an_admin_certificate(rpcs: CaRpcs) -> None:
    set_caller(LOCAL_ADMIN)
    answer = await rpcs.IssueUserCertificate(IssueUserCertificateRequest(csr_pem=csr(), name="alice"))
    found = identify(answer.certificate_pem, CA.certificate_pem)
    assert (found.node_id, found.role) == ("alice", "swarm-admin")


async def test_each_certificate_of_a_person_is_remembered_and_only_those_are_admitted(
    rpcs: CaRpcs, store: MemoryStore
) -> None:
    set_caller(LOCAL_ADMIN)
    trust = TrustSource(lambda: store.snapshot.cluster, CA.certificate_pem)
    authenticate = Authenticator(store, trust, Freshness(store, StoreLeadership(store)))
    forged = pki.issue_from_csr(CA, csr(), node_id="alice", role="swarm-admin", cluster_id="c1", now=identity.utc_now())
    first, second = [
        (await rpcs.IssueUserCertificate(IssueUserCertificateRequest(csr_pem=csr(), name="alice"))).certificate_pem
        for _ in range(2)
    ]
    assert {(await authenticate(Peer(pem))).id for pem in (first, second)} == {"alice"}
    with pytest.raises(DeniedError, match="did not issue"):
        await authenticate(Peer(forged))

    alice = store.snapshot.named(kinds.USER, "alice")
    changed = copy_of(alice)
    changed.certificates[0].revoked_at.GetCurrentTime()
    store.put(changed)
    with pytest.raises(DeniedError, match="revoked"):
        await authenticate(Peer(first))
    assert (await authenticate(Peer(second))).role == USER


async def test_certificates_that_ended_are_forgotten(rpcs: CaRpcs, store: MemoryStore) -> None:
    set_caller(LOCAL_ADMIN)
    request = IssueUserCertificateRequest(csr_pem=csr(), name="alice")
    await rpcs.IssueUserCertificate(request)
    changed = copy_of(store.snapshot.named(kinds.USER, "alice"))
    changed.certificates[0].ends_at.seconds = 1
    store.put(changed)
    await rpcs.IssueUserCertificate(request)
    alice = store.snapshot.named(kinds.USER, "alice")
    assert len(alice.certificates) == 1
