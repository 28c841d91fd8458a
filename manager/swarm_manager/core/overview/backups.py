"""What is wrong with backups: problems for the overview, and the data without a backup for `doctor`."""

import shlex
from collections.abc import Iterable, Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.doctor_pb2 import Check
from swarm_api.kinds import BACKUP_TARGET, VOLUME, name_of, permission_noun
from swarm_api.overview_pb2 import SEVERITY_ERROR, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.policies import Covered, covered_copies, paths_without_target
from swarm_manager.core.backups.timing import overdue_s
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones

_MAX_NAMED = 20


def backup_problems(view: View, wall_s: int, zones: Zones) -> Iterator[Finding]:
    """Yield the problems of scheduled backups. Those of other data would never end."""
    for target in view.backup_targets.values():
        if target.state.error:
            name = name_of(target)
            title = f"The backup of the cluster's state to {name} failed"
            problem = _problem("backup_failed", title, sentence(target.state.error), f"backup-target sync {name}")
            yield found(problem, Scope(permission_noun(BACKUP_TARGET), name), target.id)
    for service in view.services.values():
        if not service.pending_delete and (paths := paths_without_target(view, service.spec)):
            yield found(_without_target(name_of(service), paths), Scope(VOLUME.noun, name_of(service)), service.id)
    for covered in covered_copies(view) if view.backup_series else ():
        if (series := covered.series) and covered.policy:
            for problem in _of_series(series, is_overdue=wall_s >= overdue_s(series, covered.policy, zones)):
                yield found(problem, Scope(VOLUME.noun, series.spec.owner), series.id)


def backup_check(view: View, copies: Iterable[Covered]) -> Check:
    """Name those of a node's copies that lack a backup or a schedule, unless their file says that they need none."""
    unscheduled, waiting = [], []
    for covered in copies:
        has_backup = bool(covered.series and covered.series.records)
        # No schedule covers a volume that no service mounts.
        if (covered.policy or not covered.service) and not has_backup:
            waiting.append(name_of(covered.volume))
        elif not covered.policy and not covered.opted_out and covered.service:
            unscheduled.append(name_of(covered.volume))
    findings = []
    if unscheduled:
        first = "Set" if view.backup_targets else "Add a target with 'swarm-cli backup-target add', then set"
        findings.append(f"No backups are scheduled for {_listed(unscheduled)}.")
        findings.append(f"{first} x-backup or run 'swarm-cli backups default --target NAME'.")
    if waiting:
        first = "take" if view.backup_targets else "add a target, then take"
        findings.append(f"There is no backup yet of {_listed(waiting)}; {first} one with 'swarm-cli backups run NAME'.")
    return Check(
        subject=Check.SUBJECT_BACKUPS,
        result=Check.RESULT_WARNING if findings else Check.RESULT_OK,
        finding=" ".join(findings) or "No volume or data folder lacks a backup.",
    )


def _of_series(series: BackupSeries, *, is_overdue: bool) -> Iterator[Problem]:
    what, argument = f"{name_of(series)} on {series.spec.node_name}", shlex.quote(name_of(series))
    latest = "There is no good backup."
    if series.records:
        latest = f"The last good backup is from {Timestamp(seconds=series.records[-1].taken_s).ToJsonString()}."
    if series.last.error:
        reason = f"{sentence(series.last.error)} {latest}"
        yield _problem("backup_failed", f"The backup of {what} failed", reason, f"backups run {argument}")
    if is_overdue:
        yield _problem("backup_overdue", f"The backup of {what} is overdue", latest, f"backups run {argument}")
    if series.test.error:
        title = f"The test restore of {what} failed"
        yield _problem("backup_test_failed", title, sentence(series.test.error), f"backups test {argument}")


def _without_target(service: str, paths: list[str]) -> Problem:
    return Problem(
        kind="backup_failed",
        severity=SEVERITY_ERROR,
        title=f"No backup of {_listed(paths)} in {service} is made",
        reason="The cluster has no target for it.",
        remedy=Remedy(
            action="Have an admin add the target.", cli="an admin adds one with 'swarm-cli backup-target add'"
        ),
    )


def _problem(kind: str, title: str, reason: str, command: str) -> Problem:
    remedy = Remedy(action="Remove the cause, and try again.", cli=f"run 'swarm-cli {command}'")
    return Problem(kind=kind, severity=SEVERITY_ERROR, title=title, reason=reason, remedy=remedy)


def _listed(names: list[str]) -> str:
    rest = len(names) - _MAX_NAMED
    return ", ".join(names[:_MAX_NAMED]) + (f" and {rest} more" if rest > 0 else "")
