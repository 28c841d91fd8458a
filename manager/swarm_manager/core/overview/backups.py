"""What is wrong with backups: problems for the overview, and the data without a backup for `doctor`."""

from collections.abc import Iterable, Iterator, Sequence

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.doctor_pb2 import Check
from swarm_api.kinds import BACKUP_TARGET, VOLUME, name_of, permission_noun
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.policies import (
    Covered,
    covered_copies,
    paths_without_target,
    services_with_data,
    target_of,
)
from swarm_manager.core.backups.sharing import why_unshared
from swarm_manager.core.backups.verdict import (
    ADD_TARGET,
    CHECK_AGAIN,
    CHECK_FAILED,
    DOUBTFUL,
    MOVE_TARGET,
    NO_TARGET,
    ON_ONE_NODE,
    RESTORE_FAILED,
    Fault,
    verdict_of,
)
from swarm_manager.core.cluster.stored_images import image_status
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones, only_utc

_MAX_NAMED = 20


def backup_problems(view: View, wall_s: int, zones: Zones) -> Iterator[Finding]:
    """Yield the problems of targets, and those among the faults of each series."""
    copies = covered_copies(view) if view.backup_series else []
    refused = _refused_by_targets(view, copies)
    for target in view.backup_targets.values():
        if problem := _of_target(target, refused.get(target.id, [])):
            yield found(problem, Scope(permission_noun(BACKUP_TARGET), name_of(target)), target.id)
        if target.check.error:
            title = f"The cluster's state in {name_of(target)} failed its check"
            fault = Fault("check failed", target.check.error, CHECK_AGAIN, kind=CHECK_FAILED, title=title)
            yield found(_of_fault(fault), Scope(permission_noun(BACKUP_TARGET), name_of(target)), target.id)
        if why := why_unshared(view, target):
            title = f"The backups in {name_of(target)} may be lost with one node"
            fault = Fault("on one node", why, MOVE_TARGET, SEVERITY_WARNING, ON_ONE_NODE, title)
            yield found(_of_fault(fault), Scope(permission_noun(BACKUP_TARGET), name_of(target)), target.id)
        yield from _of_images(target)
    without_target = set()
    for service in services_with_data(view):
        if not service.pending_delete and (paths := paths_without_target(view, service.spec)):
            without_target.add(name_of(service))
            yield found(_without_target(name_of(service), paths), Scope(VOLUME.noun, name_of(service)), service.id)
    failing_targets = {series.id: target_id for target_id, failed in refused.items() for series in failed}
    by_series = {covered.series.id: covered for covered in copies if covered.series}
    for series in view.backup_series.values():
        covered = by_series.get(series.id)
        for fault in verdict_of(view, series, covered, wall_s, zones).faults:
            is_repeated = fault.state == NO_TARGET and covered and covered.service in without_target
            if _is_problem(fault, covered) and not is_repeated:
                problem = _of_fault(fault)
                problem.cause_id = _cause_of(fault, series, failing_targets.get(series.id, ""))
                yield found(problem, Scope(VOLUME.noun, series.spec.owner), series.id)


def target_failures(view: View) -> dict[str, str]:
    """Return why targets fail, by their ids, in the words of their problems."""
    refused = _refused_by_targets(view, covered_copies(view) if view.backup_series else [])
    failures = {}
    for target in view.backup_targets.values():
        if problem := _of_target(target, refused.get(target.id, [])):
            failures[target.id] = problem.reason
        elif target.check.error:
            failures[target.id] = target.check.error
    return failures


def _refused_by_targets(view: View, copies: Iterable[Covered]) -> dict[str, list[BackupSeries]]:
    """Return the series whose latest backups failed because of their targets, by the ids of those."""
    refused: dict[str, list[BackupSeries]] = {}
    for covered in copies:
        if not (covered.series and covered.series.last.target_failed and covered.policy):
            continue
        if target := target_of(view, covered.policy):
            refused.setdefault(target.id, []).append(covered.series)
    return refused


def _of_target(target: BackupTarget, refused: Sequence[BackupSeries]) -> Problem | None:
    """Return one problem for a target, whichever backup has met its fault first."""
    name = name_of(target)
    if refused:
        latest = max(refused, key=lambda series: (series.last.ended_s, series.id))
        problem = _problem("backup_failed", f"Backups to {name} fail", sentence(latest.last.error), "backups run")
        problem.remedy.action = "Repair the target, and back up again."
        return problem
    if target.state.error:
        title = f"The backup of the cluster's state to {name} failed"
        return _problem("backup_failed", title, sentence(target.state.error), f"backups target sync {name}")
    return None


def _cause_of(fault: Fault, series: BackupSeries, failing_target_id: str) -> str:
    """Return the id of the problem of which this fault of a series is a consequence; empty if of none."""
    if failing_target_id and fault.kind in ("backup_failed", "backup_overdue", "backup_prune_failed"):
        return f"backup_failed/{failing_target_id}"
    return f"backup_failed/{series.id}" if fault.kind == "backup_overdue" and series.last.error else ""


def backup_check(view: View, copies: Iterable[Covered], wall_s: int = 0, zones: Zones = only_utc) -> Check:
    """Name those of a node's copies whose backups are not ok, unless their file says that they need none."""
    unscheduled, waiting, faulty = [], [], []
    for covered in copies:
        verdict = verdict_of(view, covered.series, covered, wall_s, zones) if covered.series else None
        if verdict and verdict.faults and verdict.faults[0].severity >= SEVERITY_WARNING and not covered.opted_out:
            faulty.append(f"{name_of(covered.volume)} ({verdict.faults[0].state})")
        is_backed_up = covered.series is not None and has_backup(view, covered.series)
        # No schedule covers a volume that no service mounts.
        if (covered.policy or not covered.service) and not is_backed_up:
            waiting.append(name_of(covered.volume))
        elif not covered.policy and not covered.opted_out and covered.service:
            unscheduled.append(name_of(covered.volume))
    findings = []
    if faulty:
        findings.append(f"The backups of {_listed(faulty)} need attention; 'swarm-cli backups ls' says why.")
    if unscheduled:
        findings.append(f"No backups are scheduled for {_listed(unscheduled)}.")
        if view.backup_targets:
            findings.append("Set x-backup to true or false.")
        else:
            findings.append(
                "Add a target with 'swarm-cli backups target add'; a folder of the nodes also needs x-backup."
            )
    if waiting:
        first = "take" if view.backup_targets else "add a target, then take"
        findings.append(f"There is no backup yet of {_listed(waiting)}; {first} one with 'swarm-cli backups run NAME'.")
    return Check(
        subject=Check.SUBJECT_BACKUPS,
        result=Check.RESULT_WARNING if findings else Check.RESULT_OK,
        finding=" ".join(findings) or "No volume or data folder lacks a backup.",
    )


def _is_problem(fault: Fault, covered: Covered | None) -> bool:
    """Leave out what only a later backup would end, if none is to come."""
    if covered is None:
        return fault.kind == CHECK_FAILED
    if covered.policy is None:
        return fault.kind in (CHECK_FAILED, DOUBTFUL, RESTORE_FAILED)
    return bool(fault.kind)


def _of_fault(fault: Fault) -> Problem:
    reason = sentence(fault.reason)
    return Problem(kind=fault.kind, severity=fault.severity, title=fault.title, reason=reason, remedy=fault.remedy)


def _of_images(target: BackupTarget) -> Iterator[Finding]:
    name = name_of(target)
    for image in target.images:
        if image.error and not (image.snapshot_id or target.read_only):
            title, reason = f"The backup of an image to {name} failed", sentence(image_status(target, image).warning)
            problem = _problem("backup_failed", title, reason, f"backups target sync {name}")
            problem.cause_id = f"backup_failed/{target.id}"  # if the target has that problem
            yield found(problem, Scope(permission_noun(BACKUP_TARGET), name), target.id + image.name + image.platform)


def _without_target(service: str, paths: list[str]) -> Problem:
    return Problem(
        kind="backup_failed",
        severity=SEVERITY_ERROR,
        title=f"No backup of {_listed(paths)} in {service} is made",
        reason="The cluster has no target for it.",
        remedy=ADD_TARGET,
    )


def _problem(kind: str, title: str, reason: str, command: str) -> Problem:
    remedy = Remedy(action="Remove the cause, and try again.", cli=f"run 'swarm-cli {command}'")
    return Problem(kind=kind, severity=SEVERITY_ERROR, title=title, reason=reason, remedy=remedy)


def _listed(names: list[str]) -> str:
    rest = len(names) - _MAX_NAMED
    return ", ".join(names[:_MAX_NAMED]) + (f" and {rest} more" if rest > 0 else "")
