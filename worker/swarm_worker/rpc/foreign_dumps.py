"""Tells the recipe that loads another service's dump which databases that has: it must match them before it begins."""

from collections.abc import Iterable
from functools import partial
from typing import IO

from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.spec._server_dumps import FOREIGN_DUMP
from swarm_api.streams.volume_chunks import PART_BYTES

from swarm_worker.core.sql_dumps.choice import contents_of
from swarm_worker.rpc.single_databases import as_file


def with_databases(load: TaskCommand, dump: IO[bytes]) -> TaskCommand:
    """Return the load with the variables that it needs for this dump. It may read the whole file."""
    if FOREIGN_DUMP not in load.env:
        return load
    dump.seek(0)
    contents = contents_of(as_file(iter(partial(dump.read, PART_BYTES), b"")))
    told = TaskCommand()
    told.CopyFrom(load)
    if contents is not None:
        told.env.append(f"SWARM_DUMPED_DATABASES={_lines(contents.databases)}")
        told.env.append(f"SWARM_DUMPED_WITH_TABLES={_lines(contents.with_tables)}")
    return told


def _lines(names: Iterable[bytes]) -> str:
    return b"\n".join(sorted(names)).decode(errors="replace")
