"""On a far line, a lost heartbeat or a large entry deposes no leader."""

import pytest

from tests.unit.raft.lab import leader, run_until, wait_s, world


def survives_silence(lab, seconds):
    """Return whether the leader keeps its term when nothing that it sends arrives for so long."""
    first = leader(lab)
    wait_s(lab, 1.0)
    term = first.core.term
    for member in lab.living():
        if member is not first:
            lab.network.partition(first.node_id, member.node_id, both=False)
    wait_s(lab, seconds)
    has_survived = first.core.is_leader and all(member.core.term == term for member in lab.living())
    lab.network.heal()
    return has_survived


@pytest.mark.parametrize(("distance_s", "survives"), [(0.0, False), (0.2, True)])
def test_far_voters_wait_for_a_heartbeat_that_is_sent_again(distance_s, survives):
    lab = world()
    lab.network.distance_s = distance_s
    assert survives_silence(lab, 1.0) == survives


@pytest.mark.parametrize("is_occupied", [False, True])
def test_no_one_counts_as_silent_behind_a_large_entry(is_occupied):
    lab = world()
    lab.network.are_links_occupied = is_occupied
    assert survives_silence(lab, 2.3) == is_occupied


def test_a_far_leader_that_is_cut_off_is_replaced():
    lab = world()
    lab.network.distance_s = 0.3
    lab.network.are_links_occupied = True
    first = leader(lab)
    others = [member for member in lab.living() if member is not first]
    for member in others:
        lab.network.partition(first.node_id, member.node_id, both=True)
    run_until(lab, lambda: any(member.core.is_leader for member in others) and not first.core.is_leader)
