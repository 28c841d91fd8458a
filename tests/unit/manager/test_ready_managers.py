"""Only a manager that follows the leader counts as ready, for the leader and for those it tells."""

from dataclasses import replace

import pytest
from swarm_api.objects_pb2 import REACHABILITY_UNREACHABLE
from swarm_api.raft_pb2 import ManagerReport
from swarm_manager.config import read_settings
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import RefusedError, StartError
from swarm_manager.raft.consensus.replica import RaftStatus
from swarm_manager.store.managers import health, lost_links, reachability, refuse_losing_quorum
from swarm_manager.store.raft_view import view_of

NAMES = ("m1", "m2", "m3")


def view(node_id, reports=(), *, linked_s=60.0, behind_s=()):
    """What a manager knows in term 2, which m1 leads; all links are up."""
    others = frozenset(NAMES) - {node_id}
    status = RaftStatus(**dict.fromkeys(RaftStatus._fields, 0))._replace(
        node_id=node_id,
        term=2,
        leader_id="m1",
        is_leader=node_id == "m1",
        members=dict.fromkeys(NAMES, "10.0.0.1:2378"),
        voters=frozenset(NAMES),
        connected=others,
        certificates={},
        match_index={},
        unreachable_s=dict.fromkeys(NAMES, 0.0),
        linked_s=dict.fromkeys(others, linked_s),
        behind_s=dict(behind_s),
    )
    return view_of(status, dict(reports), 0.0)


def unready(raft):
    return {member.node_id: member.unreachable_s for member in health(raft) if not member.is_reachable}


def test_the_leader_does_not_count_on_a_linked_manager_that_does_not_follow():
    raft = view("m1", behind_s={"m3": 30.0})
    assert reachability(raft, "m3") == REACHABILITY_UNREACHABLE
    with pytest.raises(RefusedError, match="only 1 of the other 2"):
        refuse_losing_quorum(Snapshot(), raft, "m2", "demoted")
    assert lost_links(raft) == set(), "its machine lives, so its node and its addresses are not given up sooner"


def test_no_demotion_leaves_only_a_manager_whose_port_is_closed():
    raft = view("m1", {"m1": ManagerReport(cannot_call=["m2"])})
    refuse_losing_quorum(Snapshot(), raft, "m1", "demoted")
    pair = replace(raft, members={key: raft.members[key] for key in ("m1", "m2")})
    refuse_losing_quorum(Snapshot(), pair, "m2", "demoted")
    with pytest.raises(RefusedError, match=r"API port of .* is closed"):
        refuse_losing_quorum(Snapshot(), pair, "m1", "demoted")


@pytest.mark.parametrize("node_id", ["m2", "m3"])
def test_a_follower_takes_the_word_of_the_leader_also_about_itself(node_id):
    assert unready(view(node_id, {"m1": ManagerReport(leads_in_term=2, behind_s={"m3": 30.0})})) == {"m3": 30.0}


def test_a_report_of_an_earlier_term_counts_for_nothing():
    assert unready(view("m2", {"m1": ManagerReport(leads_in_term=1, behind_s={"m3": 30.0})})) == {}


@pytest.mark.parametrize("lag_s", [-1.0, 1e300, float("nan")])
def test_a_lag_that_cannot_be_counts_for_nothing(lag_s):
    raft = view("m2", {"m1": ManagerReport(leads_in_term=2, behind_s={"m3": lag_s})})
    assert raft.members["m3"].behind_s == 0


def test_a_report_says_nothing_of_the_time_before_a_manager_returned():
    reports = {"m1": ManagerReport(leads_in_term=2, behind_s={"m3": 30.0})}
    assert unready(view("m2", reports, linked_s=1.0)) == {"m3": 1.0}


def settings_with(tmp_path, timeout):
    file = tmp_path / "raftswarm.toml"
    file.write_text(f'[manager]\nelection_timeout = "{timeout}"\n')
    return read_settings({"config_file": file})


def test_the_election_timeout_is_read_from_the_file(tmp_path):
    assert settings_with(tmp_path, "2500ms").election_timeout_s == 2.5


@pytest.mark.parametrize("timeout", ["100ms", "31s", "soon", "", "-1s"])
def test_a_wrong_election_timeout_is_named(tmp_path, timeout):
    with pytest.raises(StartError, match="election_timeout"):
        settings_with(tmp_path, timeout)
