"""Who leads, and the reason when no manager does."""

from dataclasses import replace

import pytest
from swarm_api.client.errors import ASK_AGAIN
from swarm_api.objects_pb2 import Node
from swarm_manager.errors import JournalFullError, UnavailableError
from swarm_manager.rpc.caller_proof import CallerProofs
from swarm_manager.rpc.leadership import StoreLeadership
from swarm_manager.store.interface import MemberStatus, RaftView

from tests.unit.manager.stores import MemoryStore, cluster


class Seen(MemoryStore):
    """A store that sees Raft as the test says."""

    def __init__(self, **fields: object) -> None:
        super().__init__()
        self._fields = fields

    @property
    def raft(self) -> RaftView:
        return replace(super().raft, **self._fields)  # type: ignore[arg-type]  # fields of it


def test_a_follower_knows_where_the_leader_s_api_is() -> None:
    m2 = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    store = Seen(leader_id="m2", leads=False, members={"m2": m2})
    store.put(cluster())
    assert StoreLeadership(store).leader_address() == "10.0.0.2:2377"
    assert not StoreLeadership(store).leads()


def test_without_a_leader_it_says_how_many_are_reachable() -> None:
    voters = {f"m{n}": MemberStatus(f"m{n}", f"10.0.0.{n}:2378", voter=True, reachable=False) for n in (1, 2, 3)}
    why = StoreLeadership(Seen(leader_id="", leads=False, members=voters)).no_leader()
    assert isinstance(why, UnavailableError)
    assert "1 of 3 managers are reachable; a quorum is 2" in str(why)


def test_a_full_disk_comes_first() -> None:
    why = StoreLeadership(Seen(node_id="m7", leads=False, journal_error="make room")).no_leader()
    assert isinstance(why, JournalFullError)
    assert str(why) == "On node m7, make room."


@pytest.mark.parametrize(("others", "asks_again"), [((), False), ((True, False), False), ((True, True), True)])
def test_a_full_disk_will_pass_if_the_others_have_a_quorum(others: tuple[bool, ...], *, asks_again: bool) -> None:
    voters = {
        f"m{n}": MemberStatus(f"m{n}", f"10.0.0.{n}:2378", voter=True, reachable=is_up)
        for n, is_up in enumerate((True, *others), 1)
    }
    why = StoreLeadership(Seen(node_id="m1", leads=False, journal_error="make room", members=voters)).no_leader()
    assert (ASK_AGAIN in why.trailing) is asks_again


def test_a_manager_with_a_full_disk_forwards_to_the_leader_that_it_hears_in_that_one_s_term() -> None:
    m2 = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=True)
    full = Seen(leader_id="", leads=False, term=3, unfollowed_leader=("m2", 4), members={"m2": m2})
    leader, founded = Seen(node_id="m2", term=4), cluster()
    founded.root_ca.key_pem = b"the CA's key"
    full.put(founded)
    leader.put(founded)
    assert StoreLeadership(full).leader_address() == "10.0.0.2:2377"
    proof = dict(CallerProofs(full).make("/method", b"root", "socket"))
    assert CallerProofs(leader).check("/method", full.raft.node_id, proof) == (b"root", "socket")


def test_a_manager_of_an_earlier_epoch_says_that_the_cluster_went_on_without_it() -> None:
    why = StoreLeadership(Seen(leader_id="", leads=False, superseded=True)).no_leader()
    assert "restored or recovered without it" in str(why)
    assert "swarm-cli rejoin" in str(why)


def three(*, reachable: bool) -> dict[str, MemberStatus]:
    return {f"m{n}": MemberStatus(f"m{n}", f"10.0.0.{n}:2378", voter=True, reachable=reachable) for n in (1, 2, 3)}


def test_without_a_quorum_it_says_who_is_missing_and_what_to_type() -> None:
    why = StoreLeadership(Seen(leader_id="", leads=False, members=three(reachable=False))).no_leader()
    assert "m1 cannot reach m2 and m3" in str(why)
    assert "'swarm-cli recover --force-new-cluster' on m1" in str(why)


def test_when_the_certificates_have_ended_it_advises_no_recovery() -> None:
    store = Seen(leader_id="", leads=False, members=three(reachable=False))
    store.put(*(Node(id=node_id, certificate_ends={"seconds": 1}) for node_id in ("m1", "m2", "m3")))
    assert str(StoreLeadership(store).no_leader()).endswith(
        "run 'swarm-cli rejoin --from-own-data' on m1, m2 and m3, whose certificates have ended"
    )


def test_with_enough_links_it_counts_no_managers() -> None:
    why = StoreLeadership(Seen(leader_id="", leads=False, members=three(reachable=True))).no_leader()
    assert "no election has ended" in str(why)
    assert "3 of 3" not in str(why)


def test_a_known_leader_is_never_denied() -> None:
    leadership = StoreLeadership(Seen(leader_id="m2", leads=False, members=three(reachable=True)))
    assert str(leadership.uncallable_leader()).startswith(
        "Manager m2 leads, but m1 cannot call its API at 10.0.0.2:2377"
    )
    assert "No manager leads" not in str(leadership.no_leader())


def test_no_firewall_is_blamed_for_a_leader_that_raft_has_lost_too() -> None:
    leadership = StoreLeadership(Seen(leader_id="m2", leads=False, members=three(reachable=False)))
    assert "m1 cannot reach m2 and m3" in str(leadership.uncallable_leader())


def test_a_stuck_manager_says_what_to_do() -> None:
    why = StoreLeadership(Seen(leader_id="", leads=False, stalled_s=4.0)).no_leader()
    assert str(why).endswith("its disk; ask another manager, and check the disk of m1")


@pytest.mark.parametrize(("ended", "advice"), [(["m1"], "--token"), (["m1", "m2", "m3"], "--from-own-data")])
def test_no_firewall_is_blamed_for_a_certificate_that_has_ended(ended: list[str], advice: str) -> None:
    store = Seen(leader_id="m2", leads=False, members=three(reachable=True))
    store.put(*(Node(id=node_id, certificate_ends={"seconds": 1}) for node_id in ended))
    why = str(StoreLeadership(store).uncallable_leader())
    assert f"swarm-cli rejoin {advice}" in why
    assert "firewall" not in why
