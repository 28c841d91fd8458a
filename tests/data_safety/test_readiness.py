"""Readiness checks, with the cores of both daemons."""

import pytest

from tests.data_safety.run import parse, play


@pytest.mark.parametrize(
    "steps",
    [
        "unhealthy n1 +0; restart-daemon n1",
        "unhealthy n1; ready n1 +1; restart-daemon n1",
        "unhealthy n1; reboot n1",
        "cut n1; unhealthy n1; failover 0; heal n1",
        "unhealthy n1; update db; rollback",
    ],
)
def test_the_manager_learns_the_result_through_faults(steps: str) -> None:
    play(parse(f"deploy db a 2 readiness=yes; {steps}"), 0)
