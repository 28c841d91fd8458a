"""Marks the local tests that need more than Python: another program, or root."""

import os
import shutil

import pytest


def needs(program: str) -> pytest.MarkDecorator:
    """Skip a test if the program is missing.

    Where scripts/test has installed the programs, the test runs and fails instead: scripts/setup has to list it.
    """
    may_skip = not os.environ.get("RAFTSWARM_PROGRAMS_INSTALLED")
    is_missing = shutil.which(program) is None
    return pytest.mark.skipif(may_skip and is_missing, reason=f"{program} is missing: sudo scripts/test installs it")


gives_files_away = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to other users")
