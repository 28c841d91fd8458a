"""Docker's versions for tests that run on several: see docs/start/limits.md."""

from __future__ import annotations

import pytest

from testbed import engine_versions
from testbed.errors import TestbedError

STABLE = "26"
#: It comes from Debian's unstable suite, so only soaks may use it.
UNSTABLE = "28"
OTHERS = (STABLE, UNSTABLE)
EACH_OTHER = (STABLE, pytest.param(UNSTABLE, marks=pytest.mark.soak))


def fetched(version: str) -> str:
    """`version`, in the cache; the test is skipped, with the reason, when it cannot be had."""
    try:
        engine_versions.fetch(version, any_package=True)  # Debian keeps the pinned ones for a few weeks only
    except TestbedError as error:
        pytest.skip(f"Docker {version}: {error}")
    return version
