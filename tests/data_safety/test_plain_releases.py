"""Without any setting, a site that answered before a deploy answers after it, and exit 0 means that it is new."""

import pytest

from tests.data_safety.plain_run import BAD, GOOD
from tests.data_safety.run import parse
from tests.data_safety.search import check, generate
from tests.sampling import sampled

SEEDS = 6  # `scripts/soak data --plain` tries more


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("kinds", [GOOD, BAD], ids=["good", "bad"])
@pytest.mark.rest
def test_every_kind_of_release(process, replicas, kinds):
    steps = parse("; ".join([f"plain {replicas}", *(f"release {kind}" for kind in kinds)]))
    if failure := process.apply(check, (steps, 0)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=1))
def test_random_releases(process, seed):
    if failure := process.apply(check, (generate(seed, 5, plain=True), seed)):
        pytest.fail(failure, pytrace=False)
