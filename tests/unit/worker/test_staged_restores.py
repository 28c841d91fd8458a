"""A node restores several volumes together, with the real restic and real files."""

import asyncio
import io
import re
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from swarm_api.node_restores_pb2 import StageRestoreRequest, SwapRestoredRequest
from swarm_worker.rpc.dump_loads import Loading
from swarm_worker.tasks.runtime import EngineError, RefusedError, UnavailableError
from swarm_worker.volumes.swap import undo_swaps

from tests.snapshots import needs_restic
from tests.unit.worker.test_snapshots import backups, empty, restore  # noqa: F401 - fixtures
from tests.volume_files import described

pytestmark = pytest.mark.rest

_DIES_IN_A_SWAP = """
import os, sys
from pathlib import Path
from swarm_worker.volumes.staging import Staging
from swarm_worker.volumes.swap import swapped

class Fatal(Staging):
    def exchange(self):
        os._exit(9)

root = Path(sys.argv[1])
with swapped([Staging(root / "a/data", "new"), Fatal(root / "b/data", "new")], root / "swaps/1.json"):
    pass
"""


@pytest.mark.long
@needs_restic
async def test_volumes_are_replaced_together_once_and_only_on_the_leaders_word(backups):  # noqa: F811
    snapshot, node = await backups.store(), backups.node
    request = StageRestoreRequest(id="r")
    for name in "ab":
        (node.create(name) / "old").touch()
        request.parts.add(id=name, repository=backups.repository, snapshot=snapshot, volume=name, replace=True)

    def files():
        return [sorted(path.name for path in node.data(name).parent.rglob("*")) for name in "ab"]

    request.parts[1].snapshot.size_bytes += 512
    with pytest.raises(EngineError, match="damaged"):
        await restore(node, request)
    assert files() == [["_data", "old"]] * 2

    request.parts[1].snapshot.CopyFrom(snapshot)
    await restore(node, request, swaps=False)
    async with asyncio.timeout(60), node.service._writing("a"):
        assert files() == [["_data", "old"]] * 2

    await restore(node, request)
    assert [described(node.data(name)) for name in "ab"] == [described(backups.data)] * 2
    (node.data("a") / "newer").touch()
    await restore(node, request)
    assert (node.data("a") / "newer").exists()


@pytest.mark.long
@needs_restic
async def test_a_folder_comes_back_together_with_one_inside_it(backups, tmp_path):  # noqa: F811
    snapshot, outer = await backups.store(), tmp_path / "outer"
    request = StageRestoreRequest(id="r")
    for folder in (outer / "inner", outer):
        request.parts.add(id="r", repository=backups.repository, snapshot=snapshot, volume=str(folder))
    await restore(backups.node, request)
    assert described(outer / "inner") == described(backups.data)
    assert {path.name for path in outer.iterdir()} == {"inner", *(path.name for path in backups.data.iterdir())}


def test_the_next_worker_takes_back_half_a_swap(tmp_path):
    for name in "ab":
        (tmp_path / name / "data/old").mkdir(parents=True)
        (tmp_path / name / "new/files/restored").mkdir(parents=True)

    def in_place():
        return [path.name for path in sorted(tmp_path.glob("*/data/*"))]

    subprocess.run([sys.executable, "-c", _DIES_IN_A_SWAP, tmp_path], check=False)
    assert in_place() == ["restored", "old"]
    for _ in range(2):
        assert undo_swaps(tmp_path / "swaps")
        assert in_place() == ["old", "old"]


def dump_restore(node, load, warnings=()):
    """Return a request for the volume `db`, with a function of its scratch files in place of the container."""

    async def load_into(scratches, loading):
        scratches["db"].prepare("")
        load(scratches["db"].staging.files)
        await node.service._feed(loading, "loader")

    (node.create("db") / "table").write_text("rows")
    node.service._prepared_loading = lambda loader, progress: nullcontext(Loading(loader.task, None, progress, []))
    node.service._fetched_dump = AsyncMock(return_value=io.BytesIO())
    node.service._unmounted_paths = AsyncMock(return_value=[])
    node.service._run = AsyncMock(return_value=warnings)
    node.service._load_into = load_into
    part = {"id": "r", "volume": "db", "replace": True, "load": {"task_id": "t"}}
    return StageRestoreRequest(id="r", parts=[part], loaders=[{"task": {"id": "t"}}])


@needs_restic
async def test_a_load_that_reaches_no_volume_is_no_restore(backups):  # noqa: F811
    with pytest.raises(EngineError, match="wrote nothing to db"):
        await restore(backups.node, dump_restore(backups.node, lambda _: None))


@needs_restic
async def test_a_default_test_tells_a_lack_of_room_from_a_load_that_fails(backups):  # noqa: F811
    request = dump_restore(backups.node, lambda _: None)
    request.is_test = request.is_default_test = True
    with pytest.raises(RefusedError, match="wrote nothing to db"):
        await restore(backups.node, request)
    request.parts[0].snapshot.size_bytes = 2**50
    with pytest.raises(UnavailableError, match="free disk"):
        await restore(backups.node, request)


@needs_restic
async def test_a_load_that_warns_keeps_the_old_files(backups):  # noqa: F811
    node, said = backups.node, ""
    request = dump_restore(node, lambda files: (files / "table").unlink(), ["It may lack tables."])
    async for progress in node.service.StageRestore(request):
        if progress.is_staged:
            said = " ".join(progress.warnings)
            await node.service.SwapRestored(SwapRestoredRequest(id="r"))
    assert not (node.data("db") / "table").exists()
    kept = Path(re.search(r"kept on the node in (\S+);", said)[1])
    assert (kept / "table").read_text() == "rows"


@needs_restic
@pytest.mark.parametrize("is_kept", [True, False])
async def test_a_load_into_a_volume_of_the_image_counts_only_if_the_task_will_have_that(backups, is_kept):  # noqa: F811
    async def load_into(scratches, loading):
        for scratch in scratches.values():
            scratch.prepare("")
        inner = loading.task.spec.container.mounts[-1]
        (scratches[inner.source].staging.files / "table").write_text("loaded rows")

    node, request = backups.node, dump_restore(backups.node, None)
    node.service._unmounted_paths.return_value = ["/d/data"]
    node.service._load_into = load_into
    request.loaders[0].keeps_new_volumes = is_kept
    request.loaders[0].task.spec.container.mounts.add(type="TYPE_VOLUME", source="db", target="/d")
    if not is_kept:
        with pytest.raises(RefusedError, match="wrote to /d/data"):
            await restore(node, request)
        return
    async for progress in node.service.StageRestore(request):
        if progress.is_staged:
            [loaded] = progress.loaded_volumes
            await node.service.SwapRestored(SwapRestoredRequest(id="r"))
    assert (node.data(loaded.name) / "table").read_text() == "loaded rows"


@needs_restic
async def test_old_files_are_set_aside_on_request_and_borrowed_data_stay_as_they_are(backups):  # noqa: F811
    node, said = backups.node, ""
    request = dump_restore(node, lambda files: (files / "table").write_text("other rows"))
    (node.create("logs") / "log").write_text("live")
    request.borrowed.append("logs")
    request.keeps_old_files = True
    load_dump = node.service._load_into

    async def load_into(scratches, loading):
        scratches["logs"].prepare("")
        (scratches["logs"].staging.files / "log").write_text("of the load")
        await load_dump(scratches, loading)

    node.service._load_into = load_into
    async for progress in node.service.StageRestore(request):
        if progress.is_staged:
            said = " ".join(progress.warnings)
            await node.service.SwapRestored(SwapRestoredRequest(id="r"))
    kept = Path(re.search(r"kept on the node in (\S+);", said)[1])
    files = (kept / "table", node.data("db") / "table", node.data("logs") / "log")
    assert [file.read_text() for file in files] == ["rows", "other rows", "live"]


@needs_restic
async def test_a_load_begins_on_the_files_that_were_stored_with_its_dump(backups):  # noqa: F811
    node = backups.node
    (node.create("stored") / "rules").write_text("reject")
    base = await backups.store("stored")
    request = dump_restore(node, lambda files: (files / "loaded").write_text("rows"))
    request.parts[0].repository.CopyFrom(backups.repository)
    request.parts[0].base.CopyFrom(base)
    await restore(node, request)
    assert {file.name: file.read_text() for file in node.data("db").iterdir()} == {"rules": "reject", "loaded": "rows"}
