"""No soak is missing from a release, and no short form names what is gone."""

import re
from pathlib import Path

import pytest

from distribution.release import steps
from testbed.layout import CHECKOUT

SOAKS = {step.name.removeprefix("soak "): step.command for step in steps.soaks()}
FILES = {file.stem.removeprefix("soak_"): file for file in CHECKOUT.glob("tests/**/soak_*.py")}


def test_each_soak_has_a_step_and_each_step_a_soak():
    cases = re.findall(r"(?m)^([\w |-]+)\)\s", (CHECKOUT / "scripts/soak").read_text())
    named_in_script = {name.strip() for case in cases for name in case.split("|")}
    assert {name.split()[0] for name in SOAKS} == {*named_in_script, *FILES, "network"}


def test_each_mode_of_the_search_for_lost_data_has_a_step():
    source = (CHECKOUT / "tests/data_safety/search.py").read_text()
    modes = re.findall(r'"--([\w-]+)",\s+action="store_true"', source)
    assert {f"data {mode}" for mode in modes} == {name for name in SOAKS if name.startswith("data ")}


def test_each_path_of_a_step_exists():
    paths = [word for command in SOAKS.values() for word in command if word.startswith("tests/")]
    assert paths
    assert [path for path in paths if not Path(CHECKOUT, path).exists()] == []


@pytest.mark.parametrize("name", ["upgrade", "slow upgrade"])
def test_the_upgrade_from_the_last_release_runs_whole(name):
    assert "-k" not in SOAKS[name]


def test_the_end_to_end_file_of_a_marked_test_runs_whole():
    assert SOAKS["slow upgrade"][-3:] == ("pytest", "-v", "tests/e2e/test_upgrade.py")
