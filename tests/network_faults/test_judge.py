"""The judge finds every kind of wrong answer, and excuses one only within the bound of what explains it."""

import shlex
from dataclasses import replace
from itertools import islice

import pytest

from tests.network_faults import soak
from tests.network_faults.judge import Change, Life, Outage, Route, Sample, Way, judge, unreached

BOUNDS_S = {Change.STARTED: 2, Change.DRAINING: 3, Change.KILLED: 0.5, Change.NODE_LOST: 4, Change.FLUSHED: 2}
A = Life("a", "web", "n1", "10.0.0.1", not_before=0, since=1)
B = Life("b", "web", "n2", "10.0.0.2", not_before=10, since=11)
KILLED, LOST, STOPPED = (replace(B, until=50, end=end) for end in (Change.KILLED, Change.NODE_LOST, Change.STOPPED))
STRANGER = Life("x", "other", "n1", "10.0.0.9", not_before=0, since=1)


def lookup(at: float, *found: Life) -> Sample:
    return Sample(Route("n1", Way.DNS, "web"), "n1", "a", at, at + 0.01, frozenset(life.address for life in found))


def answered(at: float, by: Life) -> Sample:
    return Sample(Route("n1", Way.VIP, "web"), "n1", "a", at, at + 0.01, frozenset([by.name]))


def failed(at: float, way: Way = Way.MESH) -> Sample:
    return Sample(Route("n1", way, "web"), "n3", "", at, at + 0.01, frozenset(), "refused")


@pytest.mark.parametrize(
    ("other", "right", "wrong", "what"),
    [
        (B, lookup(12.9, A), lookup(13.1, A), "10.0.0.2 is missing"),
        (B, lookup(10.5, A, B), lookup(9, A, B), "10.0.0.2 does not serve"),
        (B, lookup(20, A, B), lookup(20, A, B, STRANGER), "10.0.0.9 does not serve"),
        (B, answered(20, B), answered(20, STRANGER), "x answered and does not serve"),
        (B, failed(10.5), failed(11.5), "refused"),
        (B, failed(2.9), failed(3.1), "refused"),
        (KILLED, lookup(50.4, A, B), lookup(50.6, A, B), "10.0.0.2 does not serve"),
        (KILLED, lookup(50.1, A), lookup(50.1), "10.0.0.1 is missing"),
        (KILLED, lookup(49, A, B), lookup(49, A), "10.0.0.2 is missing"),
        (KILLED, failed(50.4), failed(50.6), "refused"),
        (KILLED, failed(49.995), failed(49.9), "refused"),
        (KILLED, failed(50.1), failed(50.1, Way.DNS), "refused"),
        (LOST, answered(53.9, B), answered(54.1, B), "b answered and does not serve"),
        (STOPPED, lookup(47.1, A), lookup(46.9, A), "10.0.0.2 is missing"),
        (STOPPED, lookup(49.9, A, B), lookup(50.1, A, B), "10.0.0.2 does not serve"),
        (STOPPED, answered(49.9, B), failed(49.995), "refused"),
        (STOPPED, failed(49.995)._replace(client="b"), failed(49)._replace(client="b"), "refused"),
    ],
)
def test_where_right_ends_and_wrong_begins(other: Life, right: Sample, wrong: Sample, what: str) -> None:
    verdict = judge([right, wrong], [A, other, STRANGER], [], BOUNDS_S)
    assert [(mistake.sample, mistake.what) for mistake in verdict.violations] == [(wrong, what)]


def test_an_address_is_right_again_when_another_container_has_it() -> None:
    heir = replace(B, name="c", not_before=60, since=61)
    verdict = judge([lookup(55, A, B), lookup(65, A, heir), answered(65, B)], [A, KILLED, heir], [], BOUNDS_S)
    assert [mistake.sample for mistake in verdict.violations] == [lookup(55, A, B), answered(65, B)]


@pytest.mark.parametrize(
    ("hosts", "services", "excused"),
    [((), (), True), (["n1"], ["web"], True), (["n3"], (), True), (["n2"], (), False), ((), ["other"], False)],
)
def test_an_outage_excuses_its_time_hosts_and_services(hosts: list[str], services: list[str], excused: bool) -> None:
    times = [19, 20.5, 22.9, 23.1]
    verdict = judge(list(map(failed, times)), [A], [Outage(Change.FLUSHED, 20, 21, hosts, services)], BOUNDS_S)
    assert [mistake.sample.sent for mistake in verdict.violations] == ([19, 23.1] if excused else times)


def test_the_verdict_says_how_long_answers_were_wrong() -> None:
    assert judge([failed(53), failed(51), answered(53.5, A)], [A, LOST], [], BOUNDS_S).lags_s == {Change.NODE_LOST: 3}


def test_a_container_that_gets_no_request_is_noticed() -> None:
    samples = [answered(20, A), lookup(20, A, B)]
    routes = [sample.route for sample in samples]
    assert unreached(samples, [A, B, STRANGER], routes) == {routes[0]: {"b"}}
    assert unreached(samples, [A, KILLED], routes) == {}


def test_the_examples_of_the_soak_play_each_of_their_faults_in_the_first_round() -> None:
    examples = [line.split("  ")[1] for line in str(soak.__doc__).splitlines() if "scripts/soak network" in line]
    assert examples
    for args in (soak.arguments(shlex.split(example)[1:]) for example in examples):
        first, again = (list(islice(soak.schedule(args.faults, args.seed), len(args.faults))) for _ in range(2))
        assert first == again and sorted(first) == sorted(args.faults)
