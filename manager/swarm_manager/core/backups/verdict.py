"""Whether the data of a series can be relied on to come back. Lists, problems, metrics and `doctor` only show this."""

from collections.abc import Iterator
from shlex import quote
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import name_of
from swarm_api.overview_pb2 import (
    SEVERITY_BUSY,
    SEVERITY_ERROR,
    SEVERITY_NONE,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Judgement,
    Severity,
)
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.text._backup_remarks import CHOOSE_CONSISTENCY, remarks_on
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.accounting import restore_command
from swarm_manager.core.backups.default_tests import DAY_S, INTERVAL_S
from swarm_manager.core.backups.doubts import has_other_data, open_doubt
from swarm_manager.core.backups.implied import LARGE_BYTES
from swarm_manager.core.backups.policies import Covered, has_default_tests, is_restoring, target_of
from swarm_manager.core.backups.restored_state import is_behind_backups
from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.sharing import is_served_by, why_unshared
from swarm_manager.core.backups.state_copies import awaits_state
from swarm_manager.core.backups.timing import overdue_s
from swarm_manager.core.backups.unattended import last_loaded_s
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.schedule.copy_backups import last_good
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones

RESTORE_FAILED = "restore_failed"
DOUBTFUL = "backup_doubtful"
NO_TARGET = "no target"
CHECK_FAILED = "backup_check_failed"
CHECK_AGAIN = Remedy(action="Have an admin check the target.", cli="an admin runs 'swarm-cli backups target check'")
ADD_TARGET = Remedy(action="Have an admin add the target.", cli="an admin adds one with 'swarm-cli backups target add'")
ON_ONE_NODE = "backup_on_one_node"
MOVE_TARGET = Remedy(
    action="Move the target's files to storage outside the cluster that all nodes reach, or add another target.",
    cli="move its files to shared storage and mount that on every node, or use a server outside the cluster with "
    "'swarm-cli backups target add'",
)


class Fault(NamedTuple):
    """One reason why a series is not `ok`."""

    state: str
    reason: str = ""
    remedy: Remedy | None = None
    severity: "Severity.ValueType" = SEVERITY_ERROR
    kind: str = ""  # of its problem; empty: it is none, or the problem of a target
    title: str = ""  # of its problem


class Verdict(NamedTuple):
    """What is known of a series. Work that is under way changes only the judgement."""

    judgement: Judgement
    faults: list[Fault]  # the most urgent first; empty: it is ok
    last_good: BackupRecord | None

    @property
    def remedy(self) -> Remedy | None:
        """What to do about the judgement."""
        return self.faults[0].remedy if self.faults and self.judgement.severity != SEVERITY_BUSY else None


def verdict_of(view: View, series: BackupSeries, covered: Covered | None, now_s: int, zones: Zones) -> Verdict:
    """Judge a series. `covered` is its copy, unless the data are gone."""
    good = last_good(view, series)
    policy = covered.policy if covered else None
    is_rehearsal = view.cluster is not None and view.cluster.HasField("rehearsal")  # which takes no backups
    faults = [
        *_of_restore(series, good),
        *_of_partial_restore(series, good),
        *_of_later_backups(view, series, covered, good),
        *_of_latest_run(series, good),
        *_of_repository(series),
        *_of_targets(view, series, policy, good),
        *_of_schedule(view, series, None if is_rehearsal else covered, good, now_s, zones),
        *_of_place(view, series, good),
        *_of_size(series, policy),
        *_of_loads(view, series, policy, good, now_s),
    ]
    return Verdict(_judgement(view, series, faults, good), faults, good)


def _judgement(view: View, series: BackupSeries, faults: list[Fault], good: BackupRecord | None) -> Judgement:
    if is_restoring(series):
        return Judgement(severity=SEVERITY_BUSY, state="restoring", reason=series.restore.message)
    if series.HasField("run"):
        return Judgement(severity=SEVERITY_BUSY, state="running" if series.run.attempts else "queued")
    if faults:
        return Judgement(severity=faults[0].severity, state=faults[0].state, reason=faults[0].reason)
    if awaits_state(view, series):
        return Judgement(
            severity=SEVERITY_BUSY, state="running", reason="The cluster's state follows it to the target."
        )
    return Judgement(severity=SEVERITY_OK, state="ok", reason=" ".join(remarks_on(good)) if good else "")


def _of_restore(series: BackupSeries, good: BackupRecord | None) -> Iterator[Fault]:
    restore, name = series.restore, quote(name_of(series))
    is_latest = good is None or good.snapshot_id == restore.snapshot_id or good.taken_s < restore.ended_s
    has_failed = restore.phase == restore.PHASE_FAILED and is_latest and not restore.was_cancelled
    if not (has_failed or lacks_dump(series)):
        return
    reason = restore.message
    if lacks_dump(series):
        reason = f"The service may lack its data, and scheduled backups wait. {reason}".rstrip()
    remedy = Remedy(
        action="Remove the cause and restore again, or take a backup if the data are right as they are.",
        cli=f"'swarm-cli backups ls {name}' lists what can be restored",
    )
    yield Fault("restore failed", reason, remedy, kind=RESTORE_FAILED, title=f"The restore of {_place(series)} failed")


def _of_partial_restore(series: BackupSeries, good: BackupRecord | None) -> Iterator[Fault]:
    """Report what a load has left out, until the next good backup. No one watches an automatic restore."""
    restore = series.restore
    is_in_place = restore.phase == restore.PHASE_DONE and restore.volume == name_of(series)
    if restore.is_partial and is_in_place and (good is None or good.taken_s < restore.ended_s):
        remedy = Remedy(
            action="Create what is missing, and take a backup.",
            cli=f"create what is missing, and run 'swarm-cli backups run {quote(name_of(series))}'",
        )
        title = f"The restore of {_place(series)} is incomplete"
        yield Fault("restore incomplete", " ".join(restore.warnings), remedy, kind=RESTORE_FAILED, title=title)


def _of_later_backups(
    view: View, series: BackupSeries, covered: Covered | None, good: BackupRecord | None
) -> Iterator[Fault]:
    if covered is None or good is None or is_restoring(series) or not is_behind_backups(view, covered):
        return
    remedy = Remedy(
        action="Restore that backup, or take one of these data and accept it.",
        cli=f"run '{restore_command(view, series)}'",
    )
    reason = f"They lack what was written elsewhere. {_age(good)}"
    title = f"The data of {_place(series)} are behind their backups"
    yield Fault("older data", reason, remedy, kind="backup_newer", title=title)


def _of_latest_run(series: BackupSeries, good: BackupRecord | None) -> Iterator[Fault]:
    subject = f"The backup of {_place(series)}"
    if series.last.error:
        reason = f"{series.last.error.rstrip('.')}. {_age(good)}"
        yield Fault("failed", reason, _again("run", series), kind="backup_failed", title=f"{subject} failed")
    if record := open_doubt(series):
        reason = " ".join([*record.doubts, _age(good)])
        remedy = Remedy(
            action="Look at the data. Accept the backup if they are right; else repair or restore them.",
            cli=f"if the data are right, run 'swarm-cli backups accept {quote(name_of(series))}'; if not, restore them",
            rpc="AcceptBackup",
            target=name_of(series),
        )
        if record.is_torn:  # the next one would be torn, too
            remedy = Remedy(action=f"In its compose file, {CHOOSE_CONSISTENCY}.", cli=CHOOSE_CONSISTENCY)
        yield Fault("doubtful", reason, remedy, kind=DOUBTFUL, title=f"{subject} is doubtful")


def _of_repository(series: BackupSeries) -> Iterator[Fault]:
    place = _place(series)
    if series.check.error:
        title = f"The repository of {place} failed its check"
        yield Fault("check failed", series.check.error, CHECK_AGAIN, kind=CHECK_FAILED, title=title)
    if series.test.error:
        title = f"The test restore of {place} failed"
        yield Fault("test failed", series.test.error, _again("test", series), kind="backup_test_failed", title=title)
    if series.prune_error:
        title = f"Expired backups of {place} cannot be deleted"
        remedy = _again("run", series)
        yield Fault("cannot prune", series.prune_error, remedy, SEVERITY_WARNING, "backup_prune_failed", title)


def _of_targets(
    view: View, series: BackupSeries, policy: BackupPolicy | None, good: BackupRecord | None
) -> Iterator[Fault]:
    """Judge the targets of the next backup and of the last good one. Only admins may read a target's error."""
    planned = target_of(view, policy) if policy else None
    if policy and planned is None:
        title = f"No backup of {_place(series)} is made"
        yield Fault(NO_TARGET, "The cluster has no target for it.", ADD_TARGET, kind="backup_failed", title=title)
    used = view.backup_targets[good.target_id] if good else None
    failing = (target for target in (planned, used) if target and (target.state.error or target.check.error))
    for name in sorted(set(map(name_of, failing))):
        remedy = Remedy(action="Have an admin check it.", cli="an admin sees why with 'swarm-cli backups target ls'")
        yield Fault("target failing", f"The target {name} is out of reach or damaged.", remedy)


def _of_place(view: View, series: BackupSeries, good: BackupRecord | None) -> Iterator[Fault]:
    """Judge whether the last good backup outlives its node. A folder that is not shared is its target's problem."""
    if good is None:
        return
    target = view.backup_targets[good.target_id]
    if why_unshared(view, target):
        reason = f"No second node is known to read the target {name_of(target)}."
        yield Fault("on one node", reason, MOVE_TARGET, SEVERITY_WARNING)
    elif is_served_by(view, target, series.spec.node_id):
        reason = f"The server of the target {name_of(target)} is the node that has the data."
        title = f"The backups of {_place(series)} would be lost with that node"
        yield Fault("on one node", reason, MOVE_TARGET, SEVERITY_WARNING, ON_ONE_NODE, title)


def _of_schedule(
    view: View, series: BackupSeries, covered: Covered | None, good: BackupRecord | None, now_s: int, zones: Zones
) -> Iterator[Fault]:
    if covered is None or covered.policy is None:
        yield Fault("not scheduled", severity=SEVERITY_NONE)
    elif now_s >= overdue_s(series, covered.policy, zones):
        title = f"The backup of {_place(series)} is overdue"
        yield Fault("overdue", _age(good), _again("run", series), kind="backup_overdue", title=title)
    elif good is None:
        yield Fault("scheduled", severity=SEVERITY_NONE)
    elif has_other_data(series, covered.mark) and not is_behind_backups(view, covered):
        remedy = Remedy(
            action="Restore the old data, or take a backup of the new ones and accept it.",
            cli=f"'swarm-cli backups ls {quote(name_of(series))}' lists what can be restored",
        )
        yield Fault("other data", "The data were replaced after the last good backup.", remedy, SEVERITY_WARNING)


def _of_size(series: BackupSeries, policy: BackupPolicy | None) -> Iterator[Fault]:
    """Ask for a decision on large data that nobody has marked, since they may fill the target."""
    size_bytes = series.records[-1].size_bytes if series.records else 0
    if policy is None or not policy.implied or size_bytes <= LARGE_BYTES:
        return
    choice = "write 'x-backup: true' for it to keep these backups, or 'x-backup: false' to end them"
    remedy = Remedy(action=f"In its compose file, {choice}.", cli=choice)
    reason = f"It has {size(size_bytes)} and no x-backup. It is backed up meanwhile, which may fill the target."
    title = f"Nobody has decided on the backups of {_place(series)}"
    yield Fault("undecided", reason, remedy, SEVERITY_WARNING, "backup_undecided", title)


def _of_loads(
    view: View, series: BackupSeries, policy: BackupPolicy | None, good: BackupRecord | None, now_s: int
) -> Iterator[Fault]:
    """Judge a database whose dumps have never loaded, or whose default tests have been put off for over a day."""
    test = series.test
    if policy is None or not policy.database or policy.never_tested or is_rehearsal(view):
        return
    if good is None or not (good.is_dump or good.database) or test.error:
        return
    loaded_s = last_loaded_s(test)
    due_s = loaded_s + INTERVAL_S if loaded_s else series.since_s
    obstacle = test.obstacle if has_default_tests(policy) else ""
    if obstacle and now_s > due_s + DAY_S:
        title = f"The dump of {_place(series)} cannot be tested"
        yield Fault("untested", obstacle, _again("test", series), SEVERITY_WARNING, "backup_test_failed", title)
    elif not loaded_s:
        yield Fault("untested", f"No dump has been loaded yet. {obstacle}".rstrip(), severity=SEVERITY_NONE)


def _place(series: BackupSeries) -> str:
    return f"{name_of(series)} on {series.spec.node_name}"


def _age(good: BackupRecord | None) -> str:
    if good is None:
        return "There is no good backup."
    return f"The last good backup is from {Timestamp(seconds=good.taken_s).ToJsonString()}."


def _again(command: str, series: BackupSeries) -> Remedy:
    cli = f"run 'swarm-cli backups {command} {quote(name_of(series))}'"
    return Remedy(action="Remove the cause, and try again.", cli=cli)
