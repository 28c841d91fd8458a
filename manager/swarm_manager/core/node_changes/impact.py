"""Says what a change to nodes would strand or take down.  Every command that changes a node asks here first."""

from collections.abc import Callable, Iterator, Mapping
from itertools import chain
from typing import NamedTuple

from swarm_api.kinds import NODE, SERVICE, Stored, name_of
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Node, Service, Task, Volume
from swarm_api.spec.modes import is_job, is_on_every_node
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.states import is_at_rest, is_folder, is_moving, is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_PAUSE, RestartPolicy

from swarm_manager.core.data.claims import (
    services_of,
    slots_of,
)
from swarm_manager.core.data.copies import Copy, holds_data, is_lost, records_of
from swarm_manager.core.data.folders import holds_slots, is_left_behind, recorded_nodes
from swarm_manager.core.data.mounts import bound_path
from swarm_manager.core.node_changes.trial import without_place
from swarm_manager.core.orchestrate.slots.enforce import NodeRules, Stay, leaves_after_one_shot
from swarm_manager.core.orchestrate.slots.reconciler import restart_policy
from swarm_manager.core.orchestrate.slots.single_runs import is_only_run
from swarm_manager.core.orchestrate.specs.given_files import RECREATE, is_irreplaceable
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction

#: The nodes as they would be, by id; None for one that leaves or is removed.
NodeChanges = Mapping[str, Node | None]
_Sees = Callable[[Stored], bool]


class Stranded(NamedTuple):
    """A copy of a volume or folder with which no task could start."""

    volume: Volume
    node_id: str
    services: list[Service]  #: those that would wait for it


class Outage(NamedTuple):
    """Tasks of a service that must leave their nodes, and would not run elsewhere."""

    service: Service
    tasks: list[Task]
    reason: str


class Impact(NamedTuple):
    """What a change costs."""

    stranded: list[Stranded]
    outages: list[Outage]
    moving: list[Task]  #: other nodes take them over
    stopping: list[Task]  #: they are global, or among the outages


def impact(view: View, changes: NodeChanges) -> Impact:
    """Judge changes that are made together."""
    after = _with_changes(view, changes)
    evicted = _evicted(view, after, changes)
    found = Impact(list(_stranded(view, after, changes)), list(_outages(view, after, changes, evicted)), [], [])
    without_node = {task.id for outage in found.outages for task in outage.tasks}
    for task in chain.from_iterable(evicted.values()):
        stops = task.id in without_node or is_on_every_node(view.services[task.service_id].spec)
        (found.stopping if stops else found.moving).append(task)
    return found


def _with_changes(view: View, changes: NodeChanges) -> Transaction:
    after = Transaction(view)
    for node_id, node in changes.items():
        if node is None:
            after.delete(NODE.number, node_id)
        else:
            after.put(NODE.number, node)
    return after


def cost_of_leaving(view: View, node_id: str) -> list[str]:
    """Return the warnings for a node that is about to leave."""
    found = impact(view, {node_id: None} if node_id in view.nodes else {})
    return [*(describe_stranded(view, stranded) for stranded in found.stranded), *map(describe_outage, found.outages)]


def describe_stranded(view: View, stranded: Stranded, sees: _Sees = lambda _: True) -> str:
    """Word a warning, with the names that its reader may see."""
    what = _named("folder" if is_folder(stranded.volume) else "volume", stranded.volume, sees)
    move = stranded.volume.move
    if is_moving(stranded.volume) and move.source_node_id == stranded.node_id:
        source, target = view.name_of_node(move.source_node_id), view.name_of_node(move.target_node_id)
        return f"{what} is moving to {target}, and needs {source} until it has arrived."
    stays = f"{what} stays on {view.name_of_node(stranded.node_id)}"
    if services := ", ".join(map(name_of, filter(sees, stranded.services))):
        return f"{stays}, and {services} cannot start without it."
    return f"{stays}, out of reach."


def scratch_warnings(view: View, changes: NodeChanges, sees: _Sees = lambda _: True) -> Iterator[str]:
    """Yield a sentence for each scratch folder that its services would leave behind."""
    after = _with_changes(view, changes)
    for volume in sorted(view.volumes.values(), key=name_of):
        for copy in (copy for copy in volume.data if copy.node_id in changes and holds_data(copy)):
            is_left_now = is_left_behind(after, volume, copy) and not is_left_behind(view, volume, copy)
            if is_left_now and any(_users(view, volume, copy)):
                yield (
                    f"{_named('folder', volume, sees)} counts as scratch, so its files stay behind on "
                    f"{view.name_of_node(copy.node_id)}, and its tasks start without them. To keep the tasks with "
                    "these files, give the mount 'x-any-node: false'."
                )


def describe_outage(outage: Outage, sees: _Sees = lambda _: True) -> str:
    """Word a warning, with the names that its reader may see."""
    tasks = "1 task" if len(outage.tasks) == 1 else f"{len(outage.tasks)} tasks"
    text = f"{_named('service', outage.service, sees)} has {tasks} that can run nowhere else."
    return f"{text} {outage.reason}" if sees(outage.service) else text


def _named(noun: str, obj: Service | Volume, sees: _Sees) -> str:
    return f"{noun.capitalize()} {name_of(obj)}" if sees(obj) else f"A {noun} that you may not see"


def _stranded(view: View, after: View, changes: NodeChanges) -> Iterator[Stranded]:
    for volume in sorted(view.volumes.values(), key=name_of):
        for copy in volume.data:
            is_at_stake = copy.node_id in changes and holds_data(copy) and not is_lost(view, copy)
            if is_at_stake and not is_left_behind(after, volume, copy):
                waiting = [
                    user
                    for user in _users(view, volume, copy)
                    if not _reaches(after, user, volume, copy) or _gets_other_name(view, after, user, volume, copy)
                ]
                if waiting or changes[copy.node_id] is None:
                    yield Stranded(volume, copy.node_id, waiting)


def _users(view: View, volume: Volume, copy: Copy) -> Iterator[Service]:
    """Yield the services, stopped ones too, that depend on the copy.  A global one does without the node."""
    for name in services_of(copy):
        service = view.named(SERVICE, name)
        if service is None or service.pending_delete or is_on_every_node(service.spec):
            continue
        mounts = service.spec.task.container.mounts
        if (
            volume.HasField("anonymous")
            or mounted_by(specs_in_use(service))(name_of(volume))
            or any(volume in records_of(view, mount) for mount in filter(bound_path, mounts))
        ):
            yield service


def _reaches(view: View, service: Service, volume: Volume, copy: Copy) -> bool:
    """Say whether the service may start where the copy is.  Of a folder, it takes any that is recorded for it."""
    has_choice = is_folder(volume) and not (holds_slots(copy) and slots_of(copy, name_of(service)))
    places = recorded_nodes(view, name_of(volume), name_of(service)) if has_choice else {copy.node_id}
    return any(_admits(view.nodes[node_id], service) for node_id in places if node_id in view.nodes)


def _gets_other_name(view: View, after: View, service: Service, volume: Volume, copy: Copy) -> bool:
    """Say whether the service names the volume after its machine, and the change accepts another host name."""
    old, node = machine_hostname(view.nodes[copy.node_id]), after.nodes.get(copy.node_id)
    if node is None or machine_hostname(node) == old or old not in name_of(volume):
        return False
    mounts = (mount for mount in service.spec.task.container.mounts if ".Node.Hostname" in mount.source)
    return any(volume in records_of(view, mount) for mount in mounts)


def _admits(node: Node, service: Service) -> bool:
    is_open = node.spec.availability not in (NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_PAUSE)
    return is_open and NodeRules(service).admit(node)


def _outages(view: View, after: View, changes: NodeChanges, evicted: Mapping[str, list[Task]]) -> Iterator[Outage]:
    reasons: dict[str, str] = {}  # by task id
    replaced: list[Task] = []
    for service_id, tasks in evicted.items():
        service = view.services[service_id]
        if is_on_every_node(service.spec):
            if not any(_admits(node, service) for node in after.nodes.values() if not after.node_is_gone(node.id)):
                reasons |= {task.id: "No other node is suitable." for task in tasks}
        elif any(is_irreplaceable(view, task) for task in tasks):
            why = f"Only its node has the files that were copied into a container; to move it, {RECREATE}."
            reasons |= {task.id: why for task in tasks if not is_at_rest(service) or changes[task.node_id] is None}
        elif restart_policy(service).condition == RestartPolicy.CONDITION_NONE and not is_job(service.spec):
            reasons |= {task.id: "Its restart policy is none." for task in tasks if changes[task.node_id] is None}
            replaced += [task for task in tasks if task.id not in reasons]
        else:
            lost = [task for task in tasks if changes[task.node_id] is None and is_only_run(view, service, task)]
            reasons |= {task.id: "It is a one-shot, which is not run again." for task in lost}
            replaced += [task for task in tasks if task.id not in reasons]
    fellows = (task for service_id in evicted for task in view.tasks_of_service(service_id).values())
    placed = (task for task in fellows if is_wanted(task) and is_live(task) and is_assigned(task))
    succeeded = {task.replaces for task in placed if task.node_id not in changes}
    reasons |= without_place(after, (task for task in replaced if task.id not in succeeded))
    for service_id, tasks in sorted(evicted.items(), key=lambda item: name_of(view.services[item[0]])):
        if down := [task for task in tasks if task.id in reasons or task.shares_network_of in reasons]:
            reason = reasons.get(down[0].id, "It shares the network of a task that cannot move.")
            yield Outage(view.services[service_id], down, reason)


def _evicted(view: View, after: View, changes: NodeChanges) -> dict[str, list[Task]]:
    """Return the tasks that could not stay on the changed nodes, by service id."""
    held = (task for node_id in changes for task in view.tasks_on_node(node_id).values() if is_assigned(task))
    tasks = sorted((task for task in held if is_live(task) and is_wanted(task)), key=lambda task: (task.slot, task.id))
    services = (view.services.get(service_id) for service_id in {task.service_id for task in tasks})
    rules = {service.id: NodeRules(service) for service in services if service and not service.pending_delete}
    tasks = [task for task in tasks if task.service_id in rules and outgoing_task(view, task) is None]
    leaving = {task.id for task in tasks if rules[task.service_id].verdict(after, task) is not Stay.MAY_STAY}
    leaving |= {task.id for task in tasks if leaves_after_one_shot(after, task)}
    found: dict[str, list[Task]] = {}
    for task in tasks:
        if task.id in leaving or task.shares_network_of in leaving:
            found.setdefault(task.service_id, []).append(task)
    return found
