"""The long form of docker_api/test_engine_oracle.py, for `scripts/soak oracle`. It takes SOAK_SEED and SOAK_ROUNDS."""

import os

import pytest

from tests.e2e.conftest import formed
from tests.engine_oracle.bodies import IMAGE
from tests.engine_oracle.comparison import allows, meant_patterns, unmeant
from tests.engine_oracle.trial import compare_with_engine

USUAL_SEEDS = [*range(36), 153]  # the last one removes the network of a stopped container
SEEDS = USUAL_SEEDS
if os.environ.keys() & {"SOAK_SEED", "SOAK_ROUNDS"}:
    FIRST_SEED = int(os.environ.get("SOAK_SEED", "0"))
    SEEDS = list(range(FIRST_SEED, FIRST_SEED + int(os.environ.get("SOAK_ROUNDS", "1"))))

pytestmark = pytest.mark.timeout(300 + 60 * len(SEEDS))


@pytest.fixture(scope="module")
def found(testbed, tmp_path_factory):
    swarm = formed(testbed.renew(3, [IMAGE], engine="28"))
    return compare_with_engine(swarm, SEEDS, tmp_path_factory.mktemp("transcripts"))


def test_each_difference_is_in_the_manual(found):
    assert not unmeant(found), "\n".join(unmeant(found))


@pytest.mark.skipif(not set(USUAL_SEEDS) <= set(SEEDS), reason="other seeds may miss a rare difference")
def test_each_difference_in_the_manual_occurs(found):
    assert [pattern for pattern in meant_patterns() if not any(allows(pattern, seen) for seen in found)] == []
