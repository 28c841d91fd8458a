"""The overview at one moment, made from the one before.

Theory of operation
    A `Picture` never changes, and shares with its predecessor the parts of all nodes and services that did not. Objects
    in snapshots never change either, so their identity tells what has to be judged again.

    Each row is kept as a serialized `OverviewChange` of its own. Protobuf merges messages that are joined, so a row is
    encoded once, however many readers get it.
"""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from immutables import Map
from swarm_api.kinds import NODE, SERVICE, TASK, name_of
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.overview_pb2 import SEVERITY_OK, OverviewChange
from swarm_api.releases import cluster_version
from swarm_api.spec.modes import is_on_every_node

from swarm_manager.core.data.shown_names import has_shown_names, spell_out
from swarm_manager.core.orchestrate.verdicts.judge import STABLE_NS
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.autoscaling import next_look_ns
from swarm_manager.core.overview.managers import Managers, cluster_row
from swarm_manager.core.overview.newer_images import newer_image_notice
from swarm_manager.core.overview.nodes import node_problems, node_row
from swarm_manager.core.overview.outages import explained
from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.overview.repairs import with_repairs
from swarm_manager.core.overview.review import Guard, Review, next_review
from swarm_manager.core.overview.service_problems import rollback_news_ends_ns, service_problems
from swarm_manager.core.overview.services import service_row
from swarm_manager.core.overview.tasks import TaskJudge
from swarm_manager.core.state.derived import changed_ids
from swarm_manager.core.state.shown_times import show
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, Zones, only_utc
from swarm_manager.core.state.trail import Trail

#: Warnings depend on the time and on most of the state, and a service that waits may wait for anything in it.
REVIEW_NS = 5 * SECOND_NS
_NEVER = 2**63


class Moment(NamedTuple):
    """All that a picture is made of."""

    view: View
    managers: Managers = Managers()
    now_ns: int = 0  # of the cluster clock
    wall_ahead_ns: int = 0
    zones: Zones = only_utc
    is_watched: bool = True  # else only its problems are read, and it lacks the rows of tasks that have none
    guard: Guard = nullcontext

    def encoded(self, change: OverviewChange) -> bytes:
        """Serialize a change, with its times and volumes as people are shown them."""
        if self.wall_ahead_ns:
            show(change, self.wall_ahead_ns)
        if has_shown_names(self.view):
            spell_out(self.view, change)
        return change.SerializeToString(deterministic=True)


@dataclass(frozen=True, slots=True)
class Part:
    """All about one node, or about one service and its tasks."""

    name: str = ""
    rows: Mapping[str, Mapping[str, bytes]] = field(default_factory=dict)  # by the noun of their kind, then by id
    findings: Sequence[Finding] = ()
    due_ns: int = _NEVER  # when time alone changes it
    waits_at: int = 0  # the index of the state in which it was found waiting
    steady: Mapping[str, Task] = field(default_factory=dict)  # tasks whose rows change only with them or their nodes
    lacks_targets: bool = False  # the service has routes, and no ready task

    @property
    def is_quiet(self) -> bool:
        """Whether there is nothing to say about it, or to look at again, until it changes."""
        return not (self.findings or self.waits_at or self.lacks_targets) and self.due_ns == _NEVER


NO_PART = Part()


@dataclass(frozen=True, slots=True)
class Picture:
    """All rows and problems. `Picture()` is the one before the first."""

    moment: Moment = field(default_factory=lambda: Moment(Snapshot()))
    cluster: bytes = b""
    nodes: Mapping[str, Part] = field(default_factory=dict)
    services: Map[str, Part] = field(default_factory=Map)
    trail: Trail | None = None  # of the writes to `services`
    unquiet: Mapping[str, Part] = field(default_factory=dict)  # those of `services` that are not quiet
    review: Review = field(default_factory=Review)
    findings: Sequence[Finding] = ()  # of all parts and the warnings, the worst first
    unexplained: Sequence[Finding] = ()  # the same, before they were joined into incidents
    review_at_ns: int = 0
    due_ns: int = 0

    def holds_at(self, moment: Moment) -> bool:
        """Say whether the picture of that moment would be the same."""
        is_same = moment.view is self.moment.view and moment.managers.outline == self.moment.managers.outline
        return is_same and moment.now_ns < self.due_ns


def next_picture(before: Picture, moment: Moment) -> Picture:
    """Return the picture of a later moment."""
    if moment.wall_ahead_ns != before.moment.wall_ahead_ns:
        before = Picture()
    old, (view, managers, now_ns, wall_ahead_ns, zones, _, guard) = before.moment.view, moment
    moved = {key for key in changed_ids(old, view, NODE.plural) if _standing(old, key) != _standing(view, key)}
    affects_nodes = view.cluster is not old.cluster or managers.outline != before.moment.managers.outline
    review, review_at_ns = before.review, before.review_at_ns
    if is_review := affects_nodes or bool(moved) or now_ns >= review_at_ns:
        review_at_ns = now_ns + REVIEW_NS
        review = next_review(review, view, managers, now_ns, now_ns + wall_ahead_ns, zones, guard)
    warnings = review.warnings
    nodes = _nodes(Picture() if affects_nodes else before, moment, warnings)
    services, trail, unquiet = before.services, before.trail, dict(before.unquiet)
    for service_id in _outdated_services(before, moment, moved, is_review=is_review):
        trail = Trail(trail, SERVICE.plural, service_id)
        unquiet.pop(service_id, None)
        if (service := view.services.get(service_id)) is not None:
            part = _guarded_service_part(moment, service, services.get(service_id, NO_PART), moved)
            services = services.set(service_id, part)
            if not part.is_quiet:
                unquiet[service_id] = part
        elif service_id in services:
            services = services.delete(service_id)
    of_parts = (finding for parts in (nodes, unquiet) for part in parts.values() for finding in part.findings)
    unexplained = [*warnings, *of_parts]
    findings = with_repairs(view, explained(view, unexplained, wall_ahead_ns))
    return Picture(
        moment=moment,
        cluster=moment.encoded(OverviewChange(cluster=cluster_row(view, managers, review.notices))),
        nodes=nodes,
        services=services,
        trail=trail,
        unquiet=unquiet,
        review=review,
        findings=before.findings if findings == before.findings else findings,
        unexplained=unexplained,
        review_at_ns=review_at_ns,
        due_ns=min([review_at_ns, *(part.due_ns for part in unquiet.values())]),
    )


def _standing(view: View, node_id: str) -> tuple[object, ...]:
    """Return what services and urgent warnings depend on in a node. Its images and free space change more often."""
    if (node := view.nodes.get(node_id)) is None:
        return ()
    machine = node.description
    return (
        node.status,
        node.spec,
        node.accepted,
        node.role,
        machine.platform,
        machine.engine,
        list(machine.network_problems),
        machine.manager_problem,
        machine.kernel_error,
        dict(machine.stuck_tasks),
        dict(machine.failed_parts),
        view.facts[node_id].refusal,
    )


def _nodes(before: Picture, moment: Moment, warnings: Sequence[Finding]) -> Mapping[str, Part]:
    old, new = ({problem.node_id: problem.reason for problem, _ in some} for some in (before.review.warnings, warnings))
    outdated = changed_ids(before.moment.view, moment.view, NODE.plural)
    outdated.update(node_id for node_id, _ in old.items() ^ new.items())
    if not outdated:
        return before.nodes
    return {
        node_id: _node_part(moment, node, new.get(node_id, "")) if node_id in outdated else before.nodes[node_id]
        for node_id, node in moment.view.nodes.items()
    }


def _node_part(moment: Moment, node: Node, warning: str) -> Part:
    row = moment.encoded(OverviewChange(nodes=[node_row(moment.view, node, moment.managers, warning)]))
    return Part(node_name(node), {NODE.noun: {node.id: row}}, node_problems(node))


def _outdated_services(before: Picture, moment: Moment, moved: set[str], *, is_review: bool) -> set[str]:
    """Return the services whose parts may have changed. `moved` are the nodes whose standing has."""
    old, view = before.moment.view, moment.view
    outdated = changed_ids(old, view, SERVICE.plural) | changed_ids(old, view, "tasks_by_service")
    if cluster_version(old.cluster) != cluster_version(view.cluster):  # new rules begin
        outdated.update(view.services)
    if moved:
        outdated.update(task.service_id for node_id in moved for task in view.tasks_on_node(node_id).values())
        outdated.update(service.id for service in view.services.values() if is_on_every_node(service.spec))
    for service_id, part in before.unquiet.items():
        if part.due_ns <= moment.now_ns or (is_review and 0 < part.waits_at < view.index):
            outdated.add(service_id)
    return outdated


def _guarded_service_part(moment: Moment, service: Service, before: Part, moved: set[str]) -> Part:
    """Return the service's part. If it cannot be made, the last one stays until the next try."""
    with moment.guard(f"service {name_of(service)}"):
        return _service_part(moment, service, before, moved)
    return replace(before, name=name_of(service), steady={}, due_ns=moment.now_ns + REVIEW_NS)


def _service_part(moment: Moment, service: Service, before: Part, moved: set[str]) -> Part:
    view, now_ns, name = moment.view, moment.now_ns, name_of(service)
    reached = progress(view, service.id, now_ns)
    judge = TaskJudge(view, service, reached, now_ns)
    tasks: dict[str, bytes] = {}
    steady: dict[str, Task] = {}
    own_tasks = view.tasks_of_service(service.id)
    for task_id, task in own_tasks.items():
        if before.steady.get(task_id) is task and task.node_id not in moved:
            tasks[task_id], steady[task_id] = before.rows[TASK.noun][task_id], task
        elif (moment.is_watched or judge.may_have_trouble(task)) and judge.is_shown(task):
            row = judge.row(task)
            tasks[task_id] = moment.encoded(OverviewChange(tasks=[row]))
            if row.judgement.severity == SEVERITY_OK:
                steady[task_id] = task
    problems = list(service_problems(view, service, reached, judge.troubles, now_ns))
    for problem in problems:
        problem.service_id = service.id
    summary = service_row(service, reached, problems)
    if (notice := newer_image_notice(view, service)) is not None:
        summary.newer_image.CopyFrom(notice)
    own_row = moment.encoded(OverviewChange(services=[summary]))
    due_ns = [*judge.due_ns, rollback_news_ends_ns(service), next_look_ns(service, now_ns)]
    if reached.settling or (reached.without_data and reached.verdict == reached.VERDICT_WAITING):
        due_ns.append(now_ns + STABLE_NS)
    return Part(
        name=name,
        rows={SERVICE.noun: {service.id: own_row}, TASK.noun: tasks},
        findings=[found(problem, Scope(SERVICE.noun, name)) for problem in problems],
        due_ns=min((at_ns for at_ns in due_ns if at_ns > now_ns), default=_NEVER),
        waits_at=view.index if reached.reason or reached.waiting_for else 0,
        steady=steady,
        lacks_targets=service.id in view.route_services and not any(map(view.is_ready, own_tasks.values())),
    )
