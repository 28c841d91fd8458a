"""examples/shop on real engines: its README, and a few steps of `scripts/soak week`."""

import shutil
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.e2e.test_compose import follow_readme
from tests.e2e.week import commands, faults, night
from tests.e2e.week.play import Week
from tests.e2e.week.premises import RECEIPTS, Premises
from tests.e2e.week.shop import EXAMPLE

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]


def test_the_shop_does_what_its_readme_says(testbed: Testbed, tmp_path: Path) -> None:
    folder = shutil.copytree(EXAMPLE, tmp_path / "shop")
    (folder / ".env").write_text(f"RECEIPTS={RECEIPTS}\n")
    follow_readme(Premises(testbed, tmp_path, nodes=1).swarm, folder)


def test_the_shop_comes_through_failed_deploys_and_a_dead_node(testbed: Testbed, tmp_path: Path) -> None:
    steps = [
        commands.release_whose_migration_fails,
        commands.roll_back_the_migration,
        night.restore_a_dead_node_by_phone,
        commands.release_that_crashes,
        faults.crash_all_containers,
        commands.follow_the_advice,
    ]
    Week(Premises(testbed, tmp_path)).play(steps, seed=1)
