"""Volumes on NFS, with the kernel of Debian 12 as server and clients: `scripts/soak nfs`."""

import sys

import pytest

from tests.e2e.soak_kernels import run_on


@pytest.mark.timeout(3600)
def test_nfs_volumes() -> None:
    assert run_on("bookworm", sys.executable, "-m", "pytest", "--tb=short", "tests/e2e/nfs_volumes.py") == 0
