"""Gives processes a share of a core with a control group, and that share before others on the machine get theirs."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from testbed.cgroup import ROOT, is_v2

_PERIOD_US = 100_000  # the kernel's default


@contextlib.contextmanager
def on_cores(pid: int, cores: float) -> Iterator[None]:
    """Meanwhile the process gets so many cores, and no more. It needs root."""
    tree = ROOT if is_v2() else ROOT / "cpu"
    group, quota_us = tree / f"raftswarm-bench-{os.getpid()}-{pid}", round(cores * _PERIOD_US)
    if is_v2():
        (tree / "cgroup.subtree_control").write_text("+cpu")
        settings = {"cpu.max": quota_us, "cpu.weight": 10_000}
    else:
        settings = {"cpu.cfs_quota_us": quota_us, "cpu.shares": 102_400}
    home = tree / _group_of(pid)
    group.mkdir()
    try:
        for name, value in {**settings, "cgroup.procs": pid}.items():
            (group / name).write_text(str(value))
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (home / "cgroup.procs").write_text(member)
        group.rmdir()


def _group_of(pid: int) -> str:
    """Return the process's group in the tree that shares out the processors."""
    wanted = "" if is_v2() else "cpu"
    lines = (line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    return next(path for _, controllers, path in lines if wanted in controllers.split(",")).lstrip("/")
