"""From a certificate to a role."""

from collections.abc import Callable
from datetime import datetime, timedelta

import pytest
from cryptography.hazmat.primitives import hashes
from google.protobuf.message import Message
from swarm_api.objects_pb2 import Cluster, Config, Group, Node, Role, User
from swarm_api.releases import RELEASE
from swarm_api.security import identity
from swarm_api.security.join_token import JoinToken
from swarm_api.specs_pb2 import ConfigSpec, GroupSpec, RoleSpec, UserSpec
from swarm_api.types_pb2 import Annotations, NodeRole
from swarm_manager.ca import pki
from swarm_manager.ca.trust import TrustSource
from swarm_manager.ca.user_certificates import new_admin, remember
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import timestamp
from swarm_manager.errors import DeniedError, NotLeaderError, UnavailableError
from swarm_manager.rpc.auth import LOCAL_ADMIN, MANAGER, USER, WORKER, Authenticator, Peer
from swarm_manager.rpc.caller_proof import ADDRESS, LOCAL_ROOT, MAC, PROOF, CallerProofs
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager import stores

NOW = identity.utc_now()
CA = pki.create_ca("c1", NOW)
FOREIGN = pki.create_ca("c1", NOW)


METHOD = "/swarm.v1.Control/ListNodes"


class Store(stores.MemoryStore):
    """The store of a manager whose state is behind until it is read."""

    def __init__(self) -> None:
        super().__init__()
        self.news: list[Message] = []
        self.cut_off = False

    async def catch_up(self) -> Snapshot:
        if self.cut_off:
            raise UnavailableError("No majority of managers answered in time.")
        while self.news:
            self.put(self.news.pop(0))
        return await super().catch_up()

    def changed(self, change: Callable[[Cluster], object]) -> Cluster:
        """The cluster with a change."""
        assert self.snapshot.cluster is not None
        cluster = copy_of(self.snapshot.cluster)
        change(cluster)
        return cluster


def new_store() -> Store:
    """That of manager m1, which leads."""
    cluster = Cluster(id="c1", version=str(RELEASE))
    cluster.root_ca.certificate_pem, cluster.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    tokens = cluster.root_ca.join_tokens
    tokens.worker, tokens.manager = (str(identity.make_token(CA.certificate_pem, pki.new_secret())) for _ in "ab")
    store = Store()
    store.put(cluster, *(node(name, NodeRole.NODE_ROLE_MANAGER) for name in ("n1", "n2", "n3", "m1", "m2")))
    store.put(node("w1", NodeRole.NODE_ROLE_WORKER))
    return store


def authenticator(store: Store) -> Authenticator:
    """That of the store's manager."""
    trust = TrustSource(lambda: store.snapshot.cluster, CA.certificate_pem)
    return Authenticator(store, trust, Freshness(store, StoreLeadership(store)))


@pytest.fixture
def store() -> Store:
    return new_store()


@pytest.fixture
def proofs(store: Store) -> CallerProofs:
    return CallerProofs(store)


@pytest.fixture
def authenticate(store: Store) -> Authenticator:
    return authenticator(store)


def node(node_id: str, role: "NodeRole.ValueType") -> Node:
    return Node(id=node_id, role=role)


def named(name: str) -> Annotations:
    return Annotations(name=name)


def revoked(node_id: str) -> Callable[[Cluster], object]:
    return lambda cluster: cluster.revoked_nodes[node_id].GetCurrentTime()


def certificate(role: str, node_id: str = "n1", ca: pki.CertificateAuthority = CA, issued: datetime = NOW) -> bytes:
    _, csr = identity.new_key_and_csr()
    return pki.issue_from_csr(ca, csr, node_id=node_id, role=role, cluster_id="c1", now=issued)


def admin_certificate(store: Store, name: str) -> bytes:
    """The certificate of a new user, who is in the store with it."""
    user, pem = new_admin(name), certificate("swarm-admin", name)
    remember(user, pem, "a context", timestamp(0))
    store.put(user)
    return pem


def joiner(store: Store, token: str, role: str) -> Peer:
    """A holder of the worker's or the manager's join token that claims a role."""
    assert store.snapshot.cluster is not None
    secret = JoinToken.parse(getattr(store.snapshot.cluster.root_ca.join_tokens, token)).secret
    return Peer(identity.joiner_leaf(secret, role, NOW)[0])


async def test_a_certificate_that_ended_on_a_connection_that_lives_is_refused(authenticate: Authenticator) -> None:
    with pytest.raises(DeniedError, match="ended at"):
        await authenticate(Peer(certificate("swarm-worker", issued=NOW - timedelta(days=91))))


@pytest.mark.parametrize(
    ("name", "role"), [("swarm-admin", USER), ("swarm-manager", MANAGER), ("swarm-worker", WORKER)]
)
async def test_a_certificate_of_the_cluster_gives_its_role(
    authenticate: Authenticator, store: Store, name: str, role: str
) -> None:
    pem = admin_certificate(store, "n1") if role == USER else certificate(name)
    for _ in range(2):  # the second time from the cache
        who = await authenticate(Peer(pem, address="ipv4:10.0.0.5:4711"))
        assert (who.role, who.id, who.address, who.forwarded) == (role, "n1", "ipv4:10.0.0.5:4711", False)


async def test_a_caller_is_known_by_the_fingerprint_of_its_certificate(
    authenticate: Authenticator, store: Store
) -> None:
    pem = admin_certificate(store, "alice")
    expected = identity.load_certificate(pem).fingerprint(hashes.SHA256()).hex()
    assert (await authenticate(Peer(pem))).fingerprint == expected


async def test_no_certificate_and_a_foreign_one_are_refused(authenticate: Authenticator) -> None:
    for pem in (None, certificate("swarm-manager", ca=FOREIGN)):
        with pytest.raises(DeniedError):
            await authenticate(Peer(pem))


async def test_a_token_holder_is_a_joiner_of_that_role_until_the_token_is_rotated(
    authenticate: Authenticator, store: Store
) -> None:
    worker, manager = (joiner(store, name, f"joiner-{name}") for name in ("worker", "manager"))
    assert (await authenticate(worker)).role == "joiner-worker"
    assert (await authenticate(manager)).role == "joiner-manager"
    fresh = str(identity.make_token(CA.certificate_pem, pki.new_secret()))
    store.put(store.changed(lambda cluster: setattr(cluster.root_ca.join_tokens, "worker", fresh)))
    with pytest.raises(DeniedError):
        await authenticate(worker)
    assert (await authenticate(manager)).role == "joiner-manager"


async def test_a_workers_token_does_not_make_a_manager(authenticate: Authenticator, store: Store) -> None:
    with pytest.raises(DeniedError):
        await authenticate(joiner(store, "worker", "joiner-manager"))


async def test_anyone_is_a_guest_while_a_user_has_a_password(store: Store) -> None:
    """And whatever a guest's certificate claims, it is a guest."""
    trust = TrustSource(lambda: store.snapshot.cluster, CA.certificate_pem, lambda: store.snapshot.users)
    authenticate = Authenticator(store, trust, Freshness(store, StoreLeadership(store)))
    anchor = identity.joiner_key(identity.GUEST_SECRET, identity.GUEST)
    _, csr = identity.new_key_and_csr()
    forger = pki.CertificateAuthority(
        identity.joiner_anchor(identity.GUEST_SECRET, identity.GUEST, NOW), identity.key_to_pem(anchor)
    )
    claims = [
        pki.issue_from_csr(forger, csr, node_id="m1", role=role, cluster_id="c1", now=NOW) for role in identity.ROLES
    ]
    stranger, _ = identity.joiner_leaf(identity.GUEST_SECRET, identity.GUEST, NOW)
    ann = User(id="u1", spec=UserSpec(annotations=named("ann")))
    for has_password in (False, True, False):
        ann.password_hash = "x" if has_password else ""
        store.put(ann)
        assert (anchor_pem := trust.current().anchors.get(identity.GUEST, b"")) in trust.current().roots
        assert bool(anchor_pem) == has_password, "else TLS refuses strangers"
        for pem in (stranger, *claims):
            if has_password:
                assert (await authenticate(Peer(pem))).role == identity.GUEST
                continue
            with pytest.raises(DeniedError):
                await authenticate(Peer(pem))


async def test_a_removed_node_is_refused_though_its_certificate_is_valid(
    authenticate: Authenticator, store: Store
) -> None:
    peer = Peer(certificate("swarm-worker"))
    who = await authenticate(peer)
    assert who.role == WORKER
    store.put(store.changed(revoked("n1")))
    with pytest.raises(DeniedError, match="removed"):
        await authenticate(peer)
    with pytest.raises(DeniedError, match="removed"):
        await authenticate.again(who)


@pytest.mark.parametrize("role", ["swarm-worker", "swarm-manager"])
async def test_a_node_that_is_not_in_the_state_is_refused_though_no_one_revoked_it(
    authenticate: Authenticator, role: str
) -> None:
    """It was removed so long ago that this is forgotten, or after the backup from which the cluster was restored."""
    with pytest.raises(DeniedError, match="removed"):
        await authenticate(Peer(certificate(role, "long-gone")))


async def test_a_demoted_manager_is_a_worker_whatever_its_old_certificate_says(
    authenticate: Authenticator, store: Store
) -> None:
    peer = Peer(certificate("swarm-manager"))
    store.put(node("n1", NodeRole.NODE_ROLE_MANAGER))
    who = await authenticate(peer)
    assert who.role == MANAGER
    store.put(node("n1", NodeRole.NODE_ROLE_WORKER))
    assert (await authenticate(peer)).role == (await authenticate.again(who)).role == WORKER


async def test_a_caller_is_judged_again_only_when_something_that_decides_on_it_has_changed(
    authenticate: Authenticator, proofs: CallerProofs, store: Store
) -> None:
    """Each call asks for it; while nothing has changed, that costs a twentieth of a judgement."""
    worker = certificate("swarm-worker", "w1")
    who = await authenticate(forwarded(proofs, worker, certificate("swarm-manager", "m1")))
    store.put(node("n2", NodeRole.NODE_ROLE_WORKER), Config(id="config", spec=ConfigSpec(annotations=named("c"))))
    assert await authenticate.again(who) is who
    changes = [
        node("w1", NodeRole.NODE_ROLE_WORKER),
        store.changed(lambda _: None),
        node("m1", NodeRole.NODE_ROLE_MANAGER),
    ]
    changes += [
        User(id="u1", spec=UserSpec(annotations=named("u"))),
        Group(id="g1", spec=GroupSpec(annotations=named("g"))),
        Role(id="r1", spec=RoleSpec(annotations=named("r"))),
    ]
    for change in changes:
        store.put(change)
        before, who = who, await authenticate.again(who)
        assert who is not before and who == before


# What an old state says


async def test_no_one_is_refused_because_of_an_old_state(authenticate: Authenticator, store: Store) -> None:
    store.put(node("n1", NodeRole.NODE_ROLE_WORKER))
    peer = Peer(certificate("swarm-manager"))
    store.news = [node("n1", NodeRole.NODE_ROLE_MANAGER)]
    assert (await authenticate(peer)).role == MANAGER
    joined = str(identity.make_token(CA.certificate_pem, pki.new_secret()))
    news = store.changed(lambda cluster: setattr(cluster.root_ca.join_tokens, "worker", joined))
    leaf, _ = identity.joiner_leaf(JoinToken.parse(joined).secret, identity.JOINER_WORKER, NOW)
    store.news = [news]
    assert (await authenticate(Peer(leaf))).role == "joiner-worker"


async def test_callers_that_cannot_be_refused_for_certain_must_try_again(
    authenticate: Authenticator, store: Store
) -> None:
    store.put(node("n1", NodeRole.NODE_ROLE_WORKER), store.changed(revoked("n2")))
    store.cut_off = True
    for node_id in ("n1", "n2"):
        with pytest.raises(UnavailableError, match="No majority"):
            await authenticate(Peer(certificate("swarm-manager", node_id)))
    assert (await authenticate(Peer(certificate("swarm-manager", "n3")))).role == MANAGER


async def test_a_state_without_users_admits_no_person(authenticate: Authenticator) -> None:
    with pytest.raises(DeniedError, match="no user 'alice'"):
        await authenticate(Peer(certificate("swarm-admin", "alice")))


async def test_a_manager_that_has_just_started_identifies_no_one(authenticate: Authenticator, store: Store) -> None:
    store.leads = False
    for role in ("swarm-admin", "swarm-worker"):
        with pytest.raises(NotLeaderError, match="No manager leads"):
            await authenticate(Peer(certificate(role)))
    store.members["m2"] = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    store.leader_id = "m2"
    with pytest.raises(NotLeaderError, match="catching up"):
        await authenticate(Peer(certificate("swarm-admin")))


# Forwarded calls


def forwarded(proofs: CallerProofs, proof: bytes, by: bytes) -> Peer:
    """What the leader sees of a call that manager m1 forwards."""
    return Peer(by, proofs.make(METHOD, proof, "ipv4:10.0.0.9:1"), METHOD, "ipv4:10.0.0.1:1")


async def test_the_leader_judges_the_caller_itself(
    authenticate: Authenticator, proofs: CallerProofs, store: Store
) -> None:
    manager = certificate("swarm-manager", "m1")
    alice, kept = admin_certificate(store, "alice"), certificate("swarm-manager", "n2")
    who = await authenticate(forwarded(proofs, alice, manager))
    assert (who.role, who.id, who.address, who.forwarded) == (USER, "alice", "ipv4:10.0.0.9:1", True)
    assert (await authenticate(forwarded(proofs, kept, manager))).role == MANAGER
    store.put(node("n2", NodeRole.NODE_ROLE_WORKER))
    assert (await authenticate(forwarded(proofs, kept, manager))).role == WORKER
    store.put(store.changed(revoked("n2")))
    with pytest.raises(DeniedError, match="n2 was removed"):
        await authenticate(forwarded(proofs, kept, manager))
    with pytest.raises(DeniedError):
        await authenticate(forwarded(proofs, b"", manager))


async def test_root_on_another_managers_socket_is_an_admin(authenticate: Authenticator, proofs: CallerProofs) -> None:
    who = await authenticate(forwarded(proofs, LOCAL_ROOT, certificate("swarm-manager", "m1")))
    assert (who.role, who.id, who.forwarded) == (USER, LOCAL_ADMIN.id, True)
    assert await authenticate.again(who) == who


async def test_only_a_manager_of_the_cluster_forwards(
    authenticate: Authenticator, proofs: CallerProofs, store: Store
) -> None:
    """The caller whose call it is has done nothing wrong, and is not denied."""
    call = forwarded(proofs, LOCAL_ROOT, certificate("swarm-manager", "m1"))
    who = await authenticate(call)
    with pytest.raises(NotLeaderError, match="not a manager"):
        await authenticate(forwarded(proofs, LOCAL_ROOT, certificate("swarm-worker", "m1")))
    store.put(node("m1", NodeRole.NODE_ROLE_WORKER))
    with pytest.raises(NotLeaderError, match="not a manager any more"):
        await authenticate(call)
    store.put(store.changed(revoked("m1")))
    for judged in (authenticate(call), authenticate.again(who)):
        with pytest.raises(NotLeaderError, match="m1 was removed"):
            await judged


async def test_a_managers_certificate_alone_does_not_speak_for_others(authenticate: Authenticator) -> None:
    thief = certificate("swarm-manager", "m1")
    without_key = CallerProofs(stores.furnished(Cluster(id="c1", version=str(RELEASE))))
    with pytest.raises(NotLeaderError):
        without_key.make(METHOD, LOCAL_ROOT, "")
    for forged in ({PROOF: LOCAL_ROOT, MAC: b""}, {PROOF: LOCAL_ROOT, MAC: bytes(32)}, {MAC: "text"}):
        with pytest.raises(NotLeaderError, match="without a valid proof"):
            await authenticate(Peer(thief, forged.items(), METHOD))


@pytest.mark.parametrize("changed", ["method", "forwarder", "term", "proof", "address", "CA"])
async def test_a_proof_is_good_for_one_method_of_one_manager_in_one_term(
    authenticate: Authenticator, proofs: CallerProofs, store: Store, changed: str
) -> None:
    manager = certificate("swarm-manager", "m2" if changed == "forwarder" else "m1")
    metadata = dict(proofs.make(METHOD, certificate("swarm-admin", "alice"), "ipv4:10.0.0.9:1"))
    metadata |= {"proof": {PROOF: LOCAL_ROOT}, "address": {ADDRESS: "ipv4:10.0.0.8:1"}}.get(changed, {})
    store.term += changed == "term"
    if changed == "CA":
        store.put(store.changed(lambda cluster: setattr(cluster.root_ca, "key_pem", FOREIGN.key_pem)))
    method = "/swarm.v1.Control/RemoveNode" if changed == "method" else METHOD
    with pytest.raises(NotLeaderError, match="try again"):
        await authenticate(Peer(manager, metadata.items(), method))
