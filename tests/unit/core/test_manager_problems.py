"""What the overview says of managers that run, but do not do their work."""

import pytest
from swarm_api.raft_pb2 import ManagerReport
from swarm_api.types_pb2 import NODE_ROLE_MANAGER
from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.overview.managers import Managers, cluster_row
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.test_overview import Watched


def member(name, unreachable_s=0.0, linked_s=60.0, **said):
    return Health(name, True, unreachable_s, linked_s, ManagerReport(**{"election_timeout_s": 0.58, **said}))


def seen(*members, **own):
    cluster = Watched()
    cluster.managers = Managers("n1", "n1", members, **own)
    cluster.look()
    return cluster


def notices_of(cluster):
    return cluster_row(cluster.snapshot, cluster.managers).notices


def test_a_manager_that_has_a_link_but_does_not_follow_is_a_problem_and_does_not_count():
    cluster = seen(member("n1"), member("n2", 30), member("n3"))
    assert cluster.reader.titles == ["The quorum is at risk", "Manager n2 does not follow the leader"]
    assert "swarm-cli node demote n2" in cluster.reader.problems[1].remedy.cli
    assert cluster.reader.rows["n2"].judgement.state == "unreachable"


def test_a_manager_that_has_just_come_back_is_not_advised_to_start_afresh():
    cluster = seen(member("n1"), member("n2", 30, linked_s=1), member("n3"))
    assert "Manager n2 is unreachable" in cluster.reader.titles


def test_a_closed_port_is_a_problem_while_its_manager_follows():
    cluster = seen(member("n1", cannot_call=["n2"]), member("n2"), member("n3", cannot_call=["n2"]))
    (problem,) = cluster.reader.problems
    assert problem.node_id == "n2"
    assert "n1 and n3 cannot call its API" in problem.reason


def test_the_word_of_a_manager_that_is_gone_closes_no_port():
    assert seen(member("n1"), member("n2"), member("n3", 3, cannot_call=["n2"])).reader.problems == []


def test_a_slow_disk_is_named_but_is_no_problem():
    cluster = seen(member("n1"), member("n2", slow_sync_s=0.7, data_folder="/data/raft"), member("n3"))
    (notice,) = notices_of(cluster)
    assert notice.title == "The disk of manager n2 is slow"
    assert "/data/raft" in notice.reason
    assert 'election_timeout = "5s"' in notice.remedy.action
    assert cluster.reader.problems == []


def test_a_slow_disk_is_still_named_when_the_timeout_is_long_enough():
    members = [member(name, election_timeout_s=5, slow_sync_s=0.7) for name in ("n1", "n2", "n3")]
    notices = notices_of(seen(*members))
    assert [notice.node_id for notice in notices] == ["n1", "n2", "n3"]
    assert "election" not in notices[0].reason + notices[0].remedy.action


def test_a_lone_manager_is_advised_no_timeout():
    (notice,) = notices_of(seen(member("n1", slow_sync_s=0.7)))
    assert "election_timeout" not in notice.remedy.action


@pytest.mark.parametrize(("stalled_s", "titles"), [(4, []), (11, ["Manager n1 cannot store changes"])])
def test_a_disk_that_takes_no_write_for_long_is_a_problem(stalled_s, titles):
    assert seen(member("n1"), stalled_s=stalled_s).reader.titles == titles


def test_election_timeouts_that_differ_are_noticed():
    earlier_release = Health("n3", True, 0.0)
    assert list(notices_of(seen(member("n1"), member("n2"), earlier_release))) == []
    (notice,) = notices_of(seen(member("n1"), member("n2", election_timeout_s=5), earlier_release))
    assert "n1 has 0.58 s, n2 has 5 s" in notice.reason


@pytest.mark.parametrize(("closed", "is_named"), [(["n2"], True), ([], False)])
def test_a_demoted_leader_whose_only_successor_is_closed_is_named(closed, is_named):
    cluster = seen(member("n1", cannot_call=closed), member("n2"))
    manager = copy_of(cluster.snapshot.nodes["n2"])
    manager.spec.role = NODE_ROLE_MANAGER
    cluster.put(manager)
    assert ("Node n1 is demoted, but still a manager" in cluster.reader.titles) == is_named
