"""Finds out in which of the node's folders a container has written, so that its slot stays with them.

The kernel does not say who wrote. So any file or link counts that has changed since the container was created.
"""

import json
import os
import posixpath
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from itertools import islice

from swarm_api import naming
from swarm_api.files.machine_files import on_machine, real_path
from swarm_api.spec.host_paths import BINDS_SUFFIX, canonical, data_folder, is_below
from swarm_api.types_pb2 import Mount

from swarm_worker.engine.parse import Json
from swarm_worker.volumes.file_systems import on_shared_file_systems, read_mount_table, shared_mount_points

MAX_ENTRIES = 10_000  # that are read of one bind; a larger one counts as written


@dataclass(frozen=True, slots=True)
class Bind:
    """A writable folder or file of this node alone."""

    target: str
    path: str
    created_s: float  # of its container
    skipped: frozenset[str]  # the mount points in it: the engine makes some, and a file server may hang

    def is_written(self) -> bool:
        """Look at its files. In doubt it is written."""
        try:
            for number, entry in enumerate(self._entries()):
                is_data = stat.S_ISREG(entry.st_mode) or stat.S_ISLNK(entry.st_mode)
                if number > MAX_ENTRIES or (is_data and entry.st_ctime > self.created_s):
                    return True
        except OSError:
            return True
        return False

    def _entries(self) -> Iterator[os.stat_result]:
        left = [self.path]
        while left:
            path = left.pop()
            with suppress(FileNotFoundError):
                yield (entry := os.lstat(path))
                if stat.S_ISDIR(entry.st_mode):
                    with os.scandir(path) as inner:
                        paths = (one.path for one in inner if one.path not in self.skipped)
                        left.extend(islice(paths, MAX_ENTRIES + 1))


def binds_of(inspected: Json) -> Iterator[Bind]:
    """Yield the binds to watch. A standalone container has none, because it never leaves its folders."""
    if (
        naming.STANDALONE_LABEL in (inspected["Config"].get("Labels") or {})
        or inspected["State"]["Status"] == "created"
    ):
        return
    mounts = inspected.get("Mounts") or ()
    sources = _sources(inspected)
    table = read_mount_table() if sources else ""
    for target, source in sources.items():
        if on_shared_file_systems([source], table) or on_shared_file_systems([real := real_path(source)], table):
            continue
        inner = (posixpath.relpath(other["Destination"], target) for other in mounts)
        skipped = {f"{real}/{name}" for name in inner if name != "."} | shared_mount_points(table)
        seen = str(on_machine(real))
        yield Bind(
            target=target,
            path=seen,
            created_s=datetime.fromisoformat(inspected["Created"]).timestamp(),
            skipped=frozenset(seen + path.removeprefix(real) for path in skipped if is_below(path, real)),
        )


def _sources(inspected: Json) -> dict[str, str]:
    """Return the paths of the writable data folders, by their targets. A restricted task has others in a label."""
    binds = (mount for mount in inspected.get("Mounts") or () if mount.get("Type") == "bind" and mount["RW"])
    sources = {canonical(mount["Destination"]): mount["Source"] for mount in binds}
    pinned = [target for target, source in sources.items() if f"{BINDS_SUFFIX}/" in source]
    with suppress(ValueError, AttributeError):  # any image or service may set the label
        real = json.loads((inspected["Config"].get("Labels") or {}).get(naming.BINDS_LABEL, "{}"))
        sources |= {target: str(real.get(target, sources[target])) for target in pinned}
    return {target: canonical(source) for target, source in sources.items() if data_folder(Mount(source=source))}
