"""Routes from labels against a real Traefik. `scripts/soak traefik` tries many more seeds."""

import pytest

from tests.traefik_oracle import everyday
from tests.traefik_oracle.comparison import running_pair

pytestmark = pytest.mark.soak

#: Seeds with rare faults: guards and redirects of wildcards and of other services, and the order of middlewares.
ONCE_OPEN = (25, 42, 43, 55, 96, 111, 151, 165, 322, 20005)


@pytest.fixture(scope="module")
def pair(has_traefik):
    with running_pair() as running:
        yield running


def test_nothing_is_served_that_traefik_refuses(pair):
    tally = pair.compare_seeds([*range(10), *ONCE_OPEN])
    assert tally.opened == []
    assert tally.holds, str(tally)


def test_the_comparison_fails_if_everything_is_refused(pair):
    tally = pair.compare_seeds(range(1), tamper=lambda assigned: setattr(assigned, "closed", True))
    assert tally.served
    assert not tally.opened
    assert not tally.holds


def test_the_comparison_finds_a_lost_guard(pair):
    assert pair.compare_seeds(range(4), tamper=lambda assigned: assigned.route.ClearField("basic_auth")).opened


def test_everyday_requests_differ_only_where_the_table_gives_a_reason(pair):
    services, questions = everyday.read_table()
    pair.serve(services)
    assert everyday.answers(pair.proxy, questions) == {question.words: question.ours for question in questions}


def test_the_table_has_the_answers_of_traefik(pair):
    services, questions = everyday.read_table()
    pair.serve(services)
    assert everyday.answers(pair.traefik, questions) == {question.words: question.theirs for question in questions}
