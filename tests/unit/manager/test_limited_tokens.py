"""Join tokens that end by themselves."""

from datetime import timedelta

import pytest
from google.protobuf.duration_pb2 import Duration
from swarm_api.ca_pb2 import (
    CreateJoinTokenRequest,
    IssueNodeCertificateRequest,
    ListJoinTokensRequest,
    RemoveJoinTokenRequest,
)
from swarm_api.security import identity
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import NodeRole
from swarm_manager.ca import pki
from swarm_manager.ca.trust import TrustSource
from swarm_manager.control.all_rpcs import CaRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import LOCAL_ADMIN, Authenticator, Caller, Peer, set_caller
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership

from tests.unit.manager.stores import MemoryStore, cluster

CA = pki.create_ca("c1", identity.utc_now())
TWO_HOURS = Duration(seconds=7200)


@pytest.fixture
def store() -> MemoryStore:
    made = MemoryStore()
    begun = cluster()
    begun.root_ca.certificate_pem, begun.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    tokens = begun.root_ca.join_tokens
    tokens.worker, tokens.manager = (str(identity.make_token(CA.certificate_pem, pki.new_secret())) for _ in "ab")
    made.put(begun)
    return made


@pytest.fixture
def rpcs(store: MemoryStore) -> CaRpcs:
    set_caller(LOCAL_ADMIN)
    return CaRpcs(store)


async def join(
    store: MemoryStore, rpcs: CaRpcs, token: str, role: str = identity.JOINER_WORKER
) -> "NodeRole.ValueType":
    """As a machine with this token does; the role that it got."""
    trust = TrustSource(lambda: store.snapshot.cluster, CA.certificate_pem)
    leaf, _ = identity.joiner_leaf(JoinToken.parse(token).secret, role, identity.utc_now())
    authenticate = Authenticator(store, trust, Freshness(store, StoreLeadership(store)))
    set_caller(await authenticate(Peer(leaf)))
    try:
        request = IssueNodeCertificateRequest(csr_pem=identity.new_key_and_csr()[1])
        return (await rpcs.IssueNodeCertificate(request)).role
    finally:
        set_caller(LOCAL_ADMIN)


async def test_a_token_admits_as_many_machines_as_it_says(store: MemoryStore, rpcs: CaRpcs) -> None:
    made = await rpcs.CreateJoinToken(CreateJoinTokenRequest(uses=2))
    for left in ([1], []):
        assert await join(store, rpcs, made.text) == NodeRole.NODE_ROLE_WORKER
        listed = await rpcs.ListJoinTokens(ListJoinTokensRequest())
        assert [token.uses_left for token in listed.tokens] == left
    with pytest.raises(DeniedError, match="used as often"):
        await join(store, rpcs, made.text)
    assert len(store.snapshot.nodes) == 2


async def test_a_token_admits_no_one_after_its_end(store: MemoryStore, rpcs: CaRpcs) -> None:
    made = await rpcs.CreateJoinToken(CreateJoinTokenRequest(valid_for=TWO_HOURS, role=NodeRole.NODE_ROLE_MANAGER))
    assert await join(store, rpcs, made.text, identity.JOINER_MANAGER) == NodeRole.NODE_ROLE_MANAGER
    ended = copy_of(store.snapshot.cluster)
    ended.root_ca.limited_tokens[0].ends_at.FromDatetime(identity.utc_now() - timedelta(seconds=1))
    store.put(ended)
    with pytest.raises(DeniedError, match="has ended"):
        await join(store, rpcs, made.text, identity.JOINER_MANAGER)


async def test_a_removed_token_is_refused_at_the_door_and_others_are_not(store: MemoryStore, rpcs: CaRpcs) -> None:
    first, second = [await rpcs.CreateJoinToken(CreateJoinTokenRequest(valid_for=TWO_HOURS)) for _ in "ab"]
    await rpcs.RemoveJoinToken(RemoveJoinTokenRequest(id=first.token.id))
    with pytest.raises(DeniedError, match="revoked"):
        await join(store, rpcs, first.text)
    await join(store, rpcs, second.text)
    await join(store, rpcs, store.snapshot.cluster.root_ca.join_tokens.worker)
    with pytest.raises(NotFoundError):
        await rpcs.RemoveJoinToken(RemoveJoinTokenRequest(id=first.token.id))


@pytest.mark.parametrize("role", [identity.JOINER_WORKER, identity.JOINER_MANAGER])
async def test_a_token_that_is_taken_away_while_its_holder_joins_admits_no_one(
    store: MemoryStore, rpcs: CaRpcs, role: str
) -> None:
    """The holder passed the door before; a write that conflicts is decided again later."""
    node_role = NodeRole.NODE_ROLE_MANAGER if role == identity.JOINER_MANAGER else NodeRole.NODE_ROLE_WORKER
    limited = await rpcs.CreateJoinToken(CreateJoinTokenRequest(uses=1, role=node_role))
    tokens = store.snapshot.cluster.root_ca.join_tokens
    permanent = tokens.manager if role == identity.JOINER_MANAGER else tokens.worker
    emptied = copy_of(store.snapshot.cluster)
    del emptied.root_ca.limited_tokens[:]
    for name in ("worker", "manager"):
        setattr(emptied.root_ca.join_tokens, name, str(identity.make_token(CA.certificate_pem, pki.new_secret())))
    store.put(emptied)
    for text in (limited.text, permanent):
        leaf, _ = identity.joiner_leaf(JoinToken.parse(text).secret, role, identity.utc_now())
        set_caller(Caller(role, "", proof=leaf))
        with pytest.raises(DeniedError, match="revoked"):
            await rpcs.IssueNodeCertificate(IssueNodeCertificateRequest(csr_pem=identity.new_key_and_csr()[1]))
    assert not store.snapshot.nodes


@pytest.mark.parametrize("wrong", [{"uses": 0}, {"valid_for": Duration()}, {"valid_for": Duration(seconds=-1)}])
async def test_a_token_that_would_never_work_is_refused(rpcs: CaRpcs, wrong: dict[str, object]) -> None:
    with pytest.raises(BadRequestError):
        await rpcs.CreateJoinToken(CreateJoinTokenRequest(**wrong))


async def test_tokens_cannot_fill_the_state(rpcs: CaRpcs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.ca.limited_tokens.MAX_TOKENS", 2)
    for _ in range(2):
        await rpcs.CreateJoinToken(CreateJoinTokenRequest(uses=1))
    with pytest.raises(RefusedError, match="join-token rm"):
        await rpcs.CreateJoinToken(CreateJoinTokenRequest(uses=1))
