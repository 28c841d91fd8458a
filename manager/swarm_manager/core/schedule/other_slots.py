"""Keeps a slot off the data of its service's other slots, and off those that were given up.

A node has one volume of each name, so replicas on one node share it for good. Those that are to have separate copies
therefore wait for a node of their own.
"""

from collections.abc import Iterable, Sequence

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Node, Task, Volume
from swarm_api.spec._known_databases import is_known_database
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.claims import claim_of, claims_on, has_claim
from swarm_manager.core.data.copies import records_of
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.data.sharing import Copies, copies_for_task, per_replica
from swarm_manager.core.data.volumes import needed_copies
from swarm_manager.core.schedule.filters import Filter, admits
from swarm_manager.core.schedule.nodes import NodeInfo
from swarm_manager.core.state.snapshot import View


def avoid_other_slots(view: View, task: Task, nodes: Iterable[NodeInfo], filters: Sequence[Filter]) -> list[Filter]:
    """Return a filter against nodes with another slot's copy.

    If no other node passes the task's `filters`, a new slot may share one, as in a cluster of one node. It waits
    instead if it has lost its own, if its spec asks for separate copies, or if it is a database.
    """
    own = claim_of(task)
    taken: set[str] = set()
    forbidden: set[str] = set()
    for mount in task.spec.container.mounts:
        if kind_of(mount) is not MountKind.VOLUME or mount.read_only or ".Task.Slot" in mount.source:
            continue
        copies = copies_for_task(view, task, mount)
        if copies is Copies.ONE:
            continue
        must_be_alone = copies is Copies.OF_DATABASES or _asks_for_own_copy(view, task, mount)
        for volume in records_of(view, mount):
            former_sharers = {other for lost in volume.displaced if has_claim(lost, own) for other in claims_on(lost)}
            starts_again = bool(former_sharers) and not needed_copies(view, task, mount)
            for copy in volume.data:
                siblings = {other for other in claims_on(copy) if other.service == own.service}
                if siblings and own not in siblings:
                    taken.add(copy.node_id)
                    if must_be_alone or (starts_again and siblings.isdisjoint(former_sharers)):
                        forbidden.add(copy.node_id)
    if not taken:
        return []
    has_choice = any(info.id not in taken and not info.facts.refusal and admits(info, filters) for info in nodes)
    avoided = taken if has_choice else forbidden
    words = "the data of another replica (add a node, or scale down and remove the copy that becomes unused)"
    return [Filter(lambda info: info.id not in avoided, f"has {words}", f"have {words}", is_static=True)]


def _asks_for_own_copy(view: View, task: Task, mount: Mount) -> bool:
    """A slot that has inherited a sibling's copy can run nowhere else, so only a database waits then."""
    spec = view.services[task.service_id].spec
    has_no_choice = bool(needed_copies(view, task, mount)) and not is_known_database(spec)
    return bool(spec.recreations or per_replica(spec, mount)) and not has_no_choice


def avoid_given_up_copies(view: View, task: Task) -> list[Filter]:
    """Return filters against nodes with a given-up copy, where a replica that replaces itself would wait for a user."""
    service = view.services.get(task.service_id)
    if service is None or not service.spec.recreations:
        return []
    volumes = (view.named(VOLUME, name) for name in local_volumes(task, Node()))
    return [_without_given_up_copy(volume) for volume in volumes if volume and volume.given_up_node_ids]


def _without_given_up_copy(volume: Volume) -> Filter:
    node_ids = set(volume.given_up_node_ids) - {copy.node_id for copy in volume.data}
    name = name_of(volume)
    advice = f"if no one needs its files, delete it with 'swarm-cli volume rm --node NODE {name}'"
    words = f"a given-up copy of {name} ({advice})"
    return Filter(lambda info: info.id not in node_ids, f"has {words}", f"have {words}", is_static=True)
