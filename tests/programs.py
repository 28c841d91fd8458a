"""Marks the local tests that need more than Python: another program, or root."""

import os
import re
import shutil
from pathlib import Path

import pytest

_CAP_SYS_ADMIN = 1 << 21
_ALL_USERS = str(2**32 - 1)


def needs(program: str) -> pytest.MarkDecorator:
    """Skip a test if the program is missing.

    Where scripts/test has installed the programs, the test runs and fails instead: scripts/setup has to list it.
    """
    may_skip = not os.environ.get("RAFTSWARM_PROGRAMS_INSTALLED")
    is_missing = shutil.which(program) is None
    return pytest.mark.skipif(may_skip and is_missing, reason=f"{program} is missing: sudo scripts/test installs it")


def is_privileged() -> bool:
    """Say whether we are the machine's root, and not only a container's."""
    capabilities = int(re.findall(r"CapEff:\s*(\w+)", Path("/proc/self/status").read_text())[0], 16)
    users = Path("/proc/self/uid_map")
    is_in_user_namespace = users.exists() and _ALL_USERS not in users.read_text()
    return bool(capabilities & _CAP_SYS_ADMIN) and not is_in_user_namespace


privileged = pytest.mark.skipif(not is_privileged(), reason="it needs root with all privileges")
gives_files_away = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to other users")
