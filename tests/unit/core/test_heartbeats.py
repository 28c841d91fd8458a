"""Heartbeats become rarer where there are very many nodes."""

from collections import Counter

from swarm_api.objects_pb2 import Cluster, Node, ObjectKind
from swarm_api.releases import RELEASE
from swarm_manager.core.cluster.heartbeats import MAX_AT_ONCE, down_after_ns, period_ns, until_next_ns
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.core.state.transaction import Transaction


def view_of(nodes: int, period_s: int = 0, down_after_s: int = 0) -> View:
    txn = Transaction(Snapshot())
    cluster = Cluster(id="cluster", version=str(RELEASE))
    cluster.spec.heartbeat_period.seconds = period_s
    cluster.spec.node_down_after.seconds = down_after_s
    txn.put(ObjectKind.OBJECT_KIND_CLUSTER, cluster)
    for number in range(nodes):
        txn.put(ObjectKind.OBJECT_KIND_NODE, Node(id=f"n{number}"))
    return txn


def in_s(view: View) -> tuple[float, float]:
    return period_ns(view) / SECOND_NS, down_after_ns(view) / SECOND_NS


def test_up_to_five_hundred_nodes_it_is_as_the_cluster_s_spec_says() -> None:
    assert in_s(view_of(500)) == (1, 3)
    assert in_s(view_of(3, period_s=2, down_after_s=30)) == (2, 30)


def test_more_nodes_together_beat_no_more_often_and_have_as_many_periods_to_be_heard() -> None:
    assert in_s(view_of(1000)) == (2, 6)
    assert in_s(view_of(1000, period_s=1, down_after_s=5)) == (2, 10)
    assert in_s(view_of(1000, period_s=4, down_after_s=9)) == (4, 9), "rare enough as it is"


def next_beats(view: View, heard_s: list[float]) -> list[float]:
    """When nodes that were heard at these times are heard again."""
    return [heard + until_next_ns(view, round(heard * SECOND_NS)) / SECOND_NS for heard in heard_s]


def test_a_few_nodes_are_heard_at_the_same_moments() -> None:
    assert next_beats(view_of(3, period_s=2), [10.25, 11.5, 12.0]) == [12, 12, 14]


def test_a_heartbeat_that_is_a_little_early_does_not_bring_another_at_once() -> None:
    assert next_beats(view_of(3, period_s=2), [11.875]) == [14]


def test_many_nodes_are_heard_in_groups_and_hardly_later_than_after_a_period() -> None:
    heard_s = [10 + number / 500 for number in range(500)]
    again_s = next_beats(view_of(500), heard_s)
    assert list(Counter(round(at_s * 1000) % 1000 for at_s in again_s).values()) == [MAX_AT_ONCE] * 10
    assert all(0.9 < again - heard < 1.011 for heard, again in zip(heard_s, again_s, strict=True))
