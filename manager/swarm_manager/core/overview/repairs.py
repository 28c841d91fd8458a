"""Which steps may end a problem. Clients show them as buttons."""

from collections.abc import Iterable, Iterator
from functools import cached_property

from swarm_api.alert_state_pb2 import Alert
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import STACK, STACK_FOLLOW, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.overview_pb2 import Problem, Repair
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_REJECTED, Remedy

from swarm_manager.core.backups.policies import Covered, covered_copies
from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.backups.verdict import ADD_TARGET, CHECK_FAILED, DOUBTFUL, RESTORE_FAILED
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import place_of
from swarm_manager.core.orchestrate.specs.spec_changes import last_usable_spec
from swarm_manager.core.orchestrate.verdicts.stack_outcome import completion_of, way_back
from swarm_manager.core.overview.failed_releases import is_pause_by_user
from swarm_manager.core.overview.problem_kinds import OF_CRASHES
from swarm_manager.core.overview.problems import Finding
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.schedule.ways_out import nodes_to_activate
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import only_restarts

_OF_ABSENT_NODES = ("node_down", "node_disconnected", "node_left")
_OF_FAILED_RELEASES = OF_CRASHES | {"update_paused", "planning", "route_failing"}
_OF_WRONG_SPECS = ("no_address", "port", "rolled_back", "update_blocked", "route_closed", "route_hidden", "route_down")
_BY_REMEDY = {
    "RenewRouteCertificate": Repair.ACTION_RENEW_CERTIFICATE,
    "SetAcme": Repair.ACTION_SET_ACME,
    "UpdateSecret": Repair.ACTION_SET_SECRETS,
    "CheckNodes": Repair.ACTION_CHECK_NODE,
}
_ROLLBACKS = {"RollbackStack": Repair.ACTION_ROLL_BACK_STACK, "UpdateService": Repair.ACTION_ROLL_BACK_SERVICE}
_BY_KIND = {
    "certificate": Repair.ACTION_CHECK_NODE,
    "clock": Repair.ACTION_CHECK_NODE,
    "encryption": Repair.ACTION_CHECK_NODE,
    "manager_port": Repair.ACTION_CHECK_NODE,
    "network": Repair.ACTION_CHECK_NODE,
    "proxy": Repair.ACTION_CHECK_NODE,
    "web_port": Repair.ACTION_CHECK_NODE,
    "disk_filling": Repair.ACTION_FREE_SPACE,
    "disk_full": Repair.ACTION_FREE_SPACE,
    "snapshot": Repair.ACTION_FREE_SPACE,
    "ca_rotation": Repair.ACTION_CHANGE_NODES,
    "manager_behind": Repair.ACTION_CHANGE_NODES,
    "manager_dead": Repair.ACTION_CHANGE_NODES,
    "manager_unreachable": Repair.ACTION_CHANGE_NODES,
    "mass_silence": Repair.ACTION_CHANGE_NODES,
    "quorum": Repair.ACTION_CHANGE_NODES,
    "backup_failed": Repair.ACTION_SET_BACKUP_TARGETS,
    CHECK_FAILED: Repair.ACTION_SET_BACKUP_TARGETS,
    "backup_on_one_node": Repair.ACTION_SET_BACKUP_TARGETS,
    "channel_failing": Repair.ACTION_SET_ALERT_CHANNELS,
    "route_certificate": Repair.ACTION_SET_ACME,
}
_OF_SERIES = {
    "backup_failed": Repair.ACTION_BACK_UP,
    "backup_overdue": Repair.ACTION_BACK_UP,
    "backup_prune_failed": Repair.ACTION_BACK_UP,
    "backup_test_failed": Repair.ACTION_TEST_BACKUP,
    DOUBTFUL: Repair.ACTION_REVIEW_BACKUPS,
    RESTORE_FAILED: Repair.ACTION_RESTORE_VOLUME,
}


def with_repairs(view: View, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings with their repairs. They depend on more of the state than the problems do."""
    chooser = _Chooser(view)
    completed = []
    for finding in findings:
        problem = copy_of(finding.problem)
        problem.repairs.extend(chooser.repairs_of(problem))
        if problem.kind == "node_down" and problem.repairs:
            problem.remedy.CopyFrom(_restore_of(problem.repairs[0].target))
        elif problem.cause_id and chooser.waits_after_restore(problem):
            problem.cause_id = ""  # no one expects its node back, and only this problem names the data and the command
        elif is_pause_by_user(view, problem):
            problem.remedy.CopyFrom(_resumption_of(name_of(view.services[problem.service_id])))
            problem.repairs.sort(key=lambda repair: repair.action != Repair.ACTION_RESUME_UPDATE)
        completed.append(finding._replace(problem=problem))
    return completed


def _restore_of(node: str) -> Remedy:
    return Remedy(
        action=f"If {node} does not come back soon, restore its data from their backups on other nodes.",
        cli=f"run 'swarm-cli backups restore --from-node {node}'",
        rpc="RestoreBackups",
        target=node,
    )


def _resumption_of(service: str) -> Remedy:
    cli = f"run 'swarm-cli service resume {service}'"
    return Remedy(action="Resume it when you are ready.", cli=cli, rpc="UpdateService", target=service)


def alert_repairs(alerts: Iterable[Alert]) -> dict[str, Repair]:
    """Return the repairs of the conditions that only alerts have, by the alerts' ids."""
    own = (alert for alert in alerts if alert.kind == "disk_filling")
    return {alert.id: Repair(action=_BY_KIND[alert.kind], target=alert.subject) for alert in own}


class _Chooser:
    """Chooses the repairs for one state. It reads the volumes only if a problem needs them, and then once."""

    def __init__(self, view: View) -> None:
        self._view = view

    def repairs_of(self, problem: Problem) -> list[Repair]:
        view = self._view
        if action := _BY_REMEDY.get(problem.remedy.rpc):
            return [Repair(action=action, target=problem.remedy.target)]
        if problem.kind in _OF_ABSENT_NODES:
            return self._of_absent_node(problem)
        series = view.backup_series.get(problem.id.removeprefix(f"{problem.kind}/"))
        if series and problem.kind in _OF_SERIES and problem.remedy != ADD_TARGET:
            return self._of_series(series, _OF_SERIES[problem.kind])
        if action := _BY_KIND.get(problem.kind):
            if action == Repair.ACTION_CHECK_NODE and not problem.node_id:
                return [Repair(action=Repair.ACTION_CHANGE_NODES)]
            return [Repair(action=action, target=view.name_of_node(problem.node_id))]
        service = view.services.get(problem.service_id)
        return self._of_service(service, problem) if service else []

    def waits_after_restore(self, problem: Problem) -> bool:
        """Say whether the problem's service lacks data without a backup, of a node whose other data were restored."""
        service = self._view.services.get(problem.service_id)
        if service is None or problem.kind not in ("no_node", "data_lost"):
            return False
        lost = (covered for covered in self._lost if name_of(service) in services_of(covered.copy))
        return any(self._was_restored_from(covered.copy.node_id) and not self._restores([covered]) for covered in lost)

    def _was_restored_from(self, node_id: str) -> bool:
        restores = (series.restore for series in self._view.backup_series.values())
        done = (restore for restore in restores if restore.phase == restore.PHASE_DONE and restore.was_lost)
        return any(restore.source_node_id == node_id for restore in done)

    @cached_property
    def _lost(self) -> list[Covered]:
        return [covered for covered in covered_copies(self._view) if is_away(self._view, covered.copy)]

    def _restores(self, lost: Iterable[Covered]) -> list[Repair]:
        """Offer whole nodes to each owner, because data that are mounted together can only move together."""
        offers = {
            (place_of(self._view, covered.copy), covered.series.spec.owner)
            for covered in lost
            if covered.series and has_backup(self._view, covered.series)
        }
        return [Repair(action=Repair.ACTION_RESTORE_NODE, target=node, owner=owner) for node, owner in sorted(offers)]

    def _of_absent_node(self, problem: Problem) -> list[Repair]:
        lost = [covered for covered in self._lost if covered.copy.node_id == problem.node_id]
        if problem.remedy.rpc == "RemoveNode" and not lost:
            return [Repair(action=Repair.ACTION_REMOVE_NODE, target=problem.remedy.target)]
        return self._restores(lost)

    def _of_series(self, series: BackupSeries, action: "Repair.Action.ValueType") -> list[Repair]:
        lost = [covered for covered in self._lost if covered.series and covered.series.id == series.id]
        if lost and action in (Repair.ACTION_BACK_UP, Repair.ACTION_RESTORE_VOLUME):
            return self._restores(lost)
        return [Repair(action=action, target=name_of(series), node_id=series.spec.node_id, owner=series.spec.owner)]

    def _of_service(self, service: Service, problem: Problem) -> list[Repair]:
        view, name = self._view, name_of(service)
        if problem.kind in ("no_node", "data_lost"):
            lost = [covered for covered in self._lost if name in services_of(covered.copy)]
            if lost:
                return [*self._restores(lost), *_activations(view, service)]
            return _activations(view, service) or _edit(view, service)
        if problem.kind in _OF_FAILED_RELEASES:
            return list(_of_failed_release(view, service, problem))
        return _edit(view, service) if problem.kind in _OF_WRONG_SPECS else []


def _of_failed_release(view: View, service: Service, problem: Problem) -> Iterator[Repair]:
    name = name_of(service)
    if problem.remedy == completion_of(name):
        yield _for(name, Repair.ACTION_RESUME_UPDATE)
        return
    has_paused_release = service.update_status.state == UpdateStatus.STATE_PAUSED and not only_restarts(service)
    is_change_to_blame = problem.kind == "planning" or has_paused_release
    if back := way_back(view, service):  # a service that went back alone might not fit the rest of its stack
        rollback, follow = _for(back.target, Repair.ACTION_ROLL_BACK_STACK), view.named(STACK_FOLLOW, back.target)
        if follow is not None and not follow.suspended:  # it would keep the correction from being deployed
            rollback.is_last_resort = True
        yield rollback
    elif problem.kind == "route_failing" and problem.remedy.rpc in _ROLLBACKS:  # it names a recent deploy
        yield _for(problem.remedy.target, _ROLLBACKS[problem.remedy.rpc])
    elif is_change_to_blame and last_usable_spec(service) is not None:
        yield _for(name, Repair.ACTION_ROLL_BACK_SERVICE)
    # An update that waits for its migration is shown as paused too, but cannot be resumed.
    is_paused = service.update_status.state in (UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED)
    if problem.kind == "update_paused" and is_paused:
        yield _for(name, Repair.ACTION_RESUME_UPDATE)
    refuses_restart = is_paused and not only_restarts(service)
    if problem.kind == "job_failed" or (problem.kind == "task_failed" and not refuses_restart):
        yield _for(name, Repair.ACTION_RUN_AGAIN)
    if problem.kind in OF_CRASHES and not problem.log_task_id:
        tasks = view.tasks_of_service(service.id).values()
        if any(task.status.state == TASK_STATE_REJECTED for task in tasks):
            yield Repair(action=Repair.ACTION_SET_REGISTRY_LOGINS)
    if problem.kind == "task_failing" and not back:
        yield from _edit(view, service)


def _activations(view: View, service: Service) -> list[Repair]:
    tasks = view.tasks_of_service(service.id).values()
    waiting = [task for task in tasks if is_wanted(task) and not is_assigned(task)]
    if not waiting:
        return []
    first = min(waiting, key=lambda task: (task.slot, task.id))
    return [_for(node, Repair.ACTION_ACTIVATE_NODE) for node in nodes_to_activate(view, first)]


def _edit(view: View, service: Service) -> list[Repair]:
    stack = view.named(STACK, service.spec.annotations.labels.get(STACK_LABEL, ""))
    return [_for(name_of(stack), Repair.ACTION_EDIT_STACK)] if stack and stack.source else []


def _for(name: str, action: "Repair.Action.ValueType") -> Repair:
    return Repair(action=action, target=name, owner=name)
