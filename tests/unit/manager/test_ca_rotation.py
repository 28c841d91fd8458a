"""Replacing the CA: every step waits for the nodes, and no certificate is shown to one that does not trust its CA."""

import asyncio
import contextlib
from dataclasses import dataclass
from datetime import timedelta

import pytest
from swarm_api.ca_pb2 import (
    GetCaRotationRequest,
    GetCaRotationResponse,
    IssueNodeCertificateResponse,
    IssueUserCertificateRequest,
    ReissueNodeCertificateRequest,
    RenewNodeCertificateRequest,
    RenewUserCertificateRequest,
    RotateCaRequest,
)
from swarm_api.dispatcher_pb2 import SessionRequest
from swarm_api.kinds import redacted
from swarm_api.objects_pb2 import Cluster
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials, identify, new_key_and_csr
from swarm_api.security.join_token import JoinToken
from swarm_api.security.reissue_proof import prove
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_manager.ca import pki
from swarm_manager.ca.server_certificate import ServerCertificates
from swarm_manager.ca.trust import TrustSource
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.control.all_rpcs import CaRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.service import DispatcherRpcs
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.dispatcher.tunnels import Tunnels
from swarm_manager.errors import DeniedError, NotLeaderError, RefusedError
from swarm_manager.leader.ca_rotation import CaRotator
from swarm_manager.rpc.auth import USER, Authenticator, Caller, Peer, set_caller
from swarm_manager.rpc.caller_proof import LOCAL_ROOT, CallerProofs
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.in_process_manager import Leads
from tests.unit.manager.stores import MemoryStore, cluster, joiner, node
from tests.unit.manager.test_wait_applied import no_dial

OLD = pki.create_ca("c1", identity.utc_now())
NONE, TRUST, ISSUE = (
    GetCaRotationResponse.STEP_NONE,
    GetCaRotationResponse.STEP_TRUST,
    GetCaRotationResponse.STEP_ISSUE,
)


@dataclass
class Node:
    """A node as its daemon keeps it: it renews when it learns that it should trust something else."""

    name: str
    credentials: NodeCredentials


class Managed:
    """A leader's CA, and nodes that report what they trust."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self.rpcs, self.rotator = CaRpcs(self.store), CaRotator(self.store)
        begun = cluster()
        begun.root_ca.certificate_pem, begun.root_ca.key_pem = OLD.certificate_pem, OLD.key_pem
        tokens = begun.root_ca.join_tokens
        tokens.worker, tokens.manager = (str(identity.make_token(OLD.certificate_pem, pki.new_secret())) for _ in "ab")
        self.store.put(begun, node("w1"), node("w2"), new_admin("ann"))
        self.trust = TrustSource(lambda: self.cluster, OLD.certificate_pem)
        self.authenticate = Authenticator(self.store, self.trust, Freshness(self.store, StoreLeadership(self.store)))

    @property
    def cluster(self) -> Cluster:
        found = self.store.snapshot.cluster
        assert found is not None
        return found

    async def renew(self, name: str) -> Node:
        set_caller(Caller("worker", name))
        key, csr = new_key_and_csr()
        answer: IssueNodeCertificateResponse = await self.rpcs.RenewNodeCertificate(
            RenewNodeCertificateRequest(csr_pem=csr)
        )
        renewed = Node(name, NodeCredentials(answer.ca_pem, answer.certificate_pem, key))
        changed = copy_of(self.store.snapshot.nodes[name])
        changed.description.trusted_ca = renewed.credentials.trusted_ca
        changed.status.state = NodeState.NODE_STATE_READY
        self.store.put(changed)
        return renewed

    def lose(self, name: str) -> None:
        changed = copy_of(self.store.snapshot.nodes[name])
        changed.status.state = NodeState.NODE_STATE_DOWN
        self.store.put(changed)

    async def step(self) -> "GetCaRotationResponse.Step.ValueType":
        await self.rotator.step(1)
        return (await self.rpcs.GetCaRotation(GetCaRotationRequest())).step

    async def rotate(self, *, force: bool = False) -> None:
        set_caller(Caller(USER, "ann"))
        await self.rpcs.RotateCa(RotateCaRequest(force=force))


@pytest.fixture
async def managed() -> Managed:
    made = Managed()
    for name in ("w1", "w2"):
        await made.renew(name)
    return made


async def test_each_step_waits_for_every_node_and_all_can_talk_all_the_time(managed: Managed) -> None:
    server = ServerCertificates("m1", lambda: managed.cluster)
    nodes = {name: await managed.renew(name) for name in ("w1", "w2")}

    async def all_can_talk() -> None:
        shown = server.current()
        assert shown is not None
        for one in nodes.values():
            assert identify(shown.certificate_pem, one.credentials.ca_pem).role == "swarm-server"
            assert (await managed.authenticate(Peer(one.credentials.certificate_pem))).id == one.name
            for other in nodes.values():  # as managers do among each other
                assert identify(other.credentials.certificate_pem, one.credentials.ca_pem).node_id == other.name

    await managed.rotate()
    for step in (TRUST, ISSUE, NONE):
        assert (await managed.rpcs.GetCaRotation(GetCaRotationRequest())).step == step
        for name in nodes:
            assert await managed.step() == step, "a node has not done it yet"
            nodes[name] = await managed.renew(name)
            await all_can_talk()
        await managed.step()
        await all_can_talk()
    for one in nodes.values():
        with pytest.raises(identity.CertificateError):
            identify(certificate_of_old_ca(), one.credentials.ca_pem)
    with pytest.raises(DeniedError):
        await managed.authenticate(Peer(certificate_of_old_ca()))


def certificate_of_old_ca(role: str = "swarm-manager", node_id: str = "w1") -> bytes:
    """What someone makes who copied the CA's key from a manager's disk."""
    _, csr = new_key_and_csr()
    return pki.issue_from_csr(OLD, csr, node_id=node_id, role=role, cluster_id="c1", now=identity.utc_now())


async def test_join_tokens_change_with_the_ca(managed: Managed) -> None:
    leaked = copy_of(managed.cluster.root_ca.join_tokens)
    await managed.rotate(force=True)
    before = copy_of(managed.cluster.root_ca.join_tokens)
    assert before.manager != leaked.manager, "who has the old CA's key has the tokens, too"
    for _ in (TRUST, ISSUE):
        for name in ("w1", "w2"):
            await managed.renew(name)
        assert managed.cluster.root_ca.join_tokens == before
        await managed.step()
    root = managed.cluster.root_ca
    for new, old in ((root.join_tokens.worker, before.worker), (root.join_tokens.manager, before.manager)):
        JoinToken.parse(new).check_digest(identity.ca_digest(root.certificate_pem))
        assert JoinToken.parse(new).secret != JoinToken.parse(old).secret


async def test_the_last_step_waits_for_nodes_that_are_down_unless_it_is_forced(managed: Managed) -> None:
    lost = await managed.renew("w2")
    managed.lose("w2")
    await managed.rotate()
    await managed.renew("w1")
    assert await managed.step() == ISSUE
    await managed.renew("w1")
    assert await managed.step() == ISSUE
    found = await managed.rpcs.GetCaRotation(GetCaRotationRequest())
    assert (list(found.waiting), list(found.down)) == ([], ["host-w2"])
    await managed.rotate(force=True)
    assert await managed.step() == NONE

    # It comes back with a join token, and the proof that its certificate was one of the cluster's.
    set_caller(joiner(managed.store))
    _, csr = new_key_and_csr()
    request = ReissueNodeCertificateRequest(
        csr_pem=csr,
        old_certificate_pem=lost.credentials.certificate_pem,
        signature=prove(lost.credentials.key_pem, csr),
    )
    assert (await managed.rpcs.ReissueNodeCertificate(request)).node_id == "w2"
    key, csr = new_key_and_csr()
    forged = pki.issue_from_csr(OLD, csr, node_id="w2", role="swarm-worker", cluster_id="c1", now=identity.utc_now())
    request = ReissueNodeCertificateRequest(csr_pem=csr, old_certificate_pem=forged, signature=prove(key, csr))
    with pytest.raises(DeniedError):
        await managed.rpcs.ReissueNodeCertificate(request)


async def test_the_last_step_waits_for_a_manager_that_has_no_link(managed: Managed) -> None:
    """Its node may be up and done, but the next CA's key is in the state that the manager misses."""
    members = managed.store.members
    members["w2"] = MemberStatus("w2", "10.0.0.2:2378", voter=True, reachable=False)
    await managed.rotate()
    for _ in (TRUST, ISSUE):
        for name in ("w1", "w2"):
            await managed.renew(name)
        assert await managed.step() == ISSUE
    members["w2"] = MemberStatus("w2", "10.0.0.2:2378", voter=True, reachable=True)
    assert await managed.step() == NONE


async def test_a_machine_that_joined_and_never_reported_does_not_hold_it_up_forever(managed: Managed) -> None:
    silent = node("w3")
    silent.status.state = NodeState.NODE_STATE_UNKNOWN
    silent.status.since.FromDatetime(identity.utc_now())
    managed.store.put(silent)
    assert list((await managed.rpcs.GetCaRotation(GetCaRotationRequest())).waiting) == ["host-w3"]
    silent.status.since.FromDatetime(identity.utc_now() - timedelta(minutes=2))
    managed.store.put(silent)
    assert list((await managed.rpcs.GetCaRotation(GetCaRotationRequest())).down) == ["host-w3"]


async def test_a_machine_that_just_joined_is_awaited_though_the_wall_clock_was_set_forward(managed: Managed) -> None:
    earlier = Transaction(managed.store.snapshot)
    earlier.clock_ns -= 3600 * SECOND_NS
    managed.store.clock.follow(earlier.snapshot(earlier.index))
    joined = node("w3")
    joined.status.state = NodeState.NODE_STATE_UNKNOWN
    joined.status.since.CopyFrom(managed.store.clock.read().now)
    managed.store.put(joined)
    await managed.rotate()
    for name in ("w1", "w2"):
        await managed.renew(name)
    assert await managed.step() == TRUST
    assert list((await managed.rpcs.GetCaRotation(GetCaRotationRequest())).waiting) == ["host-w3"]


async def test_a_person_gets_a_certificate_of_the_next_ca_meanwhile(managed: Managed) -> None:
    set_caller(Caller(USER, "ann"))
    key, csr = new_key_and_csr()
    first = await managed.rpcs.IssueUserCertificate(IssueUserCertificateRequest(csr_pem=csr, name="ann"))
    await managed.rotate()
    for name in ("w1", "w2"):
        await managed.renew(name)
    assert await managed.step() == ISSUE
    set_caller(await managed.authenticate(Peer(first.certificate_pem)))
    second = await managed.rpcs.RenewUserCertificate(RenewUserCertificateRequest(csr_pem=identity.make_csr(key)))
    for name in ("w1", "w2"):
        await managed.renew(name)
    assert await managed.step() == NONE
    assert (await managed.authenticate(Peer(second.certificate_pem))).id == "ann"
    with pytest.raises(DeniedError):
        await managed.authenticate(Peer(first.certificate_pem))


async def test_the_next_cas_key_is_in_no_answer(managed: Managed) -> None:
    await managed.rotate()
    assert b"PRIVATE" not in redacted(managed.cluster).SerializeToString()
    assert b"PRIVATE" in managed.cluster.SerializeToString()


def expose_keys(managed: Managed) -> None:
    """What `node rm --compromised` commits first."""
    changed = copy_of(managed.cluster)
    changed.keys_exposed = True
    managed.store.put(changed)


@pytest.mark.parametrize("began_by", ["node rm --compromised", "ca rotate"])
async def test_the_key_of_a_ca_that_is_being_replaced_makes_no_node(managed: Managed, began_by: str) -> None:
    genuine = await managed.renew("w1")
    if began_by == "ca rotate":
        await managed.rotate()
    else:
        expose_keys(managed)
    with pytest.raises(DeniedError, match="rejoin --token"):
        await managed.authenticate(Peer(certificate_of_old_ca("swarm-worker")))
    with pytest.raises(DeniedError):  # in a cluster without users, too
        await managed.authenticate(Peer(certificate_of_old_ca("swarm-admin")))
    assert (await managed.authenticate(Peer(genuine.credentials.certificate_pem))).id == "w1"


async def test_nor_does_it_make_a_manager_that_forwards_calls_of_root(managed: Managed) -> None:
    managed.store.put(node("m1", NodeRole.NODE_ROLE_MANAGER))
    proof = CallerProofs(managed.store).make("/GetJoinTokens", LOCAL_ROOT, "socket")
    thief = Peer(certificate_of_old_ca(node_id="m1"), proof, "/GetJoinTokens")
    assert (await managed.authenticate(thief)).role == USER
    expose_keys(managed)
    with pytest.raises(NotLeaderError):
        await managed.authenticate(thief)


async def test_exposed_join_tokens_admit_no_one_until_they_are_replaced(managed: Managed) -> None:
    secret = JoinToken.parse(managed.cluster.root_ca.join_tokens.manager).secret
    leaf, _ = identity.joiner_leaf(secret, identity.JOINER_MANAGER, identity.utc_now())
    assert (await managed.authenticate(Peer(leaf))).role == identity.JOINER_MANAGER
    expose_keys(managed)
    with pytest.raises(DeniedError, match="join-token"):
        await managed.authenticate(Peer(leaf))


async def test_a_node_that_loses_the_answers_to_its_renewals_is_not_forgotten(managed: Managed) -> None:
    shown = Peer((await managed.renew("w1")).credentials.certificate_pem)
    await managed.rotate()
    for _ in range(5):
        set_caller(await managed.authenticate(shown))
        await managed.rpcs.RenewNodeCertificate(RenewNodeCertificateRequest(csr_pem=new_key_and_csr()[1]))
    assert len(managed.store.snapshot.nodes["w1"].certificate_fingerprints) == 3


async def test_a_certificate_that_was_made_offline_is_on_record_after_its_first_session(managed: Managed) -> None:
    shown = Peer(certificate_of_old_ca("swarm-worker"))
    sessions, reports = Sessions(lambda: 0.0), Reports(managed.store)
    sessions.begin(managed.store.term)
    committing = asyncio.create_task(reports.run(managed.store.term))
    set_caller(await managed.authenticate(shown))
    rpcs = DispatcherRpcs(managed.store, Leads(), sessions, reports, Tunnels(no_dial, str))
    async with contextlib.aclosing(rpcs.Session(SessionRequest(description=node("w1").description))) as stream:
        await anext(stream)
    committing.cancel()
    await managed.rotate()
    assert (await managed.authenticate(shown)).id == "w1"


async def test_it_does_not_begin_while_it_would_shut_out_a_manager(managed: Managed) -> None:
    changed = copy_of(managed.cluster)
    changed.manager_keys["m1"] = b"key"
    managed.store.put(changed)
    managed.store.members["w2"] = MemberStatus("w2", "10.0.0.2:2378", voter=True, reachable=False)
    with pytest.raises(RefusedError, match=r"host-w2.*--force"):
        await managed.rotate()
    await managed.rotate(force=True)
