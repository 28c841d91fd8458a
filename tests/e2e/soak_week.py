"""Weeks in the life of examples/shop: `scripts/soak week`.

`SOAK_SEED` is the first seed and `SOAK_ROUNDS` the number of seeds. A seed decides the steps, but not their races. Each
week goes on in the shop of the one before, unless that failed.
"""

import os
import random
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.e2e.week.plan import UNNOTICED, steps_of
from tests.e2e.week.play import Week
from tests.e2e.week.premises import Premises

SEED = int(os.environ.get("SOAK_SEED") or random.randrange(10**6))
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or 1)


@pytest.fixture(scope="module")
def intact() -> list[Week]:
    """The previous week, if it held."""
    return []


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_a_week_holds(seed: int, intact: list[Week], testbed: Testbed, tmp_path: Path) -> None:
    week = intact.pop() if intact else Week(Premises(testbed, tmp_path))
    week.play(steps_of(seed), seed, UNNOTICED)
    intact.append(week)
