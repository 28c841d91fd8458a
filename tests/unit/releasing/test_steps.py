"""No slow test and no soak is missing from a release."""

import re

import pytest

from distribution.release import ReleaseError, steps
from testbed.layout import CHECKOUT

SOAKS = {step.name for step in steps.soaks(CHECKOUT)}


def test_each_soak_that_the_script_names_has_a_step():
    cases = re.findall(r"(?m)^([\w |-]+)\) ", (CHECKOUT / "scripts/soak").read_text())
    names = {name.strip() for case in cases for name in case.split("|")}
    assert {name for name in names if f"soak {name}" not in SOAKS} == {"slow"}  # which has a step for each file


def test_each_mode_of_the_search_for_lost_data_has_a_step():
    source = (CHECKOUT / "tests/data_safety/search.py").read_text()
    assert set(re.findall(r'"--([\w-]+)",\s+action="store_true"', source)) == set(steps.DATA_MODES)


def test_each_file_of_a_soak_has_a_step_wherever_it_is():
    files = list(CHECKOUT.glob("tests/**/soak_*.py"))
    assert files
    assert [file for file in files if file.stem.replace("_", " ", 1) not in SOAKS] == []


@pytest.mark.long
def test_slow_tests_are_found_by_their_mark_and_a_broken_file_is_not_passed_over(tmp_path):
    tests = tmp_path / "tests"
    tests.mkdir()
    (tests / "test_fast.py").write_text("def test_it(): ...")
    (tests / "test_module.py").write_text("import pytest\npytestmark = pytest.mark.soak\ndef test_it(): ...")
    one_case = "@pytest.mark.parametrize('n', [1, pytest.param(2, marks=pytest.mark.soak)])"
    (tests / "test_case.py").write_text(f"import pytest\n{one_case}\ndef test_it(n): ...")
    assert [step.name for step in steps.slow_tests(tmp_path)] == ["tests/test_case.py", "tests/test_module.py"]

    (tests / "test_broken.py").write_text("import what_is_missing")
    with pytest.raises(ReleaseError, match="what_is_missing"):
        list(steps.slow_tests(tmp_path))
