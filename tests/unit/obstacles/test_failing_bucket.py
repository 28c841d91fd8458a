"""A repair with real restic, while a bucket fails. restic retries for up to 15 minutes, so the cases run together."""

import asyncio
import itertools
import random
from pathlib import Path
from typing import NamedTuple

import pytest
from aiohttp.test_utils import RawTestServer
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.restic.repository import Restic
from swarm_manager.control.backup_repositories import check_repository, opened
from swarm_manager.core.backups.checks import ALL_DATA, CheckPlan, Inspection

from tests.snapshots import needs_restic, new_repository
from tests.unit.obstacles.bucket import FAULTS, Bucket

pytestmark = [needs_restic, pytest.mark.soak, pytest.mark.timeout(3600)]

PASSPHRASE = "correct horse"
PLACES = ("data", "tree", "index", "snapshot", "list of snapshots", "list of packs", "pack without index")
DAMAGES = ("", "changed data", "missing data", "short data", "changed tree", "missing tree", "short tree")


class Backup(NamedTuple):
    id: str
    rows: bytes
    keys: dict[str, str]  # of its objects, by their kind


def files_in(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


async def stored_backups(folder: Path) -> list[Backup]:
    restic, backups = Restic(new_repository(folder, PASSPHRASE)), []
    for seed in range(2):
        before, rows = files_in(folder), random.Random(seed).randbytes(100_000)
        stored = await restic.store("dump", rows)
        sizes = {path: len(content) for path, content in files_in(folder).items() if path not in before}
        keys = [f"volume/{path}" for path in sorted(sizes, key=sizes.get)]
        tree, data = (key for key in keys if "/data/" in key)
        (index,) = (key for key in keys if "/index/" in key)
        (snapshot,) = (key for key in keys if "/snapshots/" in key)
        backups.append(Backup(stored.id, rows, {"data": data, "tree": tree, "index": index, "snapshot": snapshot}))
    return backups


def filled_bucket(folder: Path) -> Bucket:
    files = files_in(folder)
    return Bucket({f"{name}/{path}": content for name in ("volume", "cluster") for path, content in files.items()})


def harm(bucket: Bucket, backup: Backup, damage: str) -> None:
    how, kind = damage.split()
    content = bucket.objects.pop(backup.keys[kind])
    if how != "missing":
        bucket.objects[backup.keys[kind]] = content[:100] if how == "short" else bytes(50) + content[50:]


async def repair_twice(bucket: Bucket, whole: Backup, other: Backup, fault: str, place: str, damage: str) -> None:
    """Repair while the whole backup cannot be read, and again afterwards."""
    lists = {"list of snapshots": "volume/snapshots/", "list of packs": "volume/data/"}
    failing = {**whole.keys, **lists, "pack without index": whole.keys["data"]}[place]
    if place == "pack without index":  # as an earlier repair of the index may have left it
        del bucket.objects[whole.keys["index"]]
    if damage:
        harm(bucket, other, damage)
    lost = frozenset([other.id] if damage else [])
    plan = CheckPlan(frozenset([whole.id, other.id]), ALL_DATA, repair=True)
    async with RawTestServer(bucket.answer) as server:
        keys = {"passphrase": PASSPHRASE, "access_key_id": "a", "secret_access_key": "b"}
        target = BackupTarget(spec={"url": f"s3:{server.make_url('/bucket')}", "region": "us-east-1"}, credentials=keys)
        bucket.fault_of = lambda key: fault if key == failing else ""
        assert (await check_repository(target, "volume", plan)).obstacle
        bucket.fault_of = lambda _: ""
        assert await check_repository(target, "volume", plan) == Inspection(lost, is_repaired=True)
        for backup in [whole] if damage else [whole, other]:
            assert await opened(target, "volume").load(backup.id, "dump") == backup.rows


async def test_a_repair_gives_up_only_what_is_damaged(tmp_path):
    backups = await stored_backups(tmp_path)
    cases = [(fault, "data", "") for fault in FAULTS]
    cases += [(fault, place, "") for fault, place in zip(itertools.cycle(FAULTS[1:]), PLACES[1:])]
    chance = random.Random(1)
    cases += [(chance.choice(FAULTS), chance.choice(PLACES), damage) for damage in DAMAGES[1:]]
    repairs = (repair_twice(filled_bucket(tmp_path), *backups, *case) for case in cases)
    outcomes = await asyncio.gather(*repairs, return_exceptions=True)
    assert {case: error for case, error in zip(cases, outcomes, strict=True) if error} == {}
