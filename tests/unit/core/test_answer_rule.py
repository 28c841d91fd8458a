"""The rule that stops a release for its answers, against thousands of simulated releases."""

import random
from collections import Counter
from itertools import combinations
from math import floor

import pytest
from swarm_manager.core.routes.answer_rule import Answer, Standing, Tally, chance_of, rule_on
from swarm_manager.core.state.times import SECOND_NS

from tests.sampling import sampled

START_S, MONITOR_S, LIMIT_S = 1000, 5, 60
HAMMER = 10**6


class Release:
    """A site of a random shape, whose first new task begins to serve at the second 0."""

    def __init__(self, seed, *, replicas=None, rates=(0.1, 0.5, 2, 8)):
        self.dice = random.Random(seed)
        self.replicas = replicas or self.dice.choice([1, 3])
        self.per_second = self.dice.choice(rates)
        self.clients, self.urls = self.dice.choice([(1, 1), (1, 4), (5, 3), (500, 20), (500, 10**5)])
        self.old, self.new = [], []
        self.hammers_from_s = None
        self.hammered_url = HAMMER

    def run(self, status_of):
        """Look once a second while the update lasts. Return the last standing, and by how much the update was held."""
        worked_ns = 0
        for second in range(-30, LIMIT_S):
            self._serve(second, status_of)
            if second >= 0:
                now_ns = (START_S + second + 1) * SECOND_NS
                ruling = rule_on(self.old, self.new, now_ns, worked_ns=worked_ns, old_serves=self.replicas > 1)
                worked_ns = ruling.worked_ns
                is_over = ruling.standing is Standing.CLEAR and second + 1 >= MONITOR_S
                if is_over or ruling.standing is Standing.FAILED:
                    break
        return ruling.standing, second + 1 - MONITOR_S

    def _serve(self, second, status_of):
        dice = self.dice
        count = floor((second + 1) * self.per_second) - floor(second * self.per_second)
        requests = [(dice.randrange(self.clients), dice.randrange(self.urls)) for _ in range(count)]
        if self.hammers_from_s is not None and second >= self.hammers_from_s:
            requests += [(HAMMER, self.hammered_url)] * 10
        dice.shuffle(requests)
        for number, (client, url) in enumerate(requests):
            at_s = second + number / len(requests)
            is_new = second >= 0 and dice.randrange(self.replicas) == 0
            status = 500 if client == HAMMER else status_of(is_new, at_s)
            answer = Answer(int((START_S + at_s) * SECOND_NS), int(at_s * SECOND_NS), client, url, status)
            (self.new if is_new else self.old).append(answer)

    def errors(self, share, status=500):
        return status if self.dice.random() < share else 200


def with_own_errors(release):
    share = release.dice.choice([0.02, 0.1, 0.25, 0.5, 0.9])
    return lambda *_: release.errors(share)


def with_outage_of_both(release):
    """With one replica, the old task must have met it, or the new one must have worked before it."""
    share, begins_s = release.dice.choice([0.6, 0.8, 1]), release.dice.uniform(-10, 10)
    if release.replicas == 1:
        share, begins_s = 1, release.dice.choice([-4, -2, 7]) / release.per_second
    return lambda _, at_s: release.errors(share if at_s >= begins_s else 0)


def with_slow_start(release):
    status, lasts_s = release.dice.choice([(500, 10), (502, 30), (503, 30)])
    return lambda is_new, at_s: status if is_new and at_s < lasts_s else release.errors(0.02)


def with_hammer(release):
    """It may begin with the deploy, and use a page that works for others, as with a bad query."""
    release.hammers_from_s = release.dice.choice([-30, -1, 0, 2])
    release.hammered_url = release.dice.choice([HAMMER, 0])
    return lambda *_: release.errors(0.02)


@pytest.mark.parametrize("batch", sampled(range(10), short=1, others=pytest.mark.soak))
@pytest.mark.parametrize("trouble", [with_own_errors, with_outage_of_both, with_slow_start, with_hammer])
def test_no_good_release_is_stopped(trouble, batch):
    releases = {seed: Release(seed) for seed in range(batch * 250, batch * 250 + 250)}
    assert [seed for seed, release in releases.items() if release.run(trouble(release))[0] is Standing.FAILED] == []


@pytest.mark.rest
def test_good_releases_with_a_few_errors_are_hardly_ever_held():
    releases = map(Release, range(2000))
    outcomes = Counter(release.run(lambda *_, site=release: site.errors(0.02)) for release in releases)
    assert outcomes[Standing.CLEAR, 0] >= 1995
    assert {standing for standing, _ in outcomes} == {Standing.CLEAR}


@pytest.mark.rest
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("status", [500, 503])
def test_releases_that_answer_with_errors_are_stopped(replicas, status):
    releases = (Release(seed, replicas=replicas, rates=[8]) for seed in range(100))
    outcomes = [one.run(lambda is_new, _, site=one: status if is_new else site.errors(0.02)) for one in releases]
    assert sum(standing is Standing.FAILED for standing, _ in outcomes) >= 97


@pytest.mark.parametrize(
    ("old_per_second", "new_seconds", "lasts_s"),
    [(30, range(0, 200, 2), 40), (1, range(100, 124), 24), (10, [0, *range(100, 124)], 24)],
    ids=["a small share", "a visitor who gives up", "after an error of its own"],
)
def test_an_outage_of_both_decides_nothing_when_it_is_over(old_per_second, new_seconds, lasts_s):
    """A canary gets few requests, so the old tasks are the first to show that the outage has ended."""

    def answer(at_s):
        is_error = at_s == 0 or 100 <= at_s < 100 + lasts_s
        return Answer(int((START_S + at_s) * SECOND_NS), int(at_s * SECOND_NS), 0, 0, 500 if is_error else 200)

    old = [answer(number / old_per_second) for number in range(-100 * old_per_second, 250 * old_per_second)]
    new, worked_ns = list(map(answer, new_seconds)), 0
    for second in range(0, 250, 5):
        now_ns = (START_S + second) * SECOND_NS
        heard = ([one for one in answers if one.at_ns <= now_ns] for answers in (old, new))
        ruling = rule_on(*heard, now_ns, worked_ns=worked_ns, old_serves=True)
        worked_ns = ruling.worked_ns
        assert ruling.standing is not Standing.FAILED


def test_few_requests_decide_nothing():
    for seed in range(200):
        release = Release(seed, rates=[0, 0.15])
        assert release.run(lambda is_new, _: 500 if is_new else 200)[0] is not Standing.FAILED


@pytest.mark.parametrize(
    ("new", "old"), [(Tally(4, 5), Tally(1, 7)), (Tally(6, 6), Tally(0, 6)), (Tally(2, 8), Tally(3, 4))]
)
def test_the_chance_is_that_of_all_ways_to_deal_the_errors(new, old):
    deals = list(combinations(range(new.answers + old.answers), new.errors + old.errors))
    as_bad = [deal for deal in deals if sum(place < new.answers for place in deal) >= new.errors]
    assert chance_of(new, old) == pytest.approx(len(as_bad) / len(deals))
