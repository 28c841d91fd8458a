"""What the tests of a node's backups share."""

import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

from swarm_api.node_backups_pb2 import ResticRepository, SnapshotProgress, StoredSnapshot

from tests.programs import needs

needs_restic = needs("restic")


def new_repository(folder: Path) -> ResticRepository:
    subprocess.run(["restic", "init", "--no-cache", "--repo", folder], input=b"secret", check=True)
    return ResticRepository(folder=str(folder), password="secret")


async def completed(answers: AsyncIterator[SnapshotProgress]) -> StoredSnapshot:
    last = [answer async for answer in answers][-1]
    assert last.is_complete
    return last.snapshot
