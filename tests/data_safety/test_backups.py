"""What was last shown as `ok` can be restored, and is what the service had: after any sequence of steps."""

import pytest

from tests.data_safety.run import parse
from tests.data_safety.search import check, generate
from tests.sampling import sampled

SEEDS = 16  # `scripts/soak data --backups` tries more

KNOWN = {
    "a new, empty volume is backed up": "set-up volume live daily; down-v; up; back-up",
    "the cluster is lost after a node": "set-up volume dump daily; lose-node 20; lose-cluster",
    "every node has the folder": "set-up short-everywhere live daily; lose-node 0",
    "a folder in the long form loses its node": "set-up long dump daily; lose-node 0",
    "or is restored in place": "set-up long live daily; wipe",
    "the cluster is lost while the stack is down": "set-up short live last; down; wait 30; lose-cluster",
}


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=2))
def test_random_sequences(process, seed):
    if failure := process.apply(check, (generate(seed, 6, backups=True), seed)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("name", KNOWN)
@pytest.mark.rest
def test_sequences_that_have_lost_data(process, name):
    if failure := process.apply(check, (parse(KNOWN[name]), 0)):
        pytest.fail(failure, pytrace=False)
