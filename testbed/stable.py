"""Keeps Debian's unreleased suites, which change every day, out of the tests that decide a merge."""

import os

RELEASES = ("bookworm", "trixie")
#: tests/conftest.py sets this variable during each test that is not a soak.
ONLY_STABLE = "TESTBED_ONLY_STABLE"


def check_release(release: str) -> None:
    """Fail the running test if it may not use this release. Call this before looking into a cache."""
    if os.environ.get(ONLY_STABLE) and release not in RELEASES:
        # Not a TestbedError, for which some tests skip.
        raise AssertionError(f"Debian's {release} changes every day: use {RELEASES[-1]}, or mark this test as a soak")
