"""The nodes' side of backups and restores, between the model disks and the model target."""
# ruff: noqa: N802 - the names of calls

import asyncio
from itertools import count

import grpc
from swarm_api import node_backups_pb2, node_restores_pb2
from swarm_api.node_backups_pb2 import SnapshotProgress, StoredSnapshot
from swarm_api.node_volumes_pb2 import MountSources
from swarm_manager.errors import UnavailableError
from swarm_manager.rpc.status import StatusError

from tests.data_safety.backup_world import FOLDER, Stored
from tests.data_safety.host import Files

_TRANSFER_S = 0.3


def _refuse_if(condition, why):
    if condition:
        raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, why)


class BackupNodes:
    """Each public method answers the call of its name."""

    def __init__(self, world):
        self._world = world
        self._numbers = count(1)
        self._swaps = set()
        self._completed = set()

    async def InspectMountSources(self, host, _raw):
        yield MountSources(paths=host.disk.keys() & {FOLDER})

    async def StoreSnapshot(self, host, raw):
        request = node_backups_pb2.StoreSnapshotRequest.FromString(raw)
        await self._transfer(host)
        is_dump = request.HasField("dump")
        files = self._files_of_task(host, request.dump.task_id) if is_dump else self._known_files(host, request)
        snapshot_id = f"{next(self._numbers):08}"
        stored = Stored(
            snapshot_id, request.repository.path, frozenset(files.rows), self._world.oracle.is_genuine(files)
        )
        self._world.target.snapshots[snapshot_id] = stored
        await self._transfer(host)
        size_bytes = 1000 + len(stored.rows) if stored.rows else 20
        snapshot = StoredSnapshot(id=snapshot_id, size_bytes=size_bytes, is_dump=is_dump)
        yield SnapshotProgress(is_complete=True, snapshot=snapshot)

    async def VerifySnapshot(self, host, raw):
        await self._fetch(host, node_backups_pb2.VerifySnapshotRequest.FromString(raw))
        yield SnapshotProgress(is_complete=True)

    async def RestoreSnapshot(self, host, raw):
        request = node_backups_pb2.RestoreSnapshotRequest.FromString(raw)
        if request.id not in self._completed:
            rows = await self._fetch(host, request)
            if request.HasField("load"):
                self._files_of_task(host, request.load.task_id)
            else:
                self._check_place(host, request)
            self._write(host, request.volume, rows)
            self._completed.add(request.id)
        yield SnapshotProgress(is_complete=True)

    async def StageRestore(self, host, raw):
        request = node_restores_pb2.StageRestoreRequest.FromString(raw)
        (part,) = request.parts
        if request.id not in self._completed:
            rows = await self._fetch(host, part)
            if not request.is_test:
                self._check_place(host, part)
                while request.id not in self._swaps:
                    yield node_restores_pb2.RestoreProgress(is_staged=True)
                    await self._wait(host)
                self._check_place(host, part)
                self._write(host, part.volume, rows)
                self._completed.add(request.id)
                await self._wait(host)
        yield node_restores_pb2.RestoreProgress(is_complete=True)

    async def SwapRestored(self, _host, raw):
        self._swaps.add(node_restores_pb2.SwapRestoredRequest.FromString(raw).id)
        yield node_restores_pb2.SwapRestoredResponse()

    async def _wait(self, host):
        await asyncio.sleep(_TRANSFER_S)
        if self._world.host_of(host.node_id) is not host:
            raise UnavailableError("The node does not answer.")

    async def _transfer(self, host):
        await self._wait(host)
        _refuse_if(self._world.target.is_down, "The target does not answer.")

    async def _fetch(self, host, request):
        await self._transfer(host)
        stored = self._world.target.snapshots.get(request.snapshot.id)
        _refuse_if(stored is None or stored.repository != request.repository.path, "There is no such snapshot.")
        return stored.rows

    def _known_files(self, host, request):
        found = host.identify(request.volume)
        may_differ = not request.data_id or (request.volume == FOLDER and not found.is_empty)
        _refuse_if(not found.id or (found.id != request.data_id and not may_differ), "The data were replaced.")
        return host.disk[request.volume]

    def _files_of_task(self, host, task_id):
        names = [name for process in host.running() if process.task.id == task_id for name in process.container.writes]
        _refuse_if(not names, "The task does not run.")
        return host.disk[names[0]]

    def _check_place(self, host, request):
        _refuse_if(any(request.volume in process.container.writes for process in host.running()), "Stop it first.")
        _refuse_if(host.disk.get(request.volume, Files()).rows and not request.replace, "It has other files.")

    def _write(self, host, name, rows):
        """A volume keeps its id. A folder is exchanged for another one."""
        mark = "" if name == FOLDER else host.disk.get(name, Files()).mark
        host.disk[name] = Files(set(rows), mark)
        self._world.oracle.rightful.append(host.disk[name])
