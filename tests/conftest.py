"""What holds for all tests: the folder a test is in says what it needs.

Tests below integration/ are marked `integration`, those below e2e/ `e2e`. They need root, and without it they fail
with one sentence instead of being skipped: a test that quietly did not run proves nothing. Deselect them with
`-m "not integration and not e2e"`, as `scripts/test local` does.
"""

from __future__ import annotations

import contextlib
import gc
import math
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

from testbed.stable import ONLY_STABLE
from tests import seeds
from tests.suite import durations, environment

FOLDER_MARKS = ("integration", "e2e")
REST_MARKS = (*FOLDER_MARKS, "rest")
E2E_TIMEOUT_S = 300  # with the time to boot hosts and form a cluster, on a machine that has other work
LONG_TIMEOUT_S = 600  # it only ends a hang: some compute for 20 s, and a busy machine takes many times that
#: The files of each share a cluster.
SHARING_FOLDERS = ("tests/e2e/web/", "tests/e2e/routes/", "tests/e2e/docker_api/")

environment.make_changes_safe_for_threads()

# Docker starts several Go programs for each container, which would spend a third of their time collecting garbage.
os.environ.setdefault("GOGC", "400")
os.environ.setdefault("TESTBED_FORK", "1")  # see testbed/fork_server.py

# No result may depend on the user's own settings: users of Debian 13 and Ubuntu have the umask 002.
os.umask(0o022)
os.environ["TZ"] = "UTC"
time.tzset()

seeds.configure_hypothesis()


def pytest_configure() -> None:
    """A shell's background job ignores Ctrl-C, and so would every program on which a test types it."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the garbage collector from searching all modules and tests again and again: none of them is garbage."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)  # instead of 700 new objects
        gc.enable()


@pytest.hookimpl(tryfirst=True)  # before pytest's own hook deselects by mark
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        for mark in FOLDER_MARKS:
            if mark in item.path.relative_to(item.config.rootpath).parts:
                item.add_marker(getattr(pytest.mark, mark))
        if item.get_closest_marker("e2e") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(E2E_TIMEOUT_S))
        if item.get_closest_marker("long") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(LONG_TIMEOUT_S))


@pytest.hookimpl(tryfirst=True)  # before xdist reports the order
def pytest_collection_finish(session: pytest.Session) -> None:
    """Start the longest files first, so that no process is still at one when the others have finished.

    A file without a measured time comes before those with one. The end-to-end files come after all others, because
    their hosts stay up until their process ends.
    """
    files_of_rest = {_file(item.nodeid) for item in session.items if any(map(item.get_closest_marker, REST_MARKS))}
    measured = {file: seconds for file, seconds in durations.read().items() if file in files_of_rest}
    seconds: defaultdict[str, float] = defaultdict(float)
    for file in {_file(item.nodeid) for item in session.items}:
        seconds[_unit(file)] += measured.get(file, math.inf)

    def rank(item: pytest.Item) -> tuple[bool, float, str, bool]:
        folder = _sharing_folder(item.nodeid) or ""
        breaks_shared_cluster = bool(folder) and "faults" in item.path.stem
        return bool(item.get_closest_marker("e2e")), -seconds[_unit(item.nodeid)], folder, breaks_shared_cluster

    session.items.sort(key=rank)


def _file(nodeid: str) -> str:
    return nodeid.partition("::")[0]


def _unit(nodeid: str) -> str:
    """Return the file or folder whose tests run in one process."""
    return _sharing_folder(nodeid) or _file(nodeid)


def _sharing_folder(nodeid: str) -> str | None:
    return next((folder for folder in SHARING_FOLDERS if nodeid.startswith(folder)), None)


class _SharingFolderAsOneFile(LoadFileScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return _unit(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadFileScheduling | None:
    return _SharingFolderAsOneFile(config, log) if config.getvalue("dist") == "loadfile" else None


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: WorkerController, error: object | None) -> None:
    """Say how a lost process ended. xdist does not, and a signal or a lack of memory leaves no traceback."""
    if error is not None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            status = node.gateway._io.popen.wait(timeout=5)
            sys.stderr.write(f"\ntest: the process {node.gateway.id} ended with the status {status}\n")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Keep chance and Debian's unstable suite out of a test and of its fixtures, unless it is a soak."""
    is_soak = item.get_closest_marker("soak") or item.path.name.startswith("soak_")
    with contextlib.ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        if not is_soak:
            stack.enter_context(seeds.seeded(item.nodeid))
        if not is_soak and not os.environ.get("TESTBED_ENGINE"):
            patch.setenv(ONLY_STABLE, "1")
        return (yield)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if os.geteuid() != 0 and any(item.get_closest_marker(mark) for mark in FOLDER_MARKS):
        pytest.fail("this test needs root: run sudo scripts/test rest, or scripts/test without it", pytrace=False)
