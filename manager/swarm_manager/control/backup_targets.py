"""The places that backups go to. A target is tested before the state takes it."""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable

from google.protobuf.empty_pb2 import Empty
from swarm_api import backup_targets_pb2 as api
from swarm_api.backup_state_pb2 import BackupOutcome, BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget, WantedCheck
from swarm_api.defaults import MAX_BACKUP_TARGETS, MIN_PASSPHRASE_LENGTH
from swarm_api.ids import new_id
from swarm_api.kinds import BACKUP_TARGET, name_of, redacted
from swarm_api.naming import name_error
from swarm_api.restic.errors import ResticError
from swarm_api.restic.targets import STATE_REPOSITORY, TargetError, foreign_settings, repository_in
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.backup_repositories import prepare_target
from swarm_manager.control.pasted import tidied
from swarm_manager.control.writes import write
from swarm_manager.core.backups.checks import checked_targets
from swarm_manager.core.backups.policies import covered_copies, is_restoring, target_of
from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.retention import DEFAULT_MIN_AGE_S
from swarm_manager.core.overview.backups import target_failures
from swarm_manager.core.rehearsal import REHEARSAL, is_rehearsal, why_read_only
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import AlreadyExistsError, BadRequestError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import find, first_few
from swarm_manager.store.managers import cluster_of

_LONGEST_AGE_DAYS = 3650


class BackupTargetRpcs(ServicerBase):
    """Every RPC of backup_targets.proto."""

    def __init__(self, store: Store, prepare: Callable[[BackupTarget, View], Awaitable[None]] = prepare_target) -> None:
        super().__init__(store)
        self._prepare = prepare
        self._testing = asyncio.Lock()  # two that make one repository would damage it

    async def AddBackupTarget(self, request: api.AddBackupTargetRequest) -> api.AddBackupTargetResponse:
        """Test a target and store it. The leader's loop then sends the state there."""
        target = BackupTarget(id=new_id(), spec=tidied(request.spec), credentials=tidied(request.credentials))
        target.credentials.seed = secrets.token_bytes(32)
        if not target.spec.HasField("min_age_s"):
            target.spec.min_age_s = DEFAULT_MIN_AGE_S

        def decide(view: View, changes: ChangeSetBuilder) -> api.AddBackupTargetResponse:
            target.state.wanted_index = view.index + 1
            changes.create(_checked(view, target))
            return api.AddBackupTargetResponse(target=redacted(target))

        async with self._testing:
            await self._test(request.request_id, lambda view: _checked(view, target))
            return await write(self._store, request, api.AddBackupTargetResponse, decide)

    async def ListBackupTargets(self, request: api.ListBackupTargetsRequest) -> api.ListBackupTargetsResponse:
        """Return targets without their credentials."""
        view = await self._store.read()
        named = [find(view, BACKUP_TARGET, name) for name in set(request.names)]
        targets = sorted(named or view.backup_targets.values(), key=name_of)
        response = api.ListBackupTargetsResponse(targets=map(redacted, targets))
        failures = target_failures(view)
        for target in response.targets:
            if target.id in failures:
                target.failure = failures[target.id]
        return response

    async def UpdateBackupTarget(self, request: api.UpdateBackupTargetRequest) -> api.UpdateBackupTargetResponse:
        """Test new settings and store them. The leader's loop then sends the state there."""
        change = tidied(request)

        def decide(view: View, changes: ChangeSetBuilder) -> api.UpdateBackupTargetResponse:
            target = _updated(view, change)
            target.state.wanted_index, target.state.error, target.state.failed_s = view.index + 1, "", 0
            for image in target.images:
                if not image.snapshot_id:
                    image.error, image.failed_s = "", 0
            if target.read_only and not is_rehearsal(view):
                target.state.error = why_read_only(target)
            changes.update(target)
            return api.UpdateBackupTargetResponse(target=redacted(target))

        async with self._testing:
            await self._test(request.request_id, lambda view: _updated(view, change))
            return await write(self._store, request, api.UpdateBackupTargetResponse, decide)

    async def RemoveBackupTarget(self, request: api.RemoveBackupTargetRequest) -> api.RemoveBackupTargetResponse:
        """Forget a target and its records. What is stored there stays."""

        def decide(view: View, changes: ChangeSetBuilder) -> api.RemoveBackupTargetResponse:
            target = find(view, BACKUP_TARGET, request.name)
            if not request.force:
                _refuse_needed(view, target)
            _forget_records(view, target, changes)
            changes.delete(target)
            return api.RemoveBackupTargetResponse()

        return await write(self._store, request, api.RemoveBackupTargetResponse, decide)

    async def _test(self, request_id: str, wanted: Callable[[View], BackupTarget]) -> None:
        view = await self._store.read()
        if view.requests.get(request_id) is not None:
            return
        try:
            await self._try(wanted(view), view)
        except TargetError as error:
            raise BadRequestError(str(error)) from error
        except ResticError as error:
            raise RefusedError(str(error)) from error

    async def _try(self, target: BackupTarget, view: View) -> None:
        try:
            await self._prepare(target, view)
        except (ResticError, RefusedError) as error:
            await self._note_failure(target, str(error))
            raise

    async def _note_failure(self, tested: BackupTarget, why: str) -> None:
        """Make it a problem that a target's stored settings have failed, until a copy of the state arrives there."""

        def decide(view: View, changes: ChangeSetBuilder) -> Empty:
            stored = view.backup_targets.get(tested.id)
            is_in_use = stored is not None and not (stored.read_only or stored.is_unread)
            if stored and is_in_use and (stored.spec, stored.credentials) == (tested.spec, tested.credentials):
                changed = copy_of(stored)
                changed.state.error, changed.state.failed_s = why, int(time.time())
                changes.update(changed)
            return Empty()

        await write(self._store, Empty(), Empty, decide, is_audited=False)


def _checked(view: View, target: BackupTarget) -> BackupTarget:
    if (problem := name_error(name_of(target), "backup target")) is not None:
        raise BadRequestError(problem)
    if is_rehearsal(view) and not target.read_only:
        raise RefusedError(REHEARSAL)
    repository_in(target.spec, target.credentials, STATE_REPOSITORY)
    passphrase = target.credentials.passphrase
    if len(passphrase) < MIN_PASSPHRASE_LENGTH or not passphrase.isprintable():
        raise BadRequestError(
            f"The passphrase must be one line of at least {MIN_PASSPHRASE_LENGTH} characters; choose another."
        )
    if target.spec.min_age_s > _LONGEST_AGE_DAYS * 86400:
        raise BadRequestError(f"The minimum age is too long; give at most {_LONGEST_AGE_DAYS} days.")
    others = [other for other in view.backup_targets.values() if other.id != target.id]
    for other in others:
        if name_of(other) == name_of(target) or other.spec.url.rstrip("/") == target.spec.url.rstrip("/"):
            raise AlreadyExistsError(
                f"The backup target {name_of(other)} at {other.spec.url} exists already; update it, or choose another "
                "name and place."
            )
    if len(others) >= MAX_BACKUP_TARGETS:
        raise RefusedError(f"A cluster can have {MAX_BACKUP_TARGETS} backup targets; remove one first.")
    return target


def _updated(view: View, request: api.UpdateBackupTargetRequest) -> BackupTarget:
    stored = find(view, BACKUP_TARGET, request.spec.annotations.name)
    if request.credentials.passphrase not in ("", stored.credentials.passphrase) or request.credentials.seed:
        raise RefusedError("A target keeps its passphrase, which opens all that is stored there; add another target.")
    target = copy_of(stored)
    for field in foreign_settings(request.spec.url or stored.spec.url):
        setattr(target.spec if hasattr(target.spec, field) else target.credentials, field, "")
    target.spec.MergeFrom(request.spec)
    target.spec.annotations.name = name_of(stored)
    target.credentials.MergeFrom(request.credentials)
    if request.spec.url and not is_rehearsal(view):
        target.read_only = False
    if target.read_only and not request.spec.url and (target == stored or request.check or request.repair):
        raise RefusedError(REHEARSAL if is_rehearsal(view) else why_read_only(target))
    if target.spec.url != stored.spec.url or request.repair:
        target.state.repository_id = ""  # the next copy of the state notes the one that has passed the test
    if request.check or request.repair:
        target.wanted_check.CopyFrom(WantedCheck(index=view.index + 1, asked_s=int(time.time()), repair=request.repair))
    return _checked(view, target)


def _refuse_needed(view: View, target: BackupTarget) -> None:
    users = {
        name_of(series)
        for series in view.backup_series.values()
        if any(record.target_id == target.id for record in (*series.records, *series.lost))
    }
    for covered in covered_copies(view):
        if covered.policy is not None and not covered.is_implied and target_of(view, covered.policy) == target:
            users.add(name_of(covered.volume))
    if cluster_of(view).spec.backup.target == name_of(target):
        users.add("the cluster's default")
    if users:
        raise RefusedError(
            f"The target {name_of(target)} has or gets the backups of {first_few(sorted(users))}",
            Remedy(
                action="Force the removal to forget them; only plain restic can then read them.",
                cli="--force forgets them, and only plain restic can then read them",
                rpc="RemoveBackupTarget",
                target=name_of(target),
                field="force",
            ),
        )


def _forget_records(view: View, target: BackupTarget, changes: ChangeSetBuilder) -> None:
    sent_there = {
        covered.series.id
        for covered in covered_copies(view)
        if covered.series and covered.policy and target_of(view, covered.policy) == target
    }
    for series in view.backup_series.values():
        changed = copy_of(series)
        for field in ("records", "expired", "lost"):
            before, after = getattr(series, field), getattr(changed, field)
            del after[:]
            after.extend(record for record in before if record.target_id != target.id)
        is_written = series.HasField("run") and target_of(view, series.run.policy) == target
        is_tested = series.test.id and not series.test.is_default
        if is_written or (changed != series and (is_restoring(series) or is_tested)):
            raise RefusedError(f"A backup or restore of {name_of(series)} is under way; wait for its end.")
        if changed != series:
            changed.test.id = ""  # a default test gives way
            if checked_targets(view, changed):
                changed.check.ended_s = 0  # its findings may be of these targets, and stand until it is repeated
            else:
                changed.ClearField("check")
            if not changed.expired:
                changed.prune_error = ""
            if _is_failed_restore_over(series, changed):
                changed.ClearField("restore")
        if series.last.target_failed and series.id in sent_there:  # the next target is not to blame
            changed.last.CopyFrom(BackupOutcome(run_id=series.last.run_id, ended_s=series.last.ended_s))
        if changed != series:
            changes.update(changed)


def _is_failed_restore_over(before: BackupSeries, after: BackupSeries) -> bool:
    """Say whether a failed restore has left whole data, and its backup is forgotten or a later one was taken."""
    restore = before.restore
    if restore.phase != restore.PHASE_FAILED or lacks_dump(before):
        return False
    is_forgotten = all(record.snapshot_id != restore.snapshot_id for record in after.records)
    return is_forgotten or any(record.taken_s >= restore.ended_s for record in before.records)
