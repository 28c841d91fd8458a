"""Every test is in CI or in a step of the release. tests/unit/releasing/test_steps.py does this for soak_*.py."""

import re
from pathlib import Path

import pytest

from distribution.release import marked_tests, steps
from testbed.layout import CHECKOUT
from tests.unit.scripts.small_suite import SmallSuite

TESTS = CHECKOUT / "tests"
#: A case with each mark that chooses tests. The file itself does not name `soak`, as if it came from a fixture.
CASES = """
MARKS = ["", "long", "rest", "integration", "e2e", "soak", "rest soak", "long soak"]
@pytest.mark.parametrize("_", [pytest.param(0, marks=[getattr(pytest.mark, m) for m in ms.split()]) for ms in MARKS])
def test_it(_): pass
"""


def collected(suite: SmallSuite, line: str) -> set[str]:
    done = suite.run(line, PYTEST_ADDOPTS="--collect-only --verbosity=-1 -o verbosity_test_cases=-1")
    assert done.returncode == 0, done.stdout + done.stderr
    return {line for line in done.stdout.splitlines() if "::" in line}


def test_each_file_with_tests_is_found_by_pytest_or_named_by_a_soak():
    soaks = "".join(file.read_text() for file in TESTS.glob("e2e/soak_*.py"))
    others = [file for file in TESTS.rglob("*.py") if not file.name.startswith(("test_", "soak_"))]
    with_tests = [
        file for file in others if re.search(r"(?m)^(async def test_|def test_|class Test)", file.read_text())
    ]
    assert [file for file in with_tests if str(file.relative_to(CHECKOUT)) not in soaks] == []


def test_the_release_has_the_steps_for_the_marked_tests():
    assert {f"soak {name}" for name in marked_tests.lines(CHECKOUT)} <= {step.name for step in steps.soaks()}


@pytest.mark.long
def test_ci_or_the_release_selects_a_test_with_any_mark_in_any_folder(tmp_path):
    suite = SmallSuite(tmp_path)
    folders = {file.parent.relative_to(TESTS) for file in TESTS.rglob("test_*.py")}
    for folder in folders:
        suite.write(str(Path(folder, "test_sample.py")), CASES)
    suite.write("e2e/web/test_marked.py", f"{CASES}@pytest.mark.soak\ndef test_marked(): pass")
    everything = collected(suite, f"'{suite.variables['RAFTSWARM_VENV']}/bin/pytest' -o norecursedirs=")
    assert len(everything) > len(folders)

    lines = [".ci/run", *marked_tests.lines(suite.folder).values()]

    assert everything - set().union(*(collected(suite, line) for line in lines)) == set()
