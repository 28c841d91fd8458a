"""What is worth an alert now: the overview's problems, less those that are planned or that another one explains."""

import re
from collections.abc import Iterator

from swarm_api.alert_state_pb2 import Alert
from swarm_api.kinds import NODE, SERVICE
from swarm_api.naming import node_name
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, OverviewChange, Problem
from swarm_api.states import is_rebooting, is_restarting
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.alerts.routes import routes_without_tasks
from swarm_manager.core.data.shown_names import has_shown_names, spell_out
from swarm_manager.core.orchestrate.volumes.volume_moves import awaits_move
from swarm_manager.core.overview.channels import failing_channels
from swarm_manager.core.overview.down_names import copy_names
from swarm_manager.core.overview.outages import explained
from swarm_manager.core.overview.picture import Picture
from swarm_manager.core.overview.problem_kinds import OF_MISSING_TASKS
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.overview.repairs import with_repairs
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import View

#: What an operator has done, or has time for.
_NO_ALERTS = frozenset(
    {
        "upgrade",
        "rehearsal",
        "node_left",
        "machine_changed",
        "image_spare",
        "quorum_lost",
        "route_hidden",
        "follow_suspended",
        "follow_warnings",
        "still_open",
        "plain_overlays",
        "endless_join_token",
        "hidden_clients",
    }
)
_FILLING_SHARE = 0.9
_MAX_TEXT = 300
_CUT_COMMAND = re.compile(r"'swarm-cli\s[^']*$")  # what is left of it may name another object


def conditions(picture: Picture) -> dict[str, Alert]:
    """Return an alert for each problem by its id, the worst first, without times."""
    view, missing_managers = picture.moment.view, picture.moment.managers.missing
    is_open = {alert.id for alert in alerting_of(view).open}
    planned = {node.id for node in view.nodes.values() if is_rebooting(node) or is_restarting(node)}
    absent = planned | set(filter(view.node_is_gone, view.nodes))
    hit = {task.service_id for node_id in absent for task in view.tasks_on_node(node_id).values() if is_live(task)}

    def is_explained(problem: Problem) -> bool:
        if problem.kind == "node_down":
            return problem.severity != SEVERITY_ERROR  # it was drained
        if problem.kind == "quorum":
            return bool(missing_managers) and missing_managers <= planned
        if problem.kind in OF_MISSING_TASKS:
            return problem.service_id in hit
        return problem.node_id in planned

    findings = (
        *picture.unexplained,
        *routes_without_tasks(picture),
        *_missing_replicas(picture),
        *_filling_disks(view),
        *failing_channels(view),
    )
    return {
        problem.id: _alert(view, problem, scope)
        for problem, scope in with_repairs(view, explained(view, findings, picture.moment.wall_ahead_ns))
        if problem.kind not in _NO_ALERTS and (problem.id in is_open or not is_explained(problem))
    }


def has_same_conditions(old: Picture, new: Picture) -> bool:
    """Say whether `conditions` surely returns the same for both."""
    is_same_state = old.moment.view is new.moment.view and old.moment.managers == new.moment.managers
    depends_on_time = any(service_id in new.moment.view.route_services for service_id in new.unquiet)
    return is_same_state and old.findings is new.findings and old.services is new.services and not depends_on_time


def _alert(view: View, problem: Problem, scope: Scope) -> Alert:
    if has_shown_names(view):
        problem = copy_of(problem)
        spell_out(view, problem)
    reason = problem.reason
    if problem.kind == "node_down" and (tasks := sum(map(is_live, view.tasks_on_node(problem.node_id).values()))):
        reason += f" Tasks on it: {tasks}. Those with local data wait for it; the others are replaced where they fit."
    alert = Alert(
        id=problem.id,
        kind=problem.kind,
        subject=scope.name or (problem.node_id and view.name_of_node(problem.node_id)),
        subject_kind=scope.kind,
        is_error=problem.severity == SEVERITY_ERROR,
        title=plain_line(problem.title),
        reason=plain_line(reason),
        remedy=plain_line(f"{problem.remedy.action} {sentence(problem.remedy.cli)}"),
        log_task_id=problem.log_task_id,
        cause_id=problem.cause_id,
    )
    copy_names(problem, alert)
    if problem.cause_id:
        alert.is_held_back = True
    alert.told_services[:] = alert.down_services
    return alert


def plain_line(text: str) -> str:
    """Return a short line without control characters: the text may be a container's output."""
    line = " ".join("".join(letter if letter.isprintable() else " " for letter in text[: 2 * _MAX_TEXT]).split())
    return line if len(line) <= _MAX_TEXT else _CUT_COMMAND.sub("", line[: _MAX_TEXT - 1]) + "…"


def _missing_replicas(picture: Picture) -> Iterator[Finding]:
    """Yield the services that lack tasks for a reason that is no problem at first, such as a pull."""
    view = picture.moment.view
    for service_id, part in picture.unquiet.items():
        if part.findings or not part.waits_at:
            continue
        (row,) = OverviewChange.FromString(part.rows[SERVICE.noun][service_id]).services
        moving = sum(awaits_move(view, task) for task in view.tasks_of_service(service_id).values())
        if not row.job and row.progress.running + moving < row.progress.wanted:
            problem = Problem(
                kind="replicas_missing",
                severity=SEVERITY_WARNING if row.progress.running else SEVERITY_ERROR,
                title=f"{part.name} runs {row.progress.running} of {row.progress.wanted} tasks",
                reason=row.judgement.reason,
                remedy=Remedy(cli=f"run 'swarm-cli service ps {part.name}'"),
                service_id=service_id,
            )
            yield found(problem, Scope(SERVICE.noun, part.name))


def _filling_disks(view: View) -> Iterator[Finding]:
    for node in view.nodes.values():
        disk, name = node.description.disk, node_name(node)
        if disk.free_bytes < (1 - _FILLING_SHARE) * disk.size_bytes:
            problem = Problem(
                kind="disk_filling",
                severity=SEVERITY_WARNING,
                title=f"The disk of {name} is filling up",
                reason=f"{disk.folder} has {disk.free_bytes / 1e9:.1f} of {disk.size_bytes / 1e9:.1f} GB free.",
                remedy=Remedy(cli="see what takes the space with 'swarm-cli system df'"),
                node_id=node.id,
            )
            yield found(problem, Scope(NODE.noun, name))
