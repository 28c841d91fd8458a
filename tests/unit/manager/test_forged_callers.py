"""A manager that forwards calls says for whom: whatever it says, it is the truth or it is refused."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from swarm_manager.errors import DeniedError, ManagerError, NotLeaderError
from swarm_manager.rpc.auth import MANAGER, WORKER, Caller, Peer
from swarm_manager.rpc.caller_proof import ADDRESS, LOCAL_ROOT, MAC, PROOF, CallerProofs

from tests.unit.manager.test_auth import FOREIGN, METHOD, authenticator, certificate, new_store
from tests.unit.mangled import EXAMPLES, damaged

OTHER_METHOD = "/swarm.v1.Control/GetJoinTokens"
STORE = new_store()
AUTHENTICATE = authenticator(STORE)
FORWARDER, WORKERS, ANOTHER = (
    certificate(f"swarm-{role}", name) for role, name in (("manager", "m1"), ("worker", "w1"), ("manager", "m2"))
)
ADDRESS_OF_WORKER = "ipv4:10.0.0.9:4711"
TRUE = dict(CallerProofs(STORE).make(METHOD, WORKERS, ADDRESS_OF_WORKER))


def authenticate(peer: Peer) -> Caller:
    """Who calls, as the leader finds."""
    return asyncio.run(AUTHENTICATE(peer))


fuzz = settings(max_examples=EXAMPLES, deadline=None)
PROOFS = st.sampled_from([WORKERS, ANOTHER, LOCAL_ROOT, b"", certificate("swarm-admin", ca=FOREIGN)]) | damaged(WORKERS)


@pytest.mark.long
@fuzz
@given(
    proof=PROOFS,
    address=st.just(ADDRESS_OF_WORKER) | st.text(max_size=40),
    mac=st.just(TRUE[MAC]) | damaged(bytes(TRUE[MAC])),
    method=st.sampled_from([METHOD, OTHER_METHOD]),
    forwarder=st.sampled_from([FORWARDER, ANOTHER]),
)
def test_a_forged_statement_is_refused(proof: bytes, address: str, mac: bytes, method: str, forwarder: bytes) -> None:
    said = {PROOF: proof, ADDRESS: address, MAC: mac}
    is_true = (said, method, forwarder) == (TRUE, METHOD, FORWARDER)
    try:
        who = authenticate(Peer(forwarder, said.items(), method))
    except ManagerError as error:
        assert isinstance(error, DeniedError | NotLeaderError)
        assert not is_true
    else:
        assert is_true
        assert (who.role, who.id, who.address, who.forwarded) == (WORKER, "w1", ADDRESS_OF_WORKER, True)


@fuzz
@given(st.lists(st.tuples(st.sampled_from([PROOF, ADDRESS, "role", "swarm-role"]), st.text(max_size=9) | st.binary())))
def test_without_its_mac_metadata_says_nothing(metadata: list[tuple[str, str | bytes]]) -> None:
    assert authenticate(Peer(FORWARDER, metadata, METHOD)).role == MANAGER
    with pytest.raises(NotLeaderError, match="not a manager"):
        authenticate(Peer(WORKERS, [*metadata, *TRUE.items()], METHOD))


def test_a_true_statement_is_believed_until_the_next_term() -> None:
    peer = Peer(FORWARDER, TRUE.items(), METHOD)
    assert authenticate(peer).id == "w1"
    STORE.term += 1
    with pytest.raises(NotLeaderError):
        authenticate(peer)
    STORE.term -= 1
