"""Decides whether a task takes over the container of an earlier task of its slot, and so its files and host name.

Theory of operation
    A slot's *owner* is the task in which its container has run last. Tasks that never started change nothing about
    that, so the owner is kept in the history until another one has run.

    The next task prefers the owner's node if it would get the same container anyway, and names that container when it
    is placed there. It never waits for that node: files outside mounts hold no replica.

    A container may be unable to start because of its own files, such as a stale PID file. After `MAX_FAILED_STARTS` in
    a row it is *set aside*: the slot gets a new one, and the old one stays for `cp`. A dependency that is down makes
    starts fail too, so those do not count. Some servers give up with exit code 0, as Apache does; a short job differs
    from them in that no task before it was serving ports.
"""

from collections.abc import Iterable, Sequence

from swarm_api.kinds import SERVICE, TASK
from swarm_api.objects_pb2 import Service, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import shared_service
from swarm_api.spec.project_folders import first_volume, open_folders
from swarm_api.spec.task_template import container_fields
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.states import has_used_container, is_failure, is_standalone, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_ORPHANED,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_STARTING,
    PortConfig,
)

from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.state.graphs import reachable
from swarm_manager.core.state.objects import is_live, proven_since_ns, was_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

MAX_FAILED_STARTS = 5
#: A task that ran this long had started well, as in Docker.
STARTED_AFTER_NS = 10 * SECOND_NS


def keeps_containers(view: View) -> bool:
    """Say whether all nodes can hand a container from one task to the next."""
    return cluster_version(view.cluster) >= Release(0, 8)


class Takeovers:
    """Answers for the tasks of one plan, and reads the history of each service once."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._slots: dict[str, dict[tuple[int, str], list[Task]]] = {}

    def owner(self, task: Task) -> Task | None:
        """Return the owner of the container that this task would get anyway; None if it needs another one."""
        if task.service_id not in self._slots:
            self._slots[task.service_id] = _tasks_with_containers(self._view, task)
        of_slot = self._slots[task.service_id].get(_slot_of(task))
        owner = owner_among(of_slot, task.replaces) if of_slot else None
        if owner is None or not _is_available(self._view, owner, task):
            return None
        return owner if _is_same_container(self._view, owner, task) else None

    def owner_to_follow(self, task: Task) -> Task | None:
        """Return the owner on whose node the task belongs, if that node can take it."""
        owner = self.owner(task)
        if owner is None or task.node_id not in ("", owner.node_id) or task.turn == Task.TURN_OF_MOVE:
            return None
        previous = self._view.tasks.get(task.replaces)
        if previous is not None and previous.status.state == TASK_STATE_REJECTED:
            return None
        return None if _is_given_up(self._view, owner) else owner


def give_containers(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Let those of the tasks that have just got their nodes name the containers that they take over."""
    takeovers = Takeovers(txn)
    for placed in assigned:
        if (owner := takeovers.owner(placed)) is None:
            continue
        task = txn.copy_task(txn.tasks[placed.id])
        is_given_up = _is_given_up(txn, owner)
        if not is_given_up and task.node_id == owner.node_id and _has_same_data(owner, task):
            task.takes_over = owner.status.container.container_id
        if task.takes_over or is_given_up:
            task.failed_starts = _failed_starts(txn, owner)
        txn.put(TASK.number, task)
        if is_given_up and task.failed_starts == MAX_FAILED_STARTS:  # later ones of this row have never worked
            set_aside = txn.copy_task(txn.tasks[owner.id])
            set_aside.set_aside = True
            txn.put(TASK.number, set_aside)


def owner_among(of_slot: Sequence[Task], replaced_id: str = "") -> Task | None:
    """Return the task in which the slot's container has run last. The one that is being replaced goes first."""
    ran = {task.id: task for task in of_slot if has_used_container(task)}
    if replaced_id in ran:
        return ran[replaced_id]
    holders = (task for task in ran.values() if not _was_outlived(task, ran.get(task.replaces)))
    return max(holders, key=_age, default=None)


def tasks_to_keep(of_slot: Sequence[Task]) -> set[str]:
    """Return the ids of the tasks that keep the slot's container on its node, and the last one that was set aside."""
    waiting = (task for task in of_slot if is_wanted(task) and not has_used_container(task))
    owners = [owner_among(of_slot), *(owner_among(of_slot, task.replaces) for task in waiting)]
    set_aside = max((task for task in of_slot if task.set_aside), key=_age, default=None)
    return {task.id for task in (*owners, set_aside) if task is not None}


def set_aside_note(task: Task) -> str:
    """Tell a user why the task's container was set aside, and how to get its files."""
    return f"its container failed to start {MAX_FAILED_STARTS} times; 'swarm-cli cp {task.id}:PATH .' gets its files"


def _slot_of(task: Task) -> tuple[int, str]:
    return task.slot, "" if task.slot else task.node_id


def _age(task: Task) -> tuple[int, int, str]:
    return ns(task.meta.created_at), ns(task.status.timestamp), task.id


def _tasks_with_containers(view: View, task: Task) -> dict[tuple[int, str], list[Task]]:
    """Return those of the task's service by slot; none if its tasks always get new containers."""
    slots: dict[tuple[int, str], list[Task]] = {}
    if task.of_job or task.spec.one_off or is_standalone(task) or not keeps_containers(view):
        return slots
    for other in view.tasks_of_service(task.service_id).values():
        if other.status.container.container_id:
            slots.setdefault(_slot_of(other), []).append(other)
    return slots


def _was_outlived(task: Task, replaced: Task | None) -> bool:
    """Say whether the task was started first, and ended before it could take the other one's place."""
    if replaced is None or was_proven(task) or is_live(task) or task.takes_over:
        return False
    return is_live(replaced) or ns(replaced.status.timestamp) > ns(task.status.timestamp)


def _is_available(view: View, owner: Task, task: Task) -> bool:
    """Say whether the owner's node keeps the container, and it stops before the task starts."""
    is_dropped = owner.desired_state >= TASK_STATE_REMOVE or owner.status.state == TASK_STATE_ORPHANED
    if is_dropped or owner.set_aside or owner.node_id not in view.nodes:
        return False
    stops_for_task = bool(task.turn) and task.replaces == owner.id
    return stops_for_task or not (is_live(owner) and is_wanted(owner))


def _is_same_container(view: View, owner: Task, task: Task) -> bool:
    """Say whether the owner's node would make the same container for both tasks."""
    if _settings(owner) != _settings(task) or not _has_same_partner(view, owner, task):
        return False
    node = view.nodes[owner.node_id]
    try:
        old, new = (
            expand_container(container_fields(one.spec).container, values_on(one, node)) for one in (owner, task)
        )
    except TemplateError:  # the node refuses the task
        return False
    return old == new


def _settings(task: Task) -> tuple[object, ...]:
    """Return what a container is made from, and cannot change later."""
    container = task.spec.container
    volumes = {mount.source for mount in container.mounts if mount.inherited}
    volumes.update(first_volume(container, mount) for mount in open_folders(container))
    host_ports = [port for port in task.endpoint.spec.ports if port.publish_mode == PortConfig.PUBLISH_MODE_HOST]
    networks = {attachment.network_id for attachment in task.networks}
    policy = task.restricted, list(task.bind_roots)
    return task.container_generation, container_fields(task.spec), volumes, host_ports, networks, policy


def _has_same_partner(view: View, owner: Task, task: Task) -> bool:
    """Say whether a sidecar joins the container whose network it had. Its own container names that one for life."""
    partner, former = view.tasks.get(task.shares_network_of), view.tasks.get(owner.shares_network_of)
    if partner is None:
        return True
    if former is None:
        return bool(partner.takes_over)
    return partner.status.container.container_id == former.status.container.container_id


def _has_same_data(owner: Task, task: Task) -> bool:
    """Say whether no restore lies between the tasks, and the host name that goes with the data is the container's."""
    restores = {data.name: data.restores for data in owner.data}
    if any(data.restores != restores.get(data.name, 0) for data in task.data):
        return False
    return task.hostname in ("", owner.hostname) or owner.status.container.container_id.startswith(task.hostname)


def _is_given_up(view: View, owner: Task) -> bool:
    count = _failed_starts(view, owner)
    return count > owner.failed_starts and count % MAX_FAILED_STARTS == 0


def _failed_starts(view: View, owner: Task) -> int:
    """Count the slot's failed starts in a row, up to and including this task's."""
    status = owner.status
    ended_ns = view.clock_ns if is_live(owner) else ns(status.timestamp)
    has_lasted = was_proven(owner) and ended_ns - proven_since_ns(owner) >= STARTED_AFTER_NS
    has_failed = is_failure(status) or _has_quit_before_serving(owner)
    if has_lasted or (status.state == TASK_STATE_COMPLETE and not has_failed):
        return 0
    return owner.failed_starts + (has_failed and _had_its_dependencies(view, owner))


def _has_quit_before_serving(task: Task) -> bool:
    """Say whether the task has exited with 0 without listening, although earlier ones served until they were ended."""
    status = task.status
    return status.state == TASK_STATE_COMPLETE and task.HasField("proof") and not status.container.sockets.ports


def _had_its_dependencies(view: View, task: Task) -> bool:
    """Say whether all that the task needs, also through others, has worked from before its start until now."""
    started_ns = next(
        (ns(passed.since) for passed in task.status.states if passed.state >= TASK_STATE_STARTING),
        ns(task.status.timestamp),
    )
    needed = reachable(_needs(view, task.service_id), lambda service_id: _needs(view, service_id))
    return all(_has_worked_since(view, view.services[one], started_ns) for one in needed if one != task.service_id)


def _needs(view: View, service_id: str) -> set[str]:
    spec = view.services.get(service_id, Service()).spec
    names = [shared_service(spec.task), *(dependency.service for dependency in spec.depends_on)]
    found = (view.referred_to(SERVICE, name) for name in names if name)
    return {service.id for service in found if service is not None}


def _has_worked_since(view: View, service: Service, since_ns: int) -> bool:
    if is_job(service.spec) or view.is_end_awaited(service.spec.annotations.name):
        return True  # nobody calls it
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    if wanted and all(task.status.state == TASK_STATE_COMPLETE for task in wanted):
        return True
    return any(view.is_ready(task) and _ready_since_ns(task) <= since_ns for task in wanted)


def _ready_since_ns(task: Task) -> int:
    return max(proven_since_ns(task), ns(task.status.readiness_changed_at))
