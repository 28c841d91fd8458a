"""A few short histories have the same effects on a cluster as under docker compose. `scripts/soak twins` plays more."""

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.e2e.twins.histories import draw
from tests.e2e.twins.play import play_together, set_up

SEEDS = (9, 21, 24)
EPISODES = 1


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_histories_differ_only_as_the_table_says(testbed: Testbed, tmp_path: Path) -> None:
    with set_up(testbed, tmp_path) as machines:
        plays = play_together((draw(seed, EPISODES) for seed in SEEDS), machines)
    findings = [play.finding for play in plays if play.finding]
    assert not findings, "\n".join(findings)
