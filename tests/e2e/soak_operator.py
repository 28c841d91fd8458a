"""Every procedure of the manual that changes the managers, under faults: `scripts/soak operator`.

`SOAK_SEED` is the first seed and `SOAK_ROUNDS` the number of seeds. A seed determines the steps and their faults, but
not the races between them. See tests/nemesis/operating.
"""

import os
import random

import pytest

from testbed.cluster import Testbed
from testbed.releases import Build
from tests.nemesis.operating.plan import plan
from tests.nemesis.operating.run import play

SEED = int(os.environ.get("SOAK_SEED") or random.randrange(10**6))
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or 1)

pytestmark = pytest.mark.timeout(1800)


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_this_release(testbed: Testbed, seed: int) -> None:
    play(testbed, plan(seed))


@pytest.mark.parametrize("seed", [SEED])
def test_with_managers_of_the_previous_release(testbed: Testbed, old: Build, seed: int) -> None:
    play(testbed, plan(seed), old)
