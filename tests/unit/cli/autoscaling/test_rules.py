"""The rules by which a load becomes a number of replicas."""

import random
from itertools import pairwise
from statistics import fmean

import pytest
from swarm_api.specs_pb2 import Autoscale
from swarm_manager.core.autoscale.rules import PERIOD_S, Memory, Metric, Wish, decide

SETTINGS = Autoscale(min_replicas=2, max_replicas=100)
DAY_S = 86400


def load(total, measured, has_failed=False):
    return Metric("cores", 1.0, total, measured, has_failed)


@pytest.mark.parametrize(
    ("replicas", "metrics", "expected"),
    [
        pytest.param(10, [load(11, 10)], 10, id="within the tolerance above"),
        pytest.param(10, [load(9, 10)], 10, id="within the tolerance below"),
        pytest.param(10, [load(11.1, 10)], 12, id="grows"),
        pytest.param(10, [load(6.4, 10)], 8, id="shrinks"),
        pytest.param(10, [load(7.5, 10)], 10, id="but to no count that is over 80 % busy"),
        pytest.param(2, [load(50, 2)], 6, id="grows by four at most"),
        pytest.param(10, [load(50, 10)], 20, id="or to the double"),
        pytest.param(80, [load(1e300, 80)], 100, id="maximum"),
        pytest.param(10, [load(0, 10)], 2, id="minimum"),
        pytest.param(10, [load(1, 10), load(14, 10)], 14, id="the largest result counts"),
        pytest.param(10, [load(10, 5)], 10, id="those without a reading are idle for growing"),
        pytest.param(10, [load(1, 5)], 7, id="and needed for shrinking"),
        pytest.param(10, [load(1, 10), load(1, 10, True)], 10, id="a failed metric shrinks nothing"),
        pytest.param(10, [load(14, 10, True)], 14, id="but what it did measure counts"),
        pytest.param(10, [], 10, id="no metric"),
        pytest.param(10, [Metric("cores", 0.7, 1.68, 10)], 3, id="floats do not add a replica"),
    ],
)
def test_one_decision(replicas, metrics, expected):
    quiet = Memory(replicas, (Wish(-PERIOD_S, 2),))
    assert decide(SETTINGS, replicas, metrics, quiet, 0).replicas == expected


def counts(replicas, totals):
    memory = Memory()
    for number, total in enumerate(totals):
        replicas, _, memory = decide(SETTINGS, replicas, [load(total, replicas)], memory, number * PERIOD_S)
        yield replicas


def test_it_shrinks_to_the_highest_wish_of_five_minutes():
    assert list(counts(10, [1] * 10 + [4.5] + [1] * 20)) == [10] * 20 + [6] * 10 + [2]


def test_a_leader_that_has_not_looked_for_a_while_shrinks_nothing():
    assert decide(SETTINGS, 10, [load(1, 10)], Memory(10, (Wish(0, 2),)), 200).replicas == 10


def changes_in_a_day(level, noise, seed):
    """Each 10 s reading is off by up to the share `noise`, and a metric is the mean of the last three."""
    chance = random.Random(seed)
    points = [level * chance.uniform(1 - noise, 1 + noise) for _ in range(DAY_S // 10 + 3)]
    steps = (at_s // 10 for at_s in range(0, DAY_S, int(PERIOD_S)))
    first = max(round(level), SETTINGS.min_replicas)
    found = [first, *counts(first, (fmean(points[step : step + 3]) for step in steps))]
    return sum(before != after for before, after in pairwise(found))


@pytest.mark.parametrize("level", [2.0, 2.9, 3.8, 4.0, 4.3, 7.5, 20.0, 50.0])
def test_a_day_of_steady_noisy_load_has_at_most_two_changes(level):
    assert changes_in_a_day(level, noise=0.3, seed=1) <= 2


@pytest.mark.parametrize("rate", [7.6, 11.5])
def test_a_day_of_random_arrivals_has_at_most_two_changes(rate):
    chance, target = random.Random(1), 4
    points = [chance.gauss(10 * rate, (10 * rate) ** 0.5) / 10 / target for _ in range(DAY_S // 10 + 3)]
    steps = (at_s // 10 for at_s in range(0, DAY_S, int(PERIOD_S)))
    found = counts(round(rate / target), (fmean(points[step : step + 3]) for step in steps))
    assert sum(before != after for before, after in pairwise(found)) <= 2
