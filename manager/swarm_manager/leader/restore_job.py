"""One restore from a target (`core/backups/restores.py`), or one test restore.

Each step reads the state, asks the node for something that may be repeated, and commits the outcome. So a new leader
continues where the last one stopped.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import grpc
from google.protobuf.message import Message
from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.defaults import MAX_PROBLEM_LENGTH, MAX_PROBLEMS
from swarm_api.ids import new_id
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_backups_pb2 import (
    RestoreSnapshotRequest,
    SnapshotProgress,
    StoredSnapshot,
    TaskCommand,
    VerifySnapshotRequest,
)
from swarm_api.node_restores_pb2 import RestoreProgress, StageRestoreRequest, SwapRestoredRequest, SwapRestoredResponse
from swarm_api.restic.errors import ResticError
from swarm_api.spec._disconnect import MAX_TIMEOUT_S

from swarm_manager.core.backups.companions import (
    awaited_companion,
    borrowed_by,
    companions_of,
    note_companions,
    placed_companions,
)
from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.default_tests import RETRY_S, put_off
from swarm_manager.core.backups.loaded_volumes import placed_loaded_volumes
from swarm_manager.core.backups.loaders import loader_of, loads_live, restore_loader
from swarm_manager.core.backups.policies import covered_copies, is_restoring
from swarm_manager.core.backups.recipes import PARTIAL_LOAD
from swarm_manager.core.backups.restarts import awaited_task, unstarted_tasks
from swarm_manager.core.backups.restore_places import RestoreError, is_up
from swarm_manager.core.backups.restores import check, end, placed, stops_tasks
from swarm_manager.core.backups.runs import tasks_with
from swarm_manager.core.backups.store_request import takes_commands
from swarm_manager.core.backups.unattended import end_test
from swarm_manager.core.orchestrate.slot_data.anonymous_volumes import MAX_VOLUMES
from swarm_manager.core.orchestrate.slots.disconnects import holds_up_restore
from swarm_manager.core.orchestrate.volumes.lost_copies import tasks_given_up
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine, SilentNodeError
from swarm_manager.errors import ManagerError, NotLeaderError, OutcomeUnknownError, UnavailableError
from swarm_manager.leader.backup_job import Repositories
from swarm_manager.leader.jobs import change_series, commit
from swarm_manager.relay.mount_survey import data_on_node
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_SILENCE_S = 60.0  # a node answers every second
_TASK_TIMEOUT_S = 900.0  # for tasks to stop, or to get their image and start
_DISCONNECT_TIMEOUT_S = MAX_TIMEOUT_S + _TASK_TIMEOUT_S  # for tasks to stop on a node that is cut off
_RESTART_TIMEOUT_S = 120.0
_POLL_INTERVAL_S = 0.1
_KILLED_FIRST = 1000  # when the node runs out of memory
_ATTEMPTS = 30  # one a second: a node takes a moment to restart, or to find a new leader


@dataclass(frozen=True)
class RestoreJobs:
    """Does the restores and tests of one term."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories
    wall_s: Callable[[], float]
    term: int

    async def restore(self, restore_id: str) -> None:
        """Work until the restore has ended."""
        attempts = 0
        while group := self._group(restore_id):
            try:
                await self._step(group)
            except (NotLeaderError, OutcomeUnknownError):
                raise
            except (RestoreError, ManagerError, ResticError) as error:
                attempts += 1
                if isinstance(error, UnavailableError) and attempts < _ATTEMPTS:
                    await asyncio.sleep(1)
                else:
                    await self._change(group, partial(self._fail, str(error)))

    async def test(self, series: BackupSeries) -> None:
        """Have a node read the backup: the one with the data if it is up, as it may know them anyway."""
        if series.test.is_default:
            await self._default_test(series)
            return
        for _ in range(_ATTEMPTS):
            view, why = self.store.snapshot, ""
            node_id = series.spec.node_id
            if view.node_is_gone(node_id):
                node_id = self.store.raft.node_id
            was_loaded = False
            try:
                was_loaded = await self._test_on(node_id, series)
            except (RestoreError, ManagerError, ResticError) as error:
                why = str(error)[:MAX_PROBLEM_LENGTH]
                if isinstance(error, UnavailableError):
                    await asyncio.sleep(1)
                    continue
            break

        def note(current: BackupSeries) -> None:
            if current.test.id == series.test.id:
                end_test(current, int(self.wall_s()), why, was_loaded=was_loaded)

        await change_series(self.store, self.term, [series.id], note)

    async def _default_test(self, series: BackupSeries) -> None:
        """Try once. Only the node's refusal is a result: anything else says nothing of the dump."""
        why, was_loaded, is_obstacle = "", False, False
        try:
            was_loaded = await self._test_on(series.spec.node_id, series)
        except (RestoreError, ManagerError, ResticError) as error:
            why, answer = str(error)[:MAX_PROBLEM_LENGTH], error.__cause__
            is_obstacle = not isinstance(answer, StatusError) or answer.code != grpc.StatusCode.FAILED_PRECONDITION

        def note(current: BackupSeries) -> None:
            if current.test.id != series.test.id:
                return
            if is_obstacle:
                current.test.obstacle = why
            else:
                end_test(current, int(self.wall_s()), why, was_loaded=was_loaded)
            put_off(current.test, int(self.wall_s()), RETRY_S)

        await change_series(self.store, self.term, [series.id], note)

    async def _test_on(self, node_id: str, series: BackupSeries) -> bool:
        """Say whether a dump was loaded. Only the node with the data is known to suit their service."""
        view = self.store.snapshot
        read = self._reading(series, series.test.id, series.test.snapshot_id)
        loader = loader_of(view, series, node_id)
        if loader is None or not read.snapshot.is_dump or node_id != series.spec.node_id:
            await self._verify(node_id, read)
            return False
        task_id = new_id()
        request = StageRestoreRequest(id=read.id, is_test=True, loaders=[loader.as_sent(view, task_id)])
        request.loaders[0].task.spec.container.env.append("SWARM_TEST_RESTORE=1")  # a replica must start alone
        if series.test.is_default:
            request.is_default_test = True
            request.loaders[0].task.spec.container.oom_score_adj = _KILLED_FIRST
        part = request.parts.add(volume=name_of(series))
        part.MergeFrom(read)
        part.load.CopyFrom(loader.command(task_id))
        request.companions.extend(companions_of(view, loader, {part.volume}))
        await self._stage(node_id, request, [])
        return True

    def _group(self, restore_id: str) -> list[BackupSeries]:
        restoring = filter(is_restoring, self.store.snapshot.backup_series.values())
        return sorted((series for series in restoring if series.restore.id == restore_id), key=name_of)

    async def _step(self, group: list[BackupSeries]) -> None:
        phase = group[0].restore.phase
        live = [series for series in group if loads_live(series.restore)]
        if phase == BackupRestore.PHASE_LOADING and not live:
            await self._await_start(group)
            return
        self._check(group)
        if phase == BackupRestore.PHASE_STOPPING:
            await self._until(group, partial(awaited_companion, group=group))
            await self._change(group, partial(note_companions, self.store.snapshot, group))
            for series in self._group(group[0].restore.id):
                await self._until(group, partial(_awaited_release, series.restore))
                await self._until(group, partial(_awaited_disconnect, series.restore), _DISCONNECT_TIMEOUT_S)
            await self._change(group, _note_copying)
        elif phase == BackupRestore.PHASE_COPYING:
            for series in live:
                await self._prove_dump(series)
            await self._copy([series for series in group if not loads_live(series.restore)])
            await commit(self.store, self.term, partial(self._place, group[0].restore.id))
        else:
            await self._load(live[0])

    def _check(self, group: list[BackupSeries]) -> None:
        for series in group:
            check(self.store.snapshot, series.restore)

    async def _until(
        self, group: list[BackupSeries], awaited: Callable[[View], str], timeout_s: float = _TASK_TIMEOUT_S
    ) -> None:
        """Wait until `awaited` names nothing. Meanwhile its sentence is the restore's message."""
        deadline = time.monotonic() + timeout_s
        while why := awaited(seen := self.store.snapshot):
            self._check(group)
            await self._change(group, partial(_note_message, why))
            while True:
                await asyncio.sleep(_POLL_INTERVAL_S)
                if time.monotonic() > deadline:
                    raise RestoreError(f"It gave up after {timeout_s / 60:.0f} minutes. {why}")
                if self.store.snapshot is not seen:
                    break

    async def _copy(self, group: list[BackupSeries]) -> None:
        if group:
            await self._stage(group[0].restore.node_id, self._staging(group), group)
            await self._change(group, _note_written)

    async def _stage(self, node_id: str, request: StageRestoreRequest, group: list[BackupSeries]) -> None:
        """Follow the node's work. The swap is committed first, so a restore that was cancelled has changed nothing."""
        shown = RestoreProgress()
        with self._line(node_id) as node:
            async with aclosing(node.answers("StageRestore", request, RestoreProgress)) as answers:
                while not (progress := await anext(answers)).is_complete:
                    if progress == shown and shown.is_staged:
                        continue
                    self._check(group)
                    if group and progress != shown:
                        await self._change(group, partial(_note_progress, progress))
                        shown = progress
                    if progress.is_staged and self._group(request.id):
                        await node.ask("SwapRestored", SwapRestoredRequest(id=request.id), SwapRestoredResponse)

    async def _prove_dump(self, series: BackupSeries) -> None:
        """Raise unless the dump is whole, and its service would not start with files that no one has asked for."""
        restore, view = series.restore, self.store.snapshot
        if not restore.replace:
            found = await data_on_node(view, self.nodes, restore.node_id, [restore.volume], _SILENCE_S)
            if any(data.id and not data.is_empty for data in found):
                node = view.name_of_node(restore.node_id)
                raise RestoreError(
                    f"Node {node} has other files in {restore.volume}; delete them, or choose another node."
                )
        request = self._reading(series, restore.id + series.id, restore.snapshot_id)
        await self._verify(restore.node_id, request, series)

    def _place(self, restore_id: str, view: View, changes: ChangeSetBuilder) -> None:
        group = self._group(restore_id)
        self._check(group)
        # A live load waits for its task anyway, and its failure is not one of the files.
        files_wait = not any(loads_live(series.restore) for series in group)
        for companion in placed_companions(view, group, changes.now):
            changes.update(companion)
        for series in map(copy_of, group):
            restore = series.restore
            for loaded in placed_loaded_volumes(view, series, iter(new_id, ""), changes.now):
                changes.update(loaded)
            if volume := placed(view, series, new_id(), changes.now):
                changes.update(volume)
                for task in tasks_given_up(view, volume, [restore.source_node_id]):
                    if task.id not in changes.followers:
                        changes.follow(task)
            if restore.volume == name_of(series):
                series.spec.node_id, series.spec.node_name = restore.node_id, view.name_of_node(restore.node_id)
            if restore.loads or (files_wait and restore.volume == name_of(series)):
                restore.phase, restore.is_written = BackupRestore.PHASE_LOADING, True
            else:
                end(restore, int(self.wall_s()))
            changes.update(series)

    async def _await_start(self, group: list[BackupSeries]) -> None:
        """End when the service runs again, as scripts use it next. The data are restored whatever happens now."""
        with suppress(RestoreError):
            await self._until(group, partial(_awaited_start, group), _RESTART_TIMEOUT_S)

        def conclude(current: BackupSeries) -> None:
            if unstarted_tasks(self.store.snapshot, current.restore):
                current.restore.warnings.append(f"The service of {name_of(current)} does not run yet; check its tasks.")
            end(current.restore, int(self.wall_s()))

        await self._change(group, conclude)

    async def _load(self, series: BackupSeries) -> None:
        why = f"Waiting for a healthy task to load the dump of {name_of(series)}."
        await self._until([series], lambda view: "" if _load_command(series, view) else why)
        if command := _load_command(series, self.store.snapshot):
            await self._change([series], partial(_note_message, f"Loading the dump of {name_of(series)}."))
            request = self._writing(series)
            request.load.CopyFrom(command)
            await self._call(series.restore.node_id, "RestoreSnapshot", request, series)
            await self._change([series], lambda current: end(current.restore, int(self.wall_s())))

    def _fail(self, why: str, series: BackupSeries) -> None:
        restore, sequel = series.restore, ""
        if restore.phase == BackupRestore.PHASE_LOADING:
            sequel = " The service may lack data until you restore again."
        elif restore.is_written:
            sequel = f" The restored files stay on {self.store.snapshot.name_of_node(restore.node_id)}."
        elif restore.is_swapping:
            sequel = " The node has either all the old files or all the restored ones."
        elif restore.is_isolated:
            sequel = f" No data were changed.{_dump_alone(series)}"
        end(restore, int(self.wall_s()), why[: MAX_PROBLEM_LENGTH - len(sequel)] + sequel)

    # Nodes and the state

    def _reading(self, series: BackupSeries, call_id: str, snapshot_id: str) -> RestoreSnapshotRequest:
        """Return the request with what a restore of this backup reads: its dump, its files, or both."""
        targets = self.store.snapshot.backup_targets
        record = next((record for record in series.records if record.snapshot_id == snapshot_id), None)
        if record is None or record.target_id not in targets:
            raise RestoreError("The backup has expired, or its target was removed; choose another backup.")
        repository = self.repositories.node_repository(targets[record.target_id], series.spec.repository)
        dump = loaded_dump(series, record)
        request = RestoreSnapshotRequest(id=call_id, repository=repository, snapshot=_snapshot_of(dump or record))
        if dump and not record.is_dump:
            request.base.CopyFrom(_snapshot_of(record))
        return request

    def _writing(self, series: BackupSeries) -> RestoreSnapshotRequest:
        restore = series.restore
        source = self.store.snapshot.backup_series.get(restore.from_series_id, series)
        request = self._reading(source, restore.id + series.id, restore.snapshot_id)
        if request.snapshot.is_dump != restore.loads:  # as when the target has lost the dump meanwhile
            raise RestoreError("The backup is no longer as it was when the restore was planned; restore again.")
        request.volume, request.replace, request.privileged = restore.volume, restore.replace, restore.privileged
        return request

    def _staging(self, group: list[BackupSeries]) -> StageRestoreRequest:
        view = self.store.snapshot
        request = StageRestoreRequest(id=group[0].restore.id, keeps_old_files=bool(group[0].restore.from_series_id))
        task_ids: dict[tuple[str, int], str] = {}  # by service and slot
        for series in group:
            part = self._writing(series)
            if series.restore.is_isolated:
                loader = restore_loader(view, series)
                if loader is None:
                    raise RestoreError(f"The service of {part.volume} was changed or removed; restore again.")
                slot = (loader.task.service_id, loader.task.slot)
                if slot not in task_ids:
                    task_ids[slot] = new_id()
                    request.loaders.append(loader.as_sent(view, task_ids[slot]))
                part.load.CopyFrom(loader.command(task_ids[slot]))
                request.borrowed.extend(sorted(borrowed_by(view, loader, {part.volume, *series.restore.companions})))
            request.parts.append(part)
            request.companions.extend(series.restore.companions)
        return request

    async def _verify(self, node_id: str, read: RestoreSnapshotRequest, *restoring: BackupSeries) -> None:
        """Have the node read all that a restore would."""
        for snapshot in (stored for stored in (read.snapshot, read.base) if stored.id):
            request = VerifySnapshotRequest(id=read.id, repository=read.repository, snapshot=snapshot)
            await self._call(node_id, "VerifySnapshot", request, *restoring)

    async def _call(self, node_id: str, method: str, request: Message, *restoring: BackupSeries) -> None:
        """Return when the node has done it."""
        with self._line(node_id) as node:
            async with aclosing(node.answers(method, request, SnapshotProgress)) as answers:
                while not (await anext(answers)).is_complete:
                    self._check(list(restoring))

    @contextmanager
    def _line(self, node_id: str) -> Iterator[NodeLine]:
        """Explain the failures of calls. UnavailableError means that it is worth asking again."""
        node = NodeLine(self.store.snapshot, self.nodes, node_id)
        try:
            yield node
        except StatusError as error:
            kind = UnavailableError if error.code == grpc.StatusCode.UNAVAILABLE else RestoreError
            raise kind(str(error)) from error
        except SilentNodeError as error:
            why = f"Node {node.name} stopped answering before it had the whole backup; check it."
            raise RestoreError(why) from error

    async def _change(self, group: list[BackupSeries], change: Callable[[BackupSeries], None]) -> None:
        def unless_cancelled(series: BackupSeries) -> None:
            if is_restoring(series) and series.restore.id == group[0].restore.id:
                change(series)

        await change_series(self.store, self.term, [series.id for series in group], unless_cancelled)


def _note_copying(series: BackupSeries) -> None:
    series.restore.phase = BackupRestore.PHASE_COPYING
    series.restore.message = "Waiting for the node to read the backup."


def _note_message(message: str, series: BackupSeries) -> None:
    series.restore.message = message[:MAX_PROBLEM_LENGTH]


def _note_progress(progress: RestoreProgress, series: BackupSeries) -> None:
    _note_message(progress.activity, series)
    series.restore.is_swapping |= progress.is_staged  # a former leader may have ordered the swap
    series.restore.warnings[:] = [warning[:MAX_PROBLEM_LENGTH] for warning in progress.warnings[:MAX_PROBLEMS]]
    if progress.is_staged:
        if series.restore.loads and any(warning.startswith(PARTIAL_LOAD) for warning in progress.warnings):
            series.restore.is_partial = True
        loaded = [volume for volume in progress.loaded_volumes if volume.dump_of == series.restore.volume]
        del series.restore.loaded_volumes[:]
        series.restore.loaded_volumes.extend(loaded[:MAX_VOLUMES])


def _note_written(series: BackupSeries) -> None:
    series.restore.is_written = True


def _awaited_release(restore: BackupRestore, view: View) -> str:
    """Say who may still have the data. Without a record no task can be stopped, and the node refuses while one runs."""
    if not view.node_is_gone(restore.source_node_id) and not is_up(view, restore.source_node_id):
        return f"Waiting for {restore.source_node_name} to connect, or to count as down."
    names = (restore.volume, *restore.companions) if stops_tasks(restore) else ()
    for name in names:
        volume = view.named(VOLUME, name)
        if volume and (restore.node_id not in volume.stopped_for or tasks_with(view, name, restore.node_id)):
            return f"Waiting for the tasks that have {name} to stop."
    return ""


def _awaited_disconnect(restore: BackupRestore, view: View) -> str:
    if any(holds_up_restore(view, task, restore) for task in view.tasks_on_node(restore.source_node_id).values()):
        return f"Waiting until {restore.source_node_name} has had the time to stop its tasks."
    return ""


def _awaited_start(group: list[BackupSeries], view: View) -> str:
    for series in group:
        if task := awaited_task(view, series.restore):
            return f"Waiting for {task.service_annotations.name} to start on the restored data."
    return ""


def _load_command(series: BackupSeries, view: View) -> TaskCommand | None:
    ready = [task for task in tasks_with(view, name_of(series), series.restore.node_id) if takes_commands(view, task)]
    if not ready:
        return None
    for covered in covered_copies(view):
        if covered.series and covered.series.id == series.id and covered.policy and covered.policy.load.command:
            for task in (task for task in ready if task.service_annotations.name == covered.service):
                command, timeout_s = covered.policy.load.command, covered.policy.timeout.seconds
                return TaskCommand(task_id=task.id, command=command, timeout_seconds=min(timeout_s, 2**31))
    return None


def _snapshot_of(record: BackupRecord) -> StoredSnapshot:
    return StoredSnapshot(id=record.snapshot_id, size_bytes=record.size_bytes, is_dump=record.is_dump)


def _dump_alone(series: BackupSeries) -> str:
    """Name the dump of a restore that loads it over files, since it may load without them."""
    for record in series.records:
        if record.snapshot_id == series.restore.snapshot_id and record.dump_id:
            return f" To load the dump without the backup's files, give --snapshot {record.dump_id}."
    return ""
