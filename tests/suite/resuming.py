"""A plugin of pytest that records each file as it ends, and with --resume leaves out those that have passed.

It takes the collected tests of a file for all of them, so `scripts/test rest` loads it only if no argument narrows
the run. With xdist, only the controller reads and writes records, and it tells its workers what to leave out.
"""

import os
import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import pytest
from xdist.workermanage import WorkerController

from distribution.release import ReleaseError
from distribution.release.clone import Clone
from distribution.release.steps import CHANGING_TESTS
from tests.suite import records
from tests.suite.records import Record

_PASSED = pytest.StashKey[list[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--resume", action="store_true", help="leave out the files that have passed on this commit")


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        config.stash[_PASSED] = config.workerinput["passed_files"]
        return
    config.stash[_PASSED] = []
    try:
        recorder = _Recorder(Clone(config.rootpath))
        config.pluginmanager.register(recorder)
        recorder.require_commit()
    except ReleaseError as error:
        if config.getoption("resume"):
            raise pytest.UsageError(f"this run cannot resume, because {error}") from None
        sys.stderr.write(f"test: this run records no pass, because {error}\n")
        return
    if config.getoption("resume"):
        config.stash[_PASSED] = [record.file for record in records.read(recorder.log) if record.has_passed_whole()]


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: WorkerController) -> None:
    node.workerinput["passed_files"] = node.config.stash[_PASSED]


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return os.path.relpath(collection_path, config.rootpath) in config.stash[_PASSED] or None


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and session.config.stash[_PASSED]:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("resume"):
        terminalreporter.write_line(f"files left out, as they have passed on this commit: {len(config.stash[_PASSED])}")


class _Recorder:
    def __init__(self, clone: Clone) -> None:
        self.log = records.log_of(clone.commit)
        self._clone = clone
        self._is_of_commit = False
        self._records: dict[str, Record] = {}
        self._tests_left: Counter[str] = Counter()

    def require_commit(self) -> None:
        """Raise ReleaseError unless the tests that run are those of the commit."""
        self._is_of_commit = False
        for name in os.environ:
            if name.startswith(CHANGING_TESTS):
                raise ReleaseError(f"{name} changes the tests: unset it")
        self._clone.require_unchanged()
        self._is_of_commit = True

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._expect(item.nodeid for item in session.items)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._expect(ids)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._record_of(report).has_failed = True

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        record = self._record_of(report)
        record.seconds += report.duration
        record.has_failed |= report.failed
        record.has_skips |= report.skipped
        if report.when == "teardown":
            self._tests_left[record.file] -= 1
        if report.failed or self._tests_left[record.file] == 0:  # a failure withdraws an earlier pass at once
            self._write(record)

    def _expect(self, nodeids: Iterable[str]) -> None:
        if not self._tests_left:  # every worker reports all tests, also one that replaces a crashed one
            self._tests_left.update(map(_file_of, nodeids))

    def _record_of(self, report: pytest.CollectReport | pytest.TestReport) -> Record:
        file = _file_of(report.nodeid)
        return self._records.setdefault(file, Record(file))

    def _write(self, record: Record) -> None:
        try:
            if self._is_of_commit:  # what was imported stays changed, even if the change is undone
                self.require_commit()
        except ReleaseError as error:
            sys.stderr.write(f"\ntest: this run records no more passes, because {error}\n")
        record.is_of_commit = self._is_of_commit
        try:
            records.append(self.log, record)
        except OSError as error:  # the tests matter more than their record
            sys.stderr.write(f"\ntest: the result of {record.file} is not recorded: {error}\n")


def _file_of(nodeid: str) -> str:
    return nodeid.partition("::")[0]
