"""Which problems follow from others, so that one incident is one card and one alert.

Theory of operation
    Every problem stays in the list, with its kind and id. A consequence gets the id of its incident's first cause,
    which takes over its severity and the names of what is down. The causes, in the order in which they are tried:

    1. A lost node or a full disk. A service is down because of it if its tasks wait for that node and it has none
       elsewhere.
    2. A service that is down.
    3. A failed release (`failed_releases`).

    A service that needs one that is down counts only once it is seen to fail, and only if no alert said so before.
    Without visitors it may never be seen to fail, so until then its sites are named as dependent.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain

from swarm_api.alert_state_pb2 import Alert
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Task
from swarm_api.overview_pb2 import SEVERITY_ERROR, Problem
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_FAILED

from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.cluster.heartbeats import down_after_ns
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.overview.failed_releases import blame_releases
from swarm_manager.core.overview.follows import blame_failed_commits
from swarm_manager.core.overview.lost_nodes import dependents, waiting_for_space, waiting_services
from swarm_manager.core.overview.problem_kinds import (
    OF_CHECKS,
    OF_CRASHES,
    OF_MISSING_TASKS,
    OF_SITES,
    OF_TASKS,
    is_rejected_replacement,
)
from swarm_manager.core.overview.problems import Finding, blame, worst_first
from swarm_manager.core.overview.visitors import take_over_names, write_down_names, write_serving_sites
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live, is_serving
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_OF_MISSING_BACKUPS = ("backup_failed", "backup_overdue")
_OF_FULL_DISKS = ("disk_filling", "journal", "snapshot")


def explained(view: View, findings: Iterable[Finding], wall_ahead_ns: int = 0) -> list[Finding]:
    """Return copies of the findings with their causes: outages first, each followed by its consequences."""
    copies = worst_first(Finding(copy_of(problem), scope) for problem, scope in findings)
    problems = [finding.problem for finding in copies]
    outages = _Outages(view, problems, wall_ahead_ns)
    outages.blame_lost_nodes()
    outages.blame_full_disks()
    outages.blame_services()
    _blame_tasks(problems)
    blame_releases(view, problems)
    blame_failed_commits(view, problems)
    _join_incidents(view, problems)
    return worst_first(copies)


class _Outages:
    """Writes into the problems of one moment what they have taken down, and which others follow from them."""

    def __init__(self, view: View, problems: Sequence[Problem], wall_ahead_ns: int) -> None:
        self._view = view
        self._problems = problems
        self._wall_ahead_ns = wall_ahead_ns
        self._alerts = {alert.id: alert for alerting in view.alertings.values() for alert in alerting.open}
        self._by_service: defaultdict[str, list[Problem]] = defaultdict(list)
        for problem in problems:
            self._by_service[problem.service_id].append(problem)

    def blame_lost_nodes(self) -> None:
        view = self._view
        losses = [problem for problem in self._of_kind("node_down") if problem.severity == SEVERITY_ERROR]
        waiting = waiting_services(view, {loss.node_id for loss in losses}) if losses else {}
        for loss in losses:
            older = self._older_than_loss(loss)
            self._blame(loss, waiting[loss.node_id], _stranded(view, waiting[loss.node_id]), older)
            for problem in self._problems:
                if problem.id not in older and _needs_node(view, problem, loss.node_id):
                    blame(loss, problem)

    def blame_full_disks(self) -> None:
        unplaced = {problem.service_id for problem in self._of_kind("no_node")}
        for disk in self._of_kind("disk_full"):
            waiting = waiting_for_space(self._view, unplaced, disk.node_id)
            self._blame(disk, waiting, _stranded(self._view, waiting), self._told_apart(disk))
            for problem in self._of_kind(*_OF_FULL_DISKS):
                if problem.node_id == disk.node_id:
                    blame(disk, problem)

    def blame_services(self) -> None:
        """Start from the problems that say that their own service is down."""
        view = self._view
        for problem in self._problems:
            service = view.services.get(problem.service_id)
            if service is None or not problem.down_services:
                continue
            if runs_once(view, service):
                problem.ClearField("down_services")
            elif problem.cause_id:
                write_down_names(view, problem, {service.id}, set())  # for those who may not see the cause
            else:
                self._blame(problem, set(), {service.id}, self._told_apart(problem))

    def _blame(self, cause: Problem, waiting: set[str], stranded: set[str], older: set[str]) -> None:
        """Of the `waiting` services, the cause holds up a task. The `stranded` ones have no other."""
        view = self._view
        users = dependents(view, stranded)
        needy = (key for key in users if older.isdisjoint(f"{kind}/{key}" for kind in OF_CRASHES | OF_SITES))
        down = stranded | set(filter(self._is_seen_to_fail, needy))

        def follows(problem: Problem) -> bool:
            if is_rejected_replacement(problem):
                return False
            if problem.kind in OF_MISSING_TASKS:
                is_down_without_reason = problem.kind == "replicas_missing" and problem.service_id in down
                return problem.service_id in waiting or is_down_without_reason
            if problem.service_id == cause.service_id:
                return problem.kind in OF_SITES
            return problem.kind in OF_CRASHES | OF_SITES | OF_CHECKS and problem.service_id in down

        of_services = (problem for key in waiting | down for problem in self._by_service[key] if follows(problem))
        of_backups = (problem for key in stranded for problem in self._backups.get(name_of(view.services[key]), ()))
        for problem in chain(of_services, of_backups):
            if problem.id not in older:
                blame(cause, problem)
        write_down_names(view, cause, down, {key for key in users if _has_wanted_tasks(view, key)})

    def _is_seen_to_fail(self, service_id: str) -> bool:
        shows_failure = (_shows_failure(self._view, problem) for problem in self._by_service[service_id])
        return _has_crashed(self._view, service_id) or any(shows_failure)

    def _of_kind(self, *kinds: str) -> Iterator[Problem]:
        return (problem for problem in self._problems if problem.kind in kinds)

    @cached_property
    def _backups(self) -> Mapping[str, list[Problem]]:
        """The problems of backups that are not made, by the name of the service whose data they are of."""
        found: dict[str, list[Problem]] = {}
        missing = list(self._of_kind(*_OF_MISSING_BACKUPS))
        copies = covered_copies(self._view) if missing else []
        services = {covered.series.id: covered.service for covered in copies if covered.series}
        for problem in missing:
            found.setdefault(services.get(problem.id.partition("/")[2], ""), []).append(problem)
        return found

    def _older_than_loss(self, loss: Problem) -> set[str]:
        """Return the ids of the problems from before the node fell silent, unless an earlier loss of it caused them."""
        silent_since_ns = ns(loss.since) - down_after_ns(self._view)
        alerts = {alert.id for alert in self._alerts_before(silent_since_ns) if alert.cause_id != loss.id}
        final = self._of_kind("task_failed", "job_failed")  # they may have no alert yet
        return alerts | {problem.id for problem in final if ns(problem.since) < silent_since_ns}

    def _told_apart(self, cause: Problem) -> set[str]:
        """Return the ids of the alerts that were incidents of their own before the cause began, as far as is known."""
        earlier = self._alerts_before(ns(cause.since)) if cause.HasField("since") else self._alerts.values()
        return {alert.id for alert in earlier if not alert.cause_id}

    def _alerts_before(self, moment_ns: int) -> Iterator[Alert]:
        wall_s = (moment_ns + self._wall_ahead_ns) // SECOND_NS
        return (alert for alert in self._alerts.values() if alert.began_s < wall_s)


def _stranded(view: View, waiting: set[str]) -> set[str]:
    return {service_id for service_id in waiting if not _placed_tasks(view, service_id)}


def _needs_node(view: View, problem: Problem, node_id: str) -> bool:
    if problem.kind in _OF_MISSING_BACKUPS:
        series = view.backup_series.get(problem.id.partition("/")[2])
        return series is not None and series.spec.node_id == node_id
    if problem.kind == "quorum":
        return bool(view.nodes[node_id].manager_address)
    return problem.kind == "disk_filling" and problem.node_id == node_id


def _has_wanted_tasks(view: View, service_id: str) -> bool:
    return any(map(is_wanted, view.tasks_of_service(service_id).values()))


def _placed_tasks(view: View, service_id: str) -> list[Task]:
    wanted = filter(is_wanted, view.tasks_of_service(service_id).values())
    return [task for task in wanted if is_assigned(task) and not view.node_is_gone(task.node_id)]


def _has_crashed(view: View, service_id: str) -> bool:
    """Say whether no task of the service is ready, and one has just failed."""
    if any(map(is_serving, _placed_tasks(view, service_id))):
        return False
    tasks = filter(is_wanted, view.tasks_of_service(service_id).values())
    attempts = (view.tasks.get(task.replaces, task) if is_live(task) else task for task in tasks)
    return any(task.status.state == TASK_STATE_FAILED for task in attempts)


def _shows_failure(view: View, problem: Problem) -> bool:
    """Say whether the service's program fails. If it cannot even be started, no other service is to blame."""
    if problem.kind == "route_down":
        return any(map(is_serving, _placed_tasks(view, problem.service_id)))
    if problem.kind in OF_CHECKS:
        return bool(problem.down_services)
    return problem.kind == "route_failing" or (problem.kind in OF_CRASHES and bool(problem.log_task_id))


def _blame_tasks(problems: Sequence[Problem]) -> None:
    """Put a site that is down and an update that waits under the problem of their tasks. A site leads to their log."""
    of_tasks = {problem.service_id: problem for problem in reversed(problems) if problem.kind in OF_TASKS}
    for problem in problems:
        cause = of_tasks.get(problem.service_id)
        if cause is None:
            continue
        if problem.kind in OF_SITES:
            problem.log_task_id = cause.log_task_id
        if problem.kind in ("route_down", "update_blocked"):
            blame(cause, problem)


def _join_incidents(view: View, problems: Sequence[Problem]) -> None:
    """Lead each consequence to its first cause, which then speaks for all of them."""
    by_id = {problem.id: problem for problem in reversed(problems)}
    incidents: defaultdict[str, list[Problem]] = defaultdict(list)
    firsts = [_first_cause(problem, by_id) for problem in problems]
    for problem, first in zip(problems, firsts, strict=True):
        incidents[first.id].append(problem)
        problem.cause_id = "" if first.id == problem.id else first.id
    without_answers = {problem.service_id for problem in problems if problem.kind in OF_SITES | {"route_closed"}}
    in_doubt = {name for problem in problems for name in (*problem.down_services, *problem.dependent_sites.values())}
    for first_id, incident in incidents.items():
        first = by_id[first_id]
        first.severity = max(problem.severity for problem in incident)
        take_over_names(first, incident)
        if first.down_sites:
            first.severity = SEVERITY_ERROR
        write_serving_sites(view, first, incident, without_answers, in_doubt)


def _first_cause(problem: Problem, by_id: Mapping[str, Problem]) -> Problem:
    """Follow the causes. Services may need each other, and of such a circle the lowest id is the first."""
    path = [problem.id]
    while problem.cause_id in by_id:
        if problem.cause_id in path:
            return by_id[min(path[path.index(problem.cause_id) :])]
        problem = by_id[problem.cause_id]
        path.append(problem.id)
    return problem
