"""Seeded histories have the same effects on a cluster as under docker compose: `scripts/soak twins`.

    SOAK_SEED=7                  replays that history alone
    SOAK_SEED=7 SOAK_ROUNDS=10   plays ten from there on; without both, 0 to 29

twins/differences.py has the table of the differences that we mean. A seed decides the project and the steps, but
neither the races nor which node is drained.
"""

import os
from collections.abc import Iterator

import pytest

from testbed.cluster import Testbed
from tests.e2e.twins.differences import DIFFERENCES
from tests.e2e.twins.histories import draw
from tests.e2e.twins.play import Play, play_together, set_up

USUAL_ROUNDS = 30
AT_ONCE = 10
FIRST_SEED = int(os.environ.get("SOAK_SEED") or 0)
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or (1 if os.environ.get("SOAK_SEED") else USUAL_ROUNDS))
SEEDS = range(FIRST_SEED, FIRST_SEED + ROUNDS)

pytestmark = pytest.mark.timeout(900 + 120 * ROUNDS)


@pytest.fixture(scope="module")
def plays(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[int, Play]]:
    played = []
    with set_up(testbed, tmp_path_factory.mktemp("twins")) as machines:
        for start in range(0, ROUNDS, AT_ONCE):
            played += play_together(map(draw, SEEDS[start : start + AT_ONCE]), machines)
        for reason in DIFFERENCES:
            print(f"{sum(reason in play.reasons for play in played):3} histories: {reason}")
        yield {play.history.seed: play for play in played}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_history_differs_only_as_the_table_says(plays: dict[int, Play], seed: int) -> None:
    if finding := plays[seed].finding:
        pytest.fail(f"{finding}\nTo replay it: SOAK_SEED={seed} scripts/soak twins", pytrace=False)
