"""What holds for all tests: the folder a test is in says what it needs.

Tests below integration/ are marked `integration`, those below e2e/ `e2e`. They need root, and without it they fail
with one sentence instead of being skipped: a test that quietly did not run proves nothing. Deselect them with
`-m "not integration and not e2e"`, as `scripts/test local` does.
"""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import time
from collections.abc import Iterator

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling

from testbed.stable import ONLY_STABLE
from tests import seeds

FOLDER_MARKS = ("integration", "e2e")
E2E_TIMEOUT_S = 300  # with the time to boot hosts and form a cluster, on a machine that has other work
LONG_TIMEOUT_S = 600  # it only ends a hang: some compute for 20 s, and a busy machine takes many times that
#: The files of each share a cluster.
SHARING_FOLDERS = ("tests/e2e/web/", "tests/e2e/routes/", "tests/e2e/docker_api/")
#: The longest end-to-end files. They start first, so that no process is still at one when the others have finished.
LONGEST_FILES = (
    "test_backup_manual", "test_over_ssh", "test_engine_versions", "test_certificates", "test_leader_dies_inside",
    "test_shop", "test_upgrade", "test_released_state", "test_faults", "test_into_containers", "test_main_job",
    "test_membership", "test_network_faults", "test_tutorial", "test_released_behaviour", "test_updates_and_jobs",
    "test_logs", "test_secrets", "test_disaster", "test_moving", "test_trace", "test_network_modes",
)  # fmt: skip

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
    session.items.sort(key=_rank)


def _rank(item: pytest.Item) -> tuple[int, ...]:
    name = item.path.stem
    if not item.get_closest_marker("e2e"):
        return 0, 0
    if folder := _sharing_folder(item.nodeid):
        return 1, SHARING_FOLDERS.index(folder), "faults" in name
    return 2, LONGEST_FILES.index(name) if name in LONGEST_FILES else len(LONGEST_FILES)


def _sharing_folder(nodeid: str) -> str | None:
    return next((folder for folder in SHARING_FOLDERS if nodeid.startswith(folder)), None)


class _SharingFolderAsOneFile(LoadFileScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return _sharing_folder(nodeid) or super()._split_scope(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadFileScheduling | None:
    return _SharingFolderAsOneFile(config, log) if config.getvalue("dist") == "loadfile" else None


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
