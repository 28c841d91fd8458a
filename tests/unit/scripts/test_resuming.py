"""`scripts/test rest --resume` leaves out only the files that have passed whole on this commit."""

import json
import signal
import sys

import pytest

from tests.programs import needs
from tests.unit.scripts.small_suite import SmallSuite

pytestmark = [needs("git"), pytest.mark.long, pytest.mark.rest]

REST, RESUME = "scripts/test rest", "scripts/test rest --resume"


@pytest.fixture
def suite(tmp_path):
    return SmallSuite(tmp_path)


def add(suite, **second_tests):
    """Commit files whose first test passes, and whose second has this body."""
    for name, body in second_tests.items():
        source = f"pytestmark = pytest.mark.rest\ndef test_first(): pass\ndef test_second(request):\n    {body}\n"
        suite.write(f"unit/test_{name}.py", source)
    suite.commit()


def test_several_processes_run_again_what_failed_crashed_or_was_skipped(suite):
    suite.variables["RAFTSWARM_TEST_PROCESSES"] = "2"
    add(
        suite,
        good="pass",
        failing="assert 'IS_MENDED' in os.environ",
        crashing="os.path.exists('../once') or os.mkdir('../once') or os._exit(1)",
        skipping="'IS_MENDED' in os.environ or pytest.skip()",
        untidy="request.addfinalizer(lambda: os.environ['IS_MENDED'])",
    )
    assert suite.run(REST).returncode == 1

    assert suite.run(RESUME, IS_MENDED="1").returncode == 0
    assert sorted(suite.files_of_last_run()) == ["crashing", "failing", "skipping", "untidy"]

    done = suite.run(RESUME)
    assert done.returncode == 0
    assert "have passed on this commit: 5" in done.stdout


def test_a_lost_process_is_named_with_its_signal(suite):
    add(suite, killed="os.path.exists('../once') or os.mkdir('../once') or os.kill(os.getpid(), 9)")
    done = suite.run(REST, RAFTSWARM_TEST_PROCESSES="1")
    assert done.returncode == 1
    assert "the process gw0 ended with the status -9" in done.stderr


def test_a_killed_run_keeps_the_files_that_have_ended(suite):
    add(suite, a="pass", b="'IS_MENDED' in os.environ or os.kill(os.getpid(), 9)", c="pass")
    assert suite.run(REST).returncode == -signal.SIGKILL
    assert suite.run(RESUME, IS_MENDED="1").returncode == 0
    assert suite.files_of_last_run() == ["b", "c"]


def test_ci_runs_all_files_and_its_failure_withdraws_a_pass(suite):
    add(suite, a="pass", b="assert 'IS_BROKEN' not in os.environ")
    suite.write("unit/test_short.py", "def test_short(): pass")
    suite.commit()
    suite.run(REST)
    assert suite.run(".ci/run", IS_BROKEN="1").returncode == 1
    assert suite.files_of_last_run() == ["short", "a", "b"]
    suite.run(RESUME)
    assert suite.files_of_last_run() == ["b"]


def test_a_pass_counts_for_no_other_commit(suite):
    add(suite, a="pass")
    suite.run(REST)
    suite.commit()
    suite.run(RESUME)
    assert suite.files_of_last_run() == ["a"]


def test_a_narrowed_or_changed_run_records_no_pass(suite):
    add(suite, a="pass")
    assert suite.run(f"{REST} -k first").returncode == 0
    assert suite.run(REST, PYTEST_ADDOPTS="-k first").returncode == 0
    assert "SOAK_SEED changes the tests" in suite.run(REST, SOAK_SEED="7").stderr
    suite.run(RESUME)
    assert suite.files_of_last_run() == ["a"]


def test_a_narrowed_run_cannot_resume(suite):
    done = suite.run(f"{RESUME} -k first")
    assert done.returncode == 2
    assert "only a whole run" in done.stderr


def test_no_pass_counts_once_the_clone_has_changed(suite):
    add(suite, a="pass", b="pathlib.Path('new').touch()", c="os.remove('new')")
    assert suite.run(REST).returncode == 0
    suite.run(RESUME)
    assert suite.files_of_last_run() == ["b", "c"]


def test_a_changed_clone_runs_but_cannot_resume(suite):
    add(suite, a="pass")
    (suite.folder / "new").touch()
    assert suite.run(REST).returncode == 0
    assert "cannot resume, because new is not as committed" in suite.run(RESUME).stderr


def test_the_tests_run_without_a_repository_or_a_cache(suite):
    suite.write("unit/test_a.py", "@pytest.mark.rest\ndef test_a(): pass")
    assert suite.run(REST).returncode == 0
    suite.commit()
    assert suite.run(REST, RAFTSWARM_CACHE="/dev/null").returncode == 0


def test_the_table_gets_the_times_of_the_last_run(suite):
    table = suite.folder / "tests/suite/durations.json"
    table.write_text(json.dumps({f"tests/unit/test_{name}.py": 9000 for name in ("good", "failing", "deleted")}))
    add(suite, good="pass", new="pass", failing="assert False")
    suite.run(REST)

    assert suite.run(f"'{sys.executable}' -m tests.suite.durations").returncode == 0

    is_measured = {file: seconds != 9000 for file, seconds in json.loads(table.read_text()).items()}
    assert is_measured == {f"tests/unit/test_{name}.py": name != "failing" for name in ("good", "new", "failing")}


def test_the_longest_files_are_first_and_a_shared_cluster_keeps_its_files_together(suite):
    order = {
        "unit/test_unmeasured.py": None,
        "integration/test_long.py": 20,
        "unit/test_short.py": 10,
        "e2e/test_longest.py": 90,
        "e2e/web/test_pages.py": 30,
        "e2e/web/test_faults.py": 50,
        "e2e/test_long.py": 60,
    }
    for name in order:
        suite.write(name, "@pytest.mark.rest\ndef test_it(): pass")
    table = {f"tests/{name}": seconds for name, seconds in order.items() if seconds}
    (suite.folder / "tests/suite/durations.json").write_text(json.dumps(table))

    listed = suite.run(f"{REST} --collect-only -q").stdout

    assert [line for line in listed.splitlines() if "::" in line] == [f"tests/{name}::test_it" for name in order]
