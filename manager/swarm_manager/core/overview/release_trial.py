"""The leader's record of what the old and new tasks of an update answer, and what it commits of that.

The answers stay in its memory. Only a doubt or a failure (`routes/answer_rule.py`) goes into the update's status, where
the planner finds it. A leader that has missed the start of the new tasks cannot know whether they have worked since.
So it compares them only with old tasks that serve at the same time.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import groupby

from swarm_api.kinds import SERVICE
from swarm_api.node_readings_pb2 import ReadAnswersRequest, ReadAnswersResponse
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import UpdateConfig

from swarm_manager.core.orchestrate.specs.roles import acts_as_one_shot
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off, monitor_ns
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.updates.failed_answers import has_failed_answers
from swarm_manager.core.overview.lost_nodes import needed_by
from swarm_manager.core.overview.migrations import is_migrating, migrated_ns
from swarm_manager.core.releases import release_of_task, releases_of_tasks
from swarm_manager.core.routes.answer_rule import Answer, Ruling, Standing, rule_on
from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.routes.pauses import is_paused
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, is_live, proven_since_ns, stack_of, was_proven
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_MAX_DOUBT_NS = 60 * SECOND_NS  # after the last new task was proven
_INHERITED_DOUBT_NS = 10 * SECOND_NS  # a new leader keeps it until it has answers of its own
_MAX_AGE_NS = 900 * SECOND_NS
_KEPT_PER_SECOND, _KEPT = 30, 3000  # of each release on each route
_ASKED = 1000  # of a node at a time, shared among the tasks
_MIN_PER_TASK, _MAX_PER_TASK = 5, 100
_LATE_LINES_US = 3_000_000  # a line takes a moment to reach the node's log


def is_on_trial(service: Service) -> bool:
    """Say whether the answers of the service's new tasks can fail its update. Those of a rollback or restart cannot."""
    if service.update_status.state not in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_CANARY):
        return False
    ignores_failures = service.spec.update.failure_action == UpdateConfig.FAILURE_ACTION_CONTINUE
    return monitor_ns(service) > 0 and not ignores_failures and not service.HasField("restart_asked_at")


def judged_routes(view: View, service_id: str) -> list[EffectiveRoute]:
    """Return the routes whose answers count for the service."""
    if cluster_version(view.cluster) < Release(0, 8):
        return []
    return [route for route in route_table(view).routes.values() if service_id in route.service_ids]


def attempt_of(service: Service) -> tuple[int, int]:
    """Return what tells this attempt of an update from the next."""
    return ns(service.update_status.started_at), ns(service.update_status.resumed_at)


def has_young_task(view: View, service: Service, now_ns: int) -> bool:
    """Say whether a new task has served for so short a time that a doubt would hold the update."""
    return now_ns < _end_of_doubt_ns(view, service)


@dataclass(slots=True)
class _RouteRecord:
    old: list[Answer] = field(default_factory=list)
    new: list[Answer] = field(default_factory=list)
    worked_ns: int = 0


class Trial:
    """The answers during one attempt of an update."""

    def __init__(self, view: View, service: Service, now_ns: int) -> None:
        self.attempt = attempt_of(service)
        self._routes: dict[str, _RouteRecord] = defaultdict(_RouteRecord)
        self._read_until_us: dict[tuple[str, str], int] = {}  # by node and task, on the node's clock
        self._heard_us: dict[str, int] = {}  # by node
        self._open: dict[str, Counter[str]] = {}  # the requests that new tasks have, by node and route
        is_late = now_ns > _first_start_ns(view, service, now_ns) + 2 * SECOND_NS
        self._missed_until_ns = now_ns if is_late else 0

    def question(self, view: View, service: Service, node_id: str) -> ReadAnswersRequest:
        """Return what to ask a routing node."""
        tasks = [*_old_tasks(view, service), *_new_tasks(view, service)]
        floor_us = self._heard_us.get(node_id, 0) - _LATE_LINES_US
        after_us = {task.id: max(self._read_until_us.get((node_id, task.id), 0), floor_us) for task in tasks}
        limit = min(max(_ASKED // max(len(tasks), 1), _MIN_PER_TASK), _MAX_PER_TASK)
        return ReadAnswersRequest(after_us=after_us, limit=limit)

    def note(self, view: View, service: Service, node_id: str, reply: ReadAnswersResponse, asked_ns: int) -> None:
        """Take a node's reply to a question from this time of the cluster clock."""
        is_outdated = outdated_test(view, service)
        self._heard_us[node_id] = reply.now_us
        self._open[node_id] = Counter()
        for held in reply.open_requests:
            if held.task_id in view.tasks and not is_outdated(view.tasks[held.task_id]):
                self._open[node_id][held.route_id] += held.count
        for told in reply.answers:
            if (task := view.tasks.get(told.task_id)) is None:
                continue
            key = node_id, task.id
            self._read_until_us[key] = max(self._read_until_us.get(key, 0), told.at_us)
            at_ns = asked_ns - (reply.now_us - told.at_us) * 1000
            answer = Answer(at_ns, at_ns - proven_since_ns(task), told.client, told.url, told.status)
            if is_outdated(task):
                self._routes[told.route_id].old.append(answer)
            elif at_ns >= ns(service.update_status.resumed_at):
                self._routes[told.route_id].new.append(answer)

    def decided(self, view: View, service: Service, now_ns: int) -> Service:
        """Return a copy of the service whose update has the present doubt or failure."""
        changed = copy_of(service)
        status = changed.update_status
        if now_ns >= self._missed_until_ns + _INHERITED_DOUBT_NS:
            status.ClearField("in_doubt_until")
        new = _new_tasks(view, service)
        if all(has_failed_answers(service, task) for task in new):  # also if there are none
            return changed
        rulings = self._rulings(view, service, now_ns)
        for route, ruling in rulings:
            if ruling.standing is Standing.FAILED:
                status.ClearField("in_doubt_until")
                status.answers_failed_at.FromNanoseconds(now_ns)
                status.answers_error = _error_of(view, route, ruling)
                return changed
        until_ns = _end_of_doubt_ns(view, service)
        if now_ns < until_ns and any(ruling.standing is Standing.IN_DOUBT for _, ruling in rulings):
            status.in_doubt_until.FromNanoseconds(until_ns)
        return changed

    def _rulings(self, view: View, service: Service, now_ns: int) -> list[tuple[EffectiveRoute, Ruling]]:
        old_serves = any(map(view.is_ready, _old_tasks(view, service)))
        supplied_ns = _supplied_since_ns(view, service, now_ns)
        outage_ns = supplied_ns if supplied_ns > _first_start_ns(view, service, now_ns) else 0
        migrating_until_ns = now_ns if is_migrating(view, service) else migrated_ns(view, service)
        settled_ns = max([migrating_until_ns, *_ends_of_updates(view, service, now_ns)])
        rulings = []
        for route in judged_routes(view, service.id):
            record = self._routes[route.id]
            record.old, record.new = _thinned(record.old, now_ns), _thinned(record.new, now_ns)
            paused_ns = now_ns if is_paused(view, route) else 0  # allowed addresses still reach the tasks
            worked_ns = max(record.worked_ns, self._missed_until_ns, outage_ns, paused_ns)
            ruling = rule_on(
                record.old,
                record.new,
                now_ns,
                worked_ns=worked_ns,
                old_serves=old_serves,
                settled_ns=settled_ns,
                still_open=sum(of_node[route.id] for of_node in self._open.values()),
            )
            record.worked_ns = ruling.worked_ns
            rulings.append((route, ruling))
        return rulings


def _new_tasks(view: View, service: Service) -> list[Task]:
    """Return the proven tasks of the update, without those that had ended when it was resumed."""
    is_outdated, began_ns = outdated_test(view, service), max(attempt_of(service))
    return [task for task in _proven_tasks(view, service, began_ns) if not is_outdated(task)]


def _old_tasks(view: View, service: Service) -> list[Task]:
    """Return the tasks of the releases that the update replaces. One that failed earlier is no measure."""
    replaced = filter(outdated_test(view, service), _proven_tasks(view, service, ns(service.update_status.started_at)))
    releases = releases_of_tasks(replaced)
    return [task for task in _proven_tasks(view, service, 0) if release_of_task(task) in releases]


def _proven_tasks(view: View, service: Service, since_ns: int) -> list[Task]:
    proven = filter(was_proven, view.tasks_of_service(service.id).values())
    return [task for task in proven if is_live(task) or ns(task.status.timestamp) >= since_ns]


def _first_start_ns(view: View, service: Service, now_ns: int) -> int:
    first_ns = min(map(proven_since_ns, _new_tasks(view, service)), default=now_ns)
    return max(first_ns, ns(service.update_status.resumed_at))


def _end_of_doubt_ns(view: View, service: Service) -> int:
    last_ns = max(map(proven_since_ns, _new_tasks(view, service)), default=0)
    return max(last_ns, ns(service.update_status.resumed_at)) + _MAX_DOUBT_NS


def _supplied_since_ns(view: View, service: Service, now_ns: int) -> int:
    """Return since when all that the service may need has been up; `now_ns` if something is down.

    A file need not say that it needs its database. So the services of its stack count too if they have mounts, unless
    they came with this deploy.
    """
    fellows = members_of(view, SERVICE, stack_of(service)) if stack_of(service) else ()
    earlier = (other for other in fellows if other.spec_version.index < service.spec_version.index)
    with_data = {other.id for other in earlier if other.spec.task.container.mounts and not is_switched_off(other.spec)}
    up_since_ns = [0]
    for needed_id in needed_by(view, service.id) | with_data:
        if not acts_as_one_shot(view, view.services[needed_id]):
            ready = filter(view.is_ready, view.tasks_of_service(needed_id).values())
            up_since_ns.append(min(map(proven_since_ns, ready), default=now_ns))
    return max(up_since_ns)


def _ends_of_updates(view: View, service: Service, now_ns: int) -> Iterator[int]:
    """Yield when the tasks that the service needs came up; `now_ns` for one that an update has yet to replace."""
    for needed in (view.services[key] for key in needed_by(view, service.id)):
        is_updating = needed.update_status.state == UpdateStatus.STATE_UPDATING
        is_outdated = outdated_test(view, needed)
        for task in filter(view.is_ready, view.tasks_of_service(needed.id).values()):
            yield now_ns if is_updating and is_outdated(task) else proven_since_ns(task)


def _thinned(answers: list[Answer], now_ns: int) -> list[Answer]:
    """Return the recent answers in order, with few enough in each second that those of a busy minute fit."""
    recent = sorted(answer for answer in answers if answer.at_ns > now_ns - _MAX_AGE_NS)
    seconds = groupby(recent, key=lambda answer: answer.at_ns // SECOND_NS)
    return [answer for _, of_second in seconds for answer in list(of_second)[-_KEPT_PER_SECOND:]][-_KEPT:]


def _error_of(view: View, route: EffectiveRoute, ruling: Ruling) -> str:
    url = urls_of(route.route, route_table(view).config)[0]
    return (
        f"the new version answered {ruling.new.errors} of {ruling.new.answers} requests for {url} with 5xx, "
        f"and the earlier one {ruling.old.errors} of {ruling.old.answers}"
    )
