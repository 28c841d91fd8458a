"""The judge of `scripts/soak hour` tells a leak from noise."""

from dataclasses import replace

import pytest

from tests.e2e.hour.verdict import MIN_ROUNDS, Sample, faults


def hour(name, reading):
    return [Sample(number, [], {"worker on n1": [7]}, {"n1": {name: reading(number)}}) for number in range(MIN_ROUNDS)]


@pytest.mark.parametrize(
    ("name", "reading", "grows"),
    [
        ("links", lambda number: 500 + number, True),
        ("links", lambda number: 10 + number * (number % 3), False),
        ("firewall rules", lambda number: 372 if number == 18 else 390, False),  # a node once had no task in a network
        ("images", lambda number: min(number, 10), False),
        ("haproxy memory", lambda number: 10**8 + number * 10**6, True),
        ("worker heap", lambda number: 30 * 10**6 + number * 200_000, True),  # 3 % of the resident memory in a quarter
        ("worker heap", lambda number: 30 * 10**6 + number % 4 * 10**6, False),
        ("raft bytes", lambda number: number * 10**6, False),
        ("raft bytes", lambda number: number * 10**7, True),
    ],
)
def test_only_lasting_growth_is_a_fault(name, reading, grows):
    assert [fault.partition(":")[0] for fault in faults(hour(name, reading))] == [name] * grows


@pytest.mark.parametrize("flaw", [{"failed_steps": ["release"]}, {"pids": {"worker on n1": [8]}}])
def test_too_few_rounds_or_a_restart_prove_nothing(flaw):
    *samples, last = hour("links", lambda _: 10)
    assert list(faults([*samples, replace(last, **flaw)]))
