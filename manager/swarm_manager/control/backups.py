"""Lists the backups of volumes and folders, and asks for new ones."""

import time
from functools import partial
from hashlib import sha256

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backups_pb2 import (
    AcceptBackupRequest,
    AcceptBackupResponse,
    CancelBackupsRequest,
    CancelBackupsResponse,
    ListBackupsRequest,
    ListBackupsResponse,
    RunBackupsRequest,
    RunBackupsResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import BACKUP_TARGET, VOLUME, name_of, permission_noun
from swarm_api.spec.backups import MAX_KEPT, without_commands
from swarm_api.specs_pb2 import BackupPolicy, BackupRetention
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks.backup_checks import require_target
from swarm_manager.control.checks.budget_checks import refuse_over_budget
from swarm_manager.control.checks.volume_checks import refuse_busy
from swarm_manager.control.permitted import require, sees
from swarm_manager.control.writes import write
from swarm_manager.core.backups.cancelling import cancel, work_ids
from swarm_manager.core.backups.doubts import with_accepted
from swarm_manager.core.backups.first_backups import next_backup_s
from swarm_manager.core.backups.inner_volumes import inner_volumes, takes_dumps
from swarm_manager.core.backups.moments import join_runs, resting_tasks, taken_together
from swarm_manager.core.backups.policies import (
    Covered,
    covered_copies,
    series_named,
    target_of,
    with_defaults,
)
from swarm_manager.core.backups.runs import begin, current_series
from swarm_manager.core.backups.state_copies import awaits_state, lagging_target
from swarm_manager.core.backups.unattended import last_loaded_s
from swarm_manager.core.backups.unprotected import unprotected_data
from swarm_manager.core.backups.verdict import verdict_of
from swarm_manager.core.cluster.stored_images import image_backups
from swarm_manager.core.data.shown_names import backup_name, volume_name
from swarm_manager.core.data.volume_work import Work
from swarm_manager.core.rehearsal import REHEARSAL, is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.authorization import grants, sees_volumes
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few
from swarm_manager.time_zones import zone_of

_BYTES_AT_ONCE = 2**19  # a series brings all its records into the entry of the log


class BackupsRpcs(ServicerBase):
    """Every RPC of backups.proto."""

    async def ListBackups(self, request: ListBackupsRequest) -> ListBackupsResponse:
        """Return the series that the caller may see. Commands are left out, as they may hold passwords."""
        view, reply = await self._view(), ListBackupsResponse()
        names = {backup_name(view, text, sees_volumes(view)) for text in request.volumes}
        all_copies = covered_copies(view)
        chosen = [covered for covered in all_copies if not names or name_of(covered.volume) in names]
        now_s = int(time.time())
        reply.unprotected.extend(unprotected_data(view, chosen, grants(view), now_s, zone_of))
        implied = (covered for covered in chosen if covered.is_implied and _may(view, "get", covered))
        reply.implied.extend(sorted({name_of(covered.volume) for covered in implied}))
        copies = {covered.series.id: covered for covered in all_copies if covered.series}
        visible = filter(sees(view), view.backup_series.values())
        for series in sorted(visible, key=lambda series: (name_of(series), series.spec.node_name, series.id)):
            if names and name_of(series) not in names:
                continue
            covered = copies.get(series.id)
            verdict = verdict_of(view, series, covered, now_s, zone_of)
            status = reply.backups.add(
                series=series, verdict=verdict.judgement, remedy=verdict.remedy, last_good=verdict.last_good
            )
            status.loaded_s = last_loaded_s(series.test)
            status.awaits_state = awaits_state(view, series)
            if (lagging := lagging_target(view, series)) and not status.awaits_state:
                status.state_warning = (
                    f"The cluster's state did not reach {name_of(lagging)}, so a restored cluster may miss the latest "
                    f"backup of {name_of(series)}; an admin sees why with 'swarm-cli backups target ls'."
                )
            if series.HasField("run"):
                status.series.run.policy.CopyFrom(without_commands(series.run.policy))
            if covered and (policy := covered.policy):
                status.policy.CopyFrom(without_commands(policy))
                status.next_s = next_backup_s(view, covered, series, policy, zone_of)
                if target := target_of(view, policy):
                    status.policy.target = name_of(target)
        used = {record.target_id for status in reply.backups for record in status.series.records}
        reply.target_names.update({key: name_of(target) for key, target in view.backup_targets.items() if key in used})
        may_know_why = grants(view).may("get", permission_noun(BACKUP_TARGET), "")
        services = filter(sees(view), view.services.values())
        reply.images.extend(image_backups(view, services, with_errors=may_know_why))
        return reply

    async def RunBackups(self, request: RunBackupsRequest) -> RunBackupsResponse:
        """Ask the leader's loop for backups. One that is under way lacks the latest writes, so it is only named."""
        reply, step = RunBackupsResponse(), copy_of(request)
        while True:
            decide = partial(_ask_for_more, request, set(reply.run_ids))
            asked = await write(self._store, step, RunBackupsResponse, decide)
            reply.MergeFrom(asked)
            if request.volumes or not asked.run_ids:
                return reply
            if request.request_id:  # a repeated request finds the reply of each step
                step.request_id = sha256(step.request_id.encode()).hexdigest()

    async def CancelBackups(self, request: CancelBackupsRequest) -> CancelBackupsResponse:
        """End work in the state. The leader's loops then cancel its jobs, and let the tasks run again."""
        if not request.volumes:
            raise BadRequestError("The request names no volume; name at least one.")

        def decide(view: Snapshot, changes: ChangeSetBuilder) -> CancelBackupsResponse:
            reply = CancelBackupsResponse()
            names = (backup_name(view, text, sees_volumes(view)) for text in request.volumes)
            ids = {work_id for name in names for work_id in _work_named(view, name)}
            for series in map(copy_of, sorted(view.backup_series.values(), key=name_of)):
                if effects := cancel(series, ids, changes.wall_ns // SECOND_NS):
                    require(view, ["update"], VOLUME.noun, series.spec.owner)
                    changes.update(series)
                    reply.effects.extend(effects)
            return reply

        return await write(self._store, request, CancelBackupsResponse, decide)

    async def AcceptBackup(self, request: AcceptBackupRequest) -> AcceptBackupResponse:
        """Let a doubtful backup count as good. Nothing expires before the next backup."""

        def decide(view: Snapshot, changes: ChangeSetBuilder) -> AcceptBackupResponse:
            series, record = _doubtful(view, request)
            require(view, ["update"], VOLUME.noun, series.spec.owner)
            for changed in with_accepted(view, series, record):
                changes.update(changed)
            return AcceptBackupResponse(record=record)

        return await write(self._store, request, AcceptBackupResponse, decide)


def _doubtful(view: View, request: AcceptBackupRequest) -> tuple[BackupSeries, BackupRecord]:
    found: list[tuple[BackupSeries, BackupRecord]] = []
    for series in filter(sees(view), series_named(view, backup_name(view, request.volume, sees_volumes(view)))):
        if request.snapshot_id:
            found += [(series, record) for record in series.records if record.snapshot_id == request.snapshot_id]
        elif series.records:
            found.append((series, series.records[-1]))
    if not found:
        what = f"snapshot {request.snapshot_id[:64]!r}" if request.snapshot_id else "backup"
        remedy = Remedy(action="Choose a recorded one.", cli="'swarm-cli backups ls VOLUME' lists them")
        raise NotFoundError(f"There is no {what} of {request.volume[:200]!r}", remedy)
    doubtful = [(series, record) for series, record in found if record.doubts]
    if not doubtful:
        what = f"Snapshot {request.snapshot_id}" if request.snapshot_id else "The latest backup"
        remedy = Remedy(action="Choose a doubtful one.", cli="name a doubtful one with --snapshot")
        raise RefusedError(f"{what} of {request.volume} is not doubtful, so there is nothing to accept", remedy)
    if len(doubtful) > 1:
        listed = first_few([f"{record.snapshot_id} on {record.node_name}" for _, record in doubtful])
        remedy = Remedy(action="Name one of these snapshots.", cli="name one with --snapshot")
        raise RefusedError(f"Several copies of {request.volume} have a doubtful backup: {listed}", remedy)
    return doubtful[0]


def _work_named(view: View, name: str) -> set[str]:
    visible = filter(sees(view), view.backup_series.values())
    if ids := {work_id for series in visible for work_id in work_ids(series, name)}:
        return ids
    remedy = Remedy(action="Look at what is under way.", cli="'swarm-cli backups ls' shows what is")
    raise RefusedError(f"No backup, restore or test of {name[:200]!r} is under way", remedy)


def _ask_for_more(
    request: RunBackupsRequest, done: set[str], view: View, changes: ChangeSetBuilder
) -> RunBackupsResponse:
    """Ask for the series that are not `done`. A run of all may take several commits, and each checks all the rest."""
    if is_rehearsal(view):
        raise RefusedError(REHEARSAL)
    reply, size_bytes = RunBackupsResponse(), 0
    for group in _groups(view, {volume_name(view, text, sees_volumes(view)) for text in request.volumes}):
        stored = [covered.series for covered in group if covered.series]
        if any(series.id in done for series in stored):
            continue
        if request.volumes or size_bytes < _BYTES_AT_ONCE:
            _ask_for(view, changes, group, request, reply)
            size_bytes += sum(series.ByteSize() for series in stored)
        else:
            _ask_for(view, ChangeSetBuilder(), group, request, RunBackupsResponse())
    return reply


def _groups(view: View, names: set[str]) -> list[list[Covered]]:
    """Return the chosen copies, each with those of its moment."""
    chosen = set()
    for covered in _chosen(view, names):
        if names:
            refuse_busy(view, covered.volume, [covered.copy.node_id], besides=Work.BACKUP)
        chosen.add((name_of(covered.volume), covered.copy.node_id))
        if names and not (covered.policy and takes_dumps(covered.policy)):
            chosen.update((name_of(inner), covered.copy.node_id) for inner in inner_volumes(view, covered.volume))
    return [
        group
        for group in taken_together(covered_copies(view))
        if any((name_of(covered.volume), covered.copy.node_id) in chosen for covered in group)
    ]


def _ask_for(
    view: View, changes: ChangeSetBuilder, group: list[Covered], request: RunBackupsRequest, reply: RunBackupsResponse
) -> None:
    now_s = changes.wall_ns // SECOND_NS
    begun: list[BackupSeries] = []
    for covered in group:
        series = current_series(view, covered, new_id(), now_s)
        require(view, ["update"], VOLUME.noun, series.spec.owner)
        # Without a policy no one has said which backups may go.
        policy = copy_of(covered.policy or with_defaults(view, BackupPolicy(keep=BackupRetention(last=MAX_KEPT))))
        policy.target = request.target or policy.target
        require_target(view, policy, f"The backup of {name_of(series)}")
        if series.HasField("run"):
            reply.earlier.append(series.id)
            if request.ignore_budget and not series.run.ignores_budget:  # it may be waiting for the budget
                series.run.ignores_budget = True
                changes.update(series)
        else:
            begin(series, policy, covered.service, new_id(), now_s)
            series.run.ignores_budget = request.ignore_budget
            begun.append(series)
        reply.run_ids[series.id] = series.run.id
    join_runs(begun)
    if begun and request.volumes and not request.ignore_budget:  # a run of all must not fail for one service
        refuse_over_budget(view, resting_tasks(view, begun), "RunBackups", name_of(begun[0]))
    for series in begun:
        changes.update(series)


def _may(view: View, verb: str, covered: Covered) -> bool:
    return grants(view).may(verb, VOLUME.noun, current_series(view, covered, "", 0).spec.owner)


def _chosen(view: View, names: set[str]) -> list[Covered]:
    copies = covered_copies(view)
    if names:
        named = [covered for covered in copies if name_of(covered.volume) in names and _may(view, "get", covered)]
        if missing := names - {name_of(covered.volume) for covered in named}:
            if (volume := view.named(VOLUME, min(missing))) and sees(view)(volume):
                refuse_busy(view, volume)
            raise NotFoundError(
                f"No local volume or data folder named {min(missing)[:200]!r} has data",
                Remedy(action="Choose one that a task has used.", cli="'swarm-cli volume ls' lists them"),
            )
        return named
    if planned := [covered for covered in copies if covered.policy and _may(view, "update", covered)]:
        return planned
    require_target(view, BackupPolicy(), "A backup")
    raise RefusedError("No data have a backup schedule; name a volume, or add x-backup to one in its compose file.")
