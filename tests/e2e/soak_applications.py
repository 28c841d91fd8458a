"""Real applications keep on a cluster what they keep under docker compose: `scripts/soak applications`.

    SOAK_SEED=1 SOAK_ROUNDS=5          the first seed, and the number of seeds
    SOAK_APPLICATIONS=blog,tasks       only these of blog, reader, tasks, home and metrics
    SOAK_DAYS=restart,lost_node        after the first and the second `up`, only these days, in this order
    SOAK_ONLY_COMPOSE=1                no cluster: to try an image, a compose file or a judge

A seed decides the order of the days, the data and which node is struck, but not the races. All seeds share the hosts,
and each begins with new projects. The first run builds the images from Debian's and npm's packages, in some minutes.
"""

import os
import random
from collections.abc import Iterator

import pytest

from testbed.cluster import Testbed
from tests.e2e.applications.days import days_of
from tests.e2e.applications.figures import Figures
from tests.e2e.applications.images import IMAGES
from tests.e2e.applications.judges import APPLICATIONS
from tests.e2e.applications.play import Play, at_once
from tests.e2e.applications.sides import Side, set_up

SEED = int(os.environ.get("SOAK_SEED") or random.randrange(10**6))
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or 1)
CHOSEN = [
    APPLICATIONS[name] for name in os.environ.get("SOAK_APPLICATIONS", "").replace(",", " ").split() or APPLICATIONS
]
DAY_NAMES = os.environ.get("SOAK_DAYS", "").replace(",", " ").split()


@pytest.fixture(scope="module")
def sides(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Side]]:
    at_once(lambda name: IMAGES[name].build(name), [name for application in CHOSEN for name in application.images])
    folder = tmp_path_factory.mktemp("applications")
    print(f"\nThe commands and their output are in {folder}/*.log")
    made = set_up(testbed, folder, with_cluster=not os.environ.get("SOAK_ONLY_COMPOSE"))
    yield made
    made[0].outside.close()


@pytest.fixture(scope="module")
def figures() -> Iterator[Figures]:
    of_all_seeds = Figures()
    yield of_all_seeds
    print(f"\n{of_all_seeds.report()}")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_the_cluster_keeps_what_compose_keeps(seed: int, sides: list[Side], figures: Figures) -> None:
    earlier = len(figures.findings)
    Play(sides, CHOSEN, IMAGES, seed, figures).run(days_of(seed, DAY_NAMES))
    assert figures.findings[earlier:] == []
