"""A few short histories have the same effects on a cluster as under docker compose. `scripts/soak twins` plays more."""

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.e2e.twins.histories import draw
from tests.e2e.twins.play import play_together, set_up

EPISODES = 1


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [(9,), pytest.param((21, 24), marks=pytest.mark.soak)], ids=str)
def test_histories_differ_only_as_the_table_says(testbed: Testbed, tmp_path: Path, seeds: tuple[int, ...]) -> None:
    with set_up(testbed, tmp_path) as machines:
        plays = play_together((draw(seed, EPISODES) for seed in seeds), machines)
    findings = [play.finding for play in plays if play.finding]
    assert not findings, "\n".join(findings)
