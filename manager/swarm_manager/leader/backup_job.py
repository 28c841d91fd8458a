"""One backup of a series, or of all the series of one moment (`core/backups/moments.py`)."""

import asyncio
import re
import socket
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_backups_pb2 import ResticRepository, SnapshotProgress, StoredSnapshot, StoreSnapshotRequest
from swarm_api.restic.errors import ResticError
from swarm_api.spec.backups import may_add_files
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.text.durations import duration
from swarm_api.text.enums import label
from swarm_api.types_pb2 import ERROR_REASON_UNSPECIFIED, ErrorReason, FoundData

from swarm_manager.core.backups.brief_pauses import data_left_out, why_not_paused, writers_of
from swarm_manager.core.backups.checks import CheckPlan, Inspection
from swarm_manager.core.backups.databases import files_have_all_rows, lacks_data
from swarm_manager.core.backups.doubts import note_doubts, note_torn
from swarm_manager.core.backups.implied import has_cluster_default
from swarm_manager.core.backups.moments import (
    first_start_in_the_way,
    in_one_pause,
    job_id,
    keep_whole_moments,
    one_shot_in_the_way,
    resting_tasks,
)
from swarm_manager.core.backups.policies import target_of
from swarm_manager.core.backups.runs import add_record, fail, succeed, tasks_with
from swarm_manager.core.backups.store_request import BackupError, ready_copy, store_request
from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.orchestrate.slots.budget import Blocked, blocked, charged
from swarm_manager.core.orchestrate.volumes.data_search import answered
from swarm_manager.core.overview.backup_sources import source_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine, SilentNodeError
from swarm_manager.errors import ManagerError, UnavailableError
from swarm_manager.leader.jobs import change_series, commit
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.time_zones import zone_of

_MAX_ATTEMPTS = 3
_MAX_WARNINGS = 5
_CONNECT_S = 15  # nodes take a moment to find a new leader
_POLL_INTERVAL_S = 0.05
_BUDGET_POLL_INTERVAL_S = 1.0
_BUDGET_PATIENCE_S = 600  # for a member to become ready, as after its own backup
_SNAPSHOT_ID = re.compile(r"[0-9a-f]{8,64}")  # it comes from a node, and becomes an argument of restic


class Repositories(Protocol):
    """What managers do with the repositories on a target."""

    def node_repository(self, target: BackupTarget, path: str, /) -> ResticRepository:
        """Return what opens only this repository."""

    async def ensure_repository(self, target: BackupTarget, path: str, /) -> None:
        """Make the repository unless it exists."""

    async def require_repository(self, target: BackupTarget, path: str, /) -> None:
        """Fail unless the repository exists."""

    async def has_snapshot(self, target: BackupTarget, path: str, snapshot_id: str, /) -> bool:
        """Say whether this manager sees a snapshot."""

    async def check_repository(self, target: BackupTarget, path: str, plan: CheckPlan, /) -> Inspection:
        """Find what is missing or damaged."""

    async def remove_locks_of(self, target: BackupTarget, path: str, hostname: str, /) -> None:
        """Remove the lock of a former leader."""

    async def forget_snapshots(self, target: BackupTarget, path: str, snapshot_ids: list[str], /) -> None:
        """Delete snapshots, and free their space."""


async def unlock_after_former_leader(repositories: Repositories, target: BackupTarget, series: BackupSeries) -> None:
    """Remove the lock of a leader that ended while it deleted backups. One of this machine is stale to restic."""
    if series.pruning_host not in ("", socket.gethostname()):
        with suppress(ResticError):  # the work that follows meets the same cause, and reports it
            await repositories.remove_locks_of(target, series.spec.repository, series.pruning_host)


@dataclass(eq=False)
class _Part:
    """What a job has done for one series so far."""

    series: BackupSeries
    target: BackupTarget
    source: BackupRecord  # what each of its records begins with
    taken_s: int
    dump: BackupRecord | None = None  # of a built-in database
    error: str = ""  # why it has no such dump
    reason: "ErrorReason.ValueType" = ERROR_REASON_UNSPECIFIED
    remarks: Sequence[str] = ()  # why a database's files are stored
    request: StoreSnapshotRequest | None = None  # for all but that dump
    record: BackupRecord | None = None  # of that request


@dataclass(eq=False)
class BackupJob:
    """Does the runs that its series had when the job was made. The files of all are recorded, or of none."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories
    wall_s: Callable[[], float]
    wake: Callable[[], None]  # has the loop look at `stopped`
    term: int
    group: Sequence[BackupSeries]
    stopped: set[tuple[str, str]] = field(default_factory=set)  # the copies, by name and node, whose tasks must not run
    _parts: Sequence[_Part] = ()
    _blocked: Blocked | str | None = None

    def __post_init__(self) -> None:
        self._id = job_id(self.group[0])
        self._node_id = self.group[0].spec.node_id

    async def run(self) -> None:
        """Work, and commit the outcome."""
        timeout_s = max(series.run.policy.timeout.seconds for series in self.group)
        await change_series(self.store, self.term, [series.id for series in self.group], self._count_attempt)
        why = ""
        reason = ERROR_REASON_UNSPECIFIED
        try:
            async with asyncio.timeout(timeout_s) as limit:
                await self._take(limit)
        except TimeoutError:
            why = f"The backup took more than {duration(timeout_s)}; check the target, or raise 'timeout' in x-backup."
        except BackupError as error:
            why = str(error)
        except (ManagerError, ResticError) as error:
            why = str(error)
            reason = error.reason
        await commit(self.store, self.term, partial(self._end, why, reason=reason))

    async def _take(self, limit: asyncio.Timeout) -> None:
        if self.group[0].run.attempts >= _MAX_ATTEMPTS:
            raise BackupError(f"The leader changed {_MAX_ATTEMPTS} times during the backup; check the managers.")
        targets = [await self._ready_target(series) for series in self.group]
        await self._await_budgets(limit)
        now_ns = ns(self.store.clock.read().now)
        sources = {series.id: source_of(self.store.snapshot, series, now_ns) for series in self.group}
        await self._stop_tasks()
        taken_s = int(self.wall_s())
        pairs = zip(self.group, targets, strict=True)
        parts = self._parts = [_Part(series, target, sources[series.id], taken_s) for series, target in pairs]
        for part in parts:
            if may_add_files(part.series.run.policy):
                await self._store_database(part)
            else:
                part.request = self._request(part)
        await self._store_requested([part for part in parts if part.request])
        self.stopped = set()
        self.wake()
        for part in parts:
            if part.record:
                await self._confirm(part, part.record)

    async def _store_database(self, part: _Part) -> None:
        """Store a database's dump, and request its files if that is not enough. A failure concerns no other part."""
        try:
            request = self._request(part)
            if not request.HasField("dump"):
                part.request = request
                return
            stored = await self._store_once_connected(request)
            dump = self._record(part, request, stored)
            await self._confirm(part, dump)
        except UnavailableError:
            raise
        except (BackupError, ManagerError, ResticError) as error:
            if not part.series.run.policy.database_is_guessed:
                part.error = str(error)
                part.reason = ERROR_REASON_UNSPECIFIED if isinstance(error, BackupError) else error.reason
                return
            part.remarks = [f"It has the files, as no dump could be made. {error}"[:MAX_PROBLEM_LENGTH]]
        else:
            dump.database = part.series.run.policy.database
            part.dump = dump
            # A recipe warns only of what its dump lacks. And nobody has said that a guessed database is all there is.
            if not (dump.warnings or part.series.run.policy.database_is_guessed):
                return
            dump.is_partial = True
            if lacks_data(dump):
                dump.lacks_data = True
            if dump.warnings:
                part.remarks = [f"It has the files, and snapshot {dump.snapshot_id} has the dump.", *dump.warnings]
        part.request = self._request(part, as_files=True)

    async def _store_requested(self, parts: Sequence[_Part]) -> None:
        """Store what these parts request. A stop lasts as long as this job, but a pause ends with its call."""
        pauses = any(part.request.pause_task_ids for part in parts if part.request)
        joined = [part for part in parts if part.request and (pauses or part.request.of_one_moment)]
        alone = [[part] for part in parts if part not in joined]
        for batch in filter(None, [*alone, joined]):
            requests = [part.request for part in batch if part.request]
            request = in_one_pause(requests)
            unpaused = ""
            if request.of_one_moment:
                view = self.store.snapshot
                unpaused = why_not_paused(view, [ready_copy(view, part.series) for part in batch])
            if unpaused:
                del request.writer_task_ids[:]
            first = await self._store_once_connected(request)
            snapshots = iter((first, *first.together))
            for part, asked in zip(batch, requests, strict=True):
                stored = next(snapshots, StoredSnapshot())
                part.record = self._record(part, asked, stored)
                if asked.of_one_moment:
                    note_torn(part.record, unpaused or stored.why_torn or first.why_torn)
                if len(parts) > 1:
                    part.record.moment_id = part.series.run.moment_id
                if asked.of_one_moment and part.series.run.policy.database:
                    self._note_files_of_database(part, part.record, batch)
                if stored.HasField("other_folder"):
                    await self._note_other_folder(part.series, part.record, stored.other_folder)

    def _note_files_of_database(self, part: _Part, record: BackupRecord, batch: Sequence[_Part]) -> None:
        record.warnings[:] = [*part.remarks, *record.warnings]
        if part.dump:
            record.dump_id = part.dump.snapshot_id
        why = self._why_files_fall_short(part, batch)
        has_whole_dump = part.dump is not None and not part.dump.lacks_data
        policy = part.series.run.policy
        if has_whole_dump and (why or not files_have_all_rows(policy.database)):
            record.database = policy.database
        elif why:
            record.is_torn = True
            record.doubts.append(why)
        if has_whole_dump and record.is_torn and policy.database_is_guessed:
            word = label(BackupPolicy.Database, policy.database)
            record.doubts.append(f"Its dump is whole, and 'x-backup: {word}' would store only that.")

    def _why_files_fall_short(self, part: _Part, batch: Sequence[_Part]) -> str:
        """Say why a database cannot come back from these files alone; empty if it can."""
        view = self.store.snapshot
        covered = ready_copy(view, part.series)
        if part.series.run.policy.database == BackupPolicy.DATABASE_REDIS and writers_of(view, covered):
            return "Without a dump, it lacks what Redis has only in its memory; for a cache, write 'x-backup: false'."
        left_out = data_left_out(view, covered, {name_of(other.series) for other in batch})
        return f"The database also writes {left_out[0]}, which was not stored at the same moment." if left_out else ""

    async def _note_other_folder(self, series: BackupSeries, record: BackupRecord, found: FoundData) -> None:
        """Mark the backup with the folder that was read. A disk can be unmounted while its tasks keep their files."""
        if record.copy.id:
            record.copy.id = found.id[:MAX_PROBLEM_LENGTH]
        found.name = name_of(series)

        def note(view: View, changes: ChangeSetBuilder) -> None:
            for volume in answered(view, self._node_id, [found]) if self._node_id in view.nodes else ():
                changes.update(volume)

        await commit(self.store, self.term, note)

    async def _confirm(self, part: _Part, record: BackupRecord) -> None:
        """Refuse a snapshot that only its node sees."""
        series, target = part.series, part.target
        if not await self.repositories.has_snapshot(target, series.spec.repository, record.snapshot_id):
            raise BackupError(
                f"Node {series.spec.node_name} wrote the backup to another place than the leader sees as the target "
                f"{name_of(target)}; mount the same shared storage on every node."
            )

    async def _ready_target(self, series: BackupSeries) -> BackupTarget:
        policy = series.run.policy
        if (target := target_of(self.store.snapshot, policy)) is None:
            raise BackupError("Its target was removed; add it again, or name another one.")
        if target.is_unread:
            raise BackupError(
                f"The target {name_of(target)} may have newer backups, and cannot be read; have an admin check it."
            )
        await unlock_after_former_leader(self.repositories, target, series)
        if any(record.target_id == target.id for record in (*series.records, *series.lost)):
            await self.repositories.require_repository(target, series.spec.repository)
        else:
            await self.repositories.ensure_repository(target, series.spec.repository)
        return target

    def _request(self, part: _Part, *, as_files: bool = False) -> StoreSnapshotRequest:
        request = store_request(self.store.snapshot, part.series, as_files=as_files)
        request.repository.CopyFrom(self.repositories.node_repository(part.target, part.series.spec.repository))
        return request

    def _record(self, part: _Part, request: StoreSnapshotRequest, stored: StoredSnapshot) -> BackupRecord:
        series, target = part.series, part.target
        known = {record.snapshot_id for record in (*series.records, *series.expired, part.dump) if record}
        if not _SNAPSHOT_ID.fullmatch(stored.id) or stored.id in known:
            raise BackupError(f"Node {series.spec.node_name} names no new snapshot; read its log.")
        if target.id not in self.store.snapshot.backup_targets:
            raise BackupError("Its target was removed meanwhile; run it again.")
        copy = copy_on(self.store.snapshot.named(VOLUME, name_of(series)), series.spec.node_id)
        record = BackupRecord(
            snapshot_id=stored.id,
            target_id=target.id,
            taken_s=part.taken_s,
            ended_s=int(self.wall_s()),
            size_bytes=stored.size_bytes,
            added_bytes=stored.added_bytes,
            is_dump=request.HasField("dump"),
            node_name=series.spec.node_name,
            hostnames=dict(copy.hostnames) if copy and not request.HasField("dump") else {},
            changed_files=stored.changed_files,
            vanished_files=stored.vanished_files,
            warnings=[warning[:MAX_PROBLEM_LENGTH] for warning in stored.warnings[:_MAX_WARNINGS]],
        )
        record.MergeFrom(part.source)
        if series.run.policy.implied:
            record.is_implied = True
        return record

    async def _await_budgets(self, limit: asyncio.Timeout) -> None:
        """Wait until the tasks may rest. Replicas take turns, so the wait does not count for the backup's `limit`."""
        clock = asyncio.get_running_loop().time
        left_s = (limit.when() or 0) - clock()
        limit.reschedule(None)
        waiting_since = clock()
        while True:
            await commit(self.store, self.term, self._hold_tasks)
            if self._blocked is None:
                break
            if isinstance(self._blocked, Blocked) and self._blocked.awaits_backup:
                waiting_since = clock()
            elif clock() > waiting_since + _BUDGET_PATIENCE_S:
                if one_shot := one_shot_in_the_way(self.store.snapshot, self.group):
                    raise BackupError(f"{one_shot}. Or run the backup again later.")
                raise BackupError(f"{self._blocked}; run the backup again later, or have it ignore the budget.")
            await asyncio.sleep(_BUDGET_POLL_INTERVAL_S)
        limit.reschedule(clock() + left_s)

    def _hold_tasks(self, view: View, changes: ChangeSetBuilder) -> None:
        """Take the tasks from their budgets, or note what is in the way."""
        group = self._uncancelled(view)
        tasks = resting_tasks(view, group)
        is_forced = any(series.run.ignores_budget for series in group)
        unless_forced = None if is_forced else (first_start_in_the_way(view, group) or blocked(view, tasks))
        self._blocked = one_shot_in_the_way(view, group) or unless_forced
        waiting_for = str(self._blocked or "")[:MAX_PROBLEM_LENGTH]
        services = [] if self._blocked else charged(view, tasks)
        for service in services:
            changes.update(service)
        for series in group:  # a former leader's hold ends too, or two backups could wait for each other
            if series.run.holds_tasks != bool(services) or series.run.waiting_for != waiting_for:
                series.run.holds_tasks = bool(services)
                series.run.waiting_for = waiting_for
                changes.update(series)

    async def _stop_tasks(self) -> None:
        stopping = [series for series in self.group if series.run.policy.consistency == BackupPolicy.CONSISTENCY_STOP]
        names = [name_of(ready_copy(self.store.snapshot, series).volume) for series in stopping]
        self.stopped = {(name, self._node_id) for name in names}
        self.wake()
        while not all(map(self._is_at_rest, names)):  # noqa: ASYNC110 - it lasts only while the tasks stop
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _is_at_rest(self, name: str) -> bool:
        view = self.store.snapshot
        volume = view.named(VOLUME, name)
        if volume is None or view.node_is_gone(self._node_id):
            raise BackupError("The data or their node went away while the tasks stopped; check the node.")
        return self._node_id in volume.stopped_for and not tasks_with(view, name, self._node_id)

    # The node

    async def _store_once_connected(self, request: StoreSnapshotRequest) -> StoredSnapshot:
        clock = asyncio.get_running_loop().time
        deadline = clock() + _CONNECT_S
        while True:
            try:
                return await self._store_snapshot(request)
            except UnavailableError:
                if clock() > deadline or self.store.snapshot.node_is_gone(self._node_id):
                    raise
            await asyncio.sleep(1)

    async def _store_snapshot(self, request: StoreSnapshotRequest) -> StoredSnapshot:
        node = NodeLine(self.store.snapshot, self.nodes, self._node_id)
        try:
            async with aclosing(node.answers("StoreSnapshot", request, SnapshotProgress)) as answers:
                while True:
                    progress = await anext(answers)
                    if progress.is_complete:
                        return progress.snapshot
        except SilentNodeError as error:
            why = f"Node {node.name} stopped answering before the backup was complete; check it."
            raise BackupError(why) from error

    # The state

    def _uncancelled(self, view: View) -> list[BackupSeries]:
        """Return copies of the series that still have this job's runs."""
        stored = filter(None, (view.backup_series.get(series.id) for series in self.group))
        return [copy_of(series) for series in stored if job_id(series) == self._id]

    def _count_attempt(self, series: BackupSeries) -> None:
        if job_id(series) == self._id:
            series.run.attempts += 1

    def _end(self, why: str, view: View, changes: ChangeSetBuilder, *, reason: "ErrorReason.ValueType") -> None:
        """End the runs that were not cancelled meanwhile; with a reason, as failed."""
        group = self._uncancelled(view)
        parts = {part.series.id: part for part in self._parts}
        dumps = {key: copy_of(part.dump) for key, part in parts.items() if part.dump}
        records = {key: copy_of(part.record) for key, part in parts.items() if part.record}
        for series in group:
            if dump := dumps.get(series.id):
                note_doubts([series], {series.id: dump})
                if record := records.get(series.id):  # the files have no better data than their dump
                    record.doubts.extend([doubt for doubt in dump.doubts if doubt not in record.doubts])
        if not why:
            note_doubts([series for series in group if series.id in records], records)
        for series in group:
            part, dump, record = parts.get(series.id), dumps.get(series.id), records.get(series.id)
            if dump and not dump.is_partial:
                self._add(succeed, view, series, dump)
                continue
            if dump:
                self._add(add_record, view, series, dump)
            if part and part.error:
                fail(series, part.error, int(self.wall_s()), part.reason)
            elif record and not why and not _hides_dump(series, dump, record):
                self._add(succeed, view, series, record)
            else:
                self._fail(series, record, why, reason)
        keep_whole_moments(view, group)
        for series in group:
            changes.update(series)

    def _add(self, add: Callable[..., None], view: View, series: BackupSeries, record: BackupRecord) -> None:
        target = view.backup_targets.get(record.target_id, BackupTarget())
        only_implied = series.run.policy.implied and not has_cluster_default(view)
        add(series, record, zone_of, target.spec.min_age_s, only_implied=only_implied)

    def _fail(
        self, series: BackupSeries, record: BackupRecord | None, why: str, reason: "ErrorReason.ValueType"
    ) -> None:
        doubts = record.doubts if record else ()
        why = why or " ".join(["Its dump lacks something, and its files cannot make up for that.", *doubts])
        fail(series, why, int(self.wall_s()), reason)
        if record:  # half a moment is no backup
            record.doubts.append("It is a part of a backup that failed.")
            series.expired.append(record)


def _hides_dump(series: BackupSeries, dump: BackupRecord | None, files: BackupRecord) -> bool:
    """Say whether doubtful files would keep an automatic restore from taking the dump before them."""
    is_automatic = series.run.policy.HasField("restore_after")
    return is_automatic and dump is not None and not dump.doubts and bool(files.doubts)
