"""One backup of a series, or one deletion of its expired backups."""

import asyncio
import re
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Protocol

from google.protobuf.message import DecodeError
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_backups_pb2 import ResticRepository, SnapshotProgress, StoredSnapshot, StoreSnapshotRequest
from swarm_api.restic.errors import ResticError
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.text.durations import duration

from swarm_manager.core.backups.policies import target_of
from swarm_manager.core.backups.runs import fail, succeed, tasks_with
from swarm_manager.core.backups.store_request import BackupError, ready_copy, store_request
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.errors import ManagerError, UnavailableError
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store
from swarm_manager.time_zones import zone_of

_MAX_ATTEMPTS = 3
_SILENCE_S = 60.0  # a node answers every second
_CONNECT_S = 15  # nodes take a moment to find a new leader
_POLL_INTERVAL_S = 0.05
_SNAPSHOT_ID = re.compile(r"[0-9a-f]{8,64}")  # it comes from a node, and becomes an argument of restic


class Repositories(Protocol):
    """What managers do with the repositories on a target."""

    def node_repository(self, target: BackupTarget, path: str, /) -> ResticRepository:
        """Return what opens only this repository."""

    async def ensure_repository(self, target: BackupTarget, path: str, /) -> None:
        """Make the repository unless it exists."""

    async def forget_snapshots(self, target: BackupTarget, path: str, snapshot_ids: list[str], /) -> None:
        """Delete snapshots, and free their space."""


@dataclass(eq=False)
class BackupJob:
    """Does what the series needed when the job was made."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories
    wall_s: Callable[[], float]
    wake: Callable[[], None]  # has the loop look at `stopped_volume_id`
    term: int
    series: BackupSeries
    stopped_volume_id: str = ""  # its tasks on the node must not run

    def __post_init__(self) -> None:
        self.series_id, self.node_id = self.series.id, self.series.spec.node_id

    async def run(self) -> None:
        """Work, and commit the outcome."""
        await (self._back_up() if self.series.HasField("run") else self._prune())

    async def _back_up(self) -> None:
        timeout_s = self.series.run.policy.timeout.seconds
        await self._change(_count_attempt)
        try:
            async with asyncio.timeout(timeout_s):
                record = await self._take()
        except TimeoutError:
            why = f"The backup took more than {duration(timeout_s)}; check the target, or raise 'timeout' in x-backup."
        except StatusError as error:
            why = f"Node {self.series.spec.node_name}: {error}"
        except (BackupError, ManagerError, ResticError) as error:
            why = str(error)
        else:
            await self._change(lambda series: succeed(series, record, zone_of))
            return
        await self._change(lambda series: fail(series, why, int(self.wall_s())))

    async def _take(self) -> BackupRecord:
        series, policy = self.series, self.series.run.policy
        if series.run.attempts >= _MAX_ATTEMPTS:
            raise BackupError(f"The leader changed {_MAX_ATTEMPTS} times during the backup; check the managers.")
        if (target := target_of(self.store.snapshot, policy)) is None:
            raise BackupError("Its target was removed; add it again, or name another one.")
        has_worked = not series.last.error and any(record.target_id == target.id for record in series.records)
        if policy.consistency or not has_worked:  # no service is halted for a target that is down
            await self.repositories.ensure_repository(target, series.spec.repository)
        if policy.consistency == BackupPolicy.CONSISTENCY_STOP:
            await self._stop_tasks()
        request, taken_s = store_request(self.store.snapshot, series), int(self.wall_s())
        request.repository.CopyFrom(self.repositories.node_repository(target, series.spec.repository))
        stored = await self._store_once_connected(request)
        known = {record.snapshot_id for record in (*series.records, *series.expired)}
        if not _SNAPSHOT_ID.fullmatch(stored.id) or stored.id in known:
            raise BackupError(f"Node {series.spec.node_name} names no new snapshot; read its log.")
        if target.id not in self.store.snapshot.backup_targets:
            raise BackupError("Its target was removed meanwhile; run it again.")
        return BackupRecord(
            snapshot_id=stored.id,
            target_id=target.id,
            taken_s=taken_s,
            ended_s=int(self.wall_s()),
            size_bytes=stored.size_bytes,
            added_bytes=stored.added_bytes,
            is_dump=request.HasField("dump"),
            node_name=series.spec.node_name,
        )

    async def _stop_tasks(self) -> None:
        name = name_of(self.series)
        self.stopped_volume_id = ready_copy(self.store.snapshot, self.series).volume.id
        self.wake()
        while True:
            view = self.store.snapshot
            volume = view.named(VOLUME, name)
            if volume is None or view.node_is_gone(self.node_id):
                raise BackupError("The data or their node went away while the tasks stopped; check the node.")
            if self.node_id in volume.stopped_for and not tasks_with(view, name, self.node_id):
                return
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _store_once_connected(self, request: StoreSnapshotRequest) -> StoredSnapshot:
        clock = asyncio.get_running_loop().time
        deadline = clock() + _CONNECT_S
        while True:
            try:
                return await self._store_snapshot(request)
            except UnavailableError:
                if clock() > deadline or self.store.snapshot.node_is_gone(self.node_id):
                    raise
            await asyncio.sleep(1)

    async def _store_snapshot(self, request: StoreSnapshotRequest) -> StoredSnapshot:
        try:
            async with aclosing(self.nodes.call(self.node_id, "StoreSnapshot", serialized(request))) as answers:
                while True:
                    async with asyncio.timeout(_SILENCE_S):
                        progress = SnapshotProgress.FromString(await anext(answers))
                    if progress.is_complete:
                        return progress.snapshot
        except (TimeoutError, DecodeError, StopAsyncIteration) as error:
            node = self.series.spec.node_name
            raise BackupError(f"Node {node} stopped answering before the backup was complete; check it.") from error

    async def _prune(self) -> None:
        done, why = set(), ""
        for target_id in sorted({record.target_id for record in self.series.expired}):
            ids = [record.snapshot_id for record in self.series.expired if record.target_id == target_id]
            try:
                if target := self.store.snapshot.backup_targets.get(target_id):
                    await self.repositories.forget_snapshots(target, self.series.spec.repository, ids)
                done.update(ids)
            except (ManagerError, ResticError) as error:
                why = str(error)[:MAX_PROBLEM_LENGTH]

        def note(series: BackupSeries) -> None:
            left = [copy_of(record) for record in series.expired if record.snapshot_id not in done]
            del series.expired[:]
            series.expired.extend(left)
            series.prune_error = why

        await self._change(note)

    async def _change(self, change: Callable[[BackupSeries], None]) -> None:
        """Commit a change of the series, unless it or this job's run is gone."""
        while current := self.store.snapshot.backup_series.get(self.series_id):
            if self.series.run.id not in ("", current.run.id):
                return
            series, changes = copy_of(current), ChangeSetBuilder()
            change(series)
            changes.update(series)
            if isinstance(await self.store.propose(changes.change_set, self.term), Committed):
                return
            await asyncio.sleep(_POLL_INTERVAL_S)


def _count_attempt(series: BackupSeries) -> None:
    series.run.attempts += 1
