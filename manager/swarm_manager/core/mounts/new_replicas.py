"""Finds the data that a service has, and that its new replicas will not get."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec._mount_kinds import MountKind, kind_of, writable
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import has_one_task
from swarm_api.spec.written_data import written_data
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.copies import holds_data, records_of
from swarm_manager.core.data.folders import held_folders
from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.data.sharing import (
    any_task,
    first_groups,
    is_declared_shared,
    is_kept_apart,
    is_kept_together,
    new_volumes,
    users_of,
)
from swarm_manager.core.data.volumes import needed_copies, slots_with_data
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.state.snapshot import View

_NOT_COPIED = "No data are copied between replicas."
_OWN_VOLUMES = "A database does not survive that: to give each replica its own, end the name in -{{.Task.Slot}}."


def new_replica_warnings(view: View, service: Service, replicas_before: int) -> Iterator[str]:
    """Yield a sentence for each mount whose data a further replica lacks. `service` has its new spec."""
    if service.pending_delete or service.spec.replicated.replicas <= max(replicas_before, 1):
        return
    for mount in service.spec.task.container.mounts:
        if kind_of(mount) is MountKind.VOLUME:
            yield from _about_volume(view, service, mount, replicas_before)
        elif writable([mount], MountKind.NODE_FOLDER, MountKind.ANY_NODE_FOLDER) and replicas_before:
            yield from _about_folder(view, service, data_folder(mount))
    yield from _about_new_volumes(view, service)
    yield from _about_anonymous_volumes(view, service)


def _about_new_volumes(view: View, service: Service) -> Iterator[str]:
    """Yield a sentence for each volume that the replicas begin: whether they get one copy or separate ones."""
    name, volumes = name_of(service), new_volumes(view, service.spec.task)
    # With `x-recreate-after`, the user has said that the replicas keep the same data apart.
    if not volumes or service.spec.recreations or not _may_spread(view, service):
        return
    literal = [volume for volume in volumes if "{{" not in volume]  # a template may give each service another name
    splits = [[_makes_several_copies(view, one, group) for group in first_groups(view, one)] for one in literal]
    has_company = any(len(users_of(view, volume)) > 1 for volume in literal)
    remedy = f"To share one, give the service the affinity service=={name} (deploy.placement.x-affinities)"
    if is_kept_apart(service):
        remedy = "To share one, drop what keeps the replicas on different nodes"
    for volume in volumes:
        if ".Task.Slot" in volume or not _is_written(view, volume):
            continue
        if not all(map(any, splits)):  # one volume with a single copy keeps all replicas on its node
            if has_company:
                yield from _about_one_copy(view, service, volume)
        elif all(map(all, splits)):
            yield (
                f"The replicas of {name} get a separate volume {volume} on each node, and do not see each other's "
                f"files, which suits a replicated database. {remedy}; first scale to 1, and delete the other copies "
                f"with 'swarm-cli volume rm --node NODE {volume}'."
            )
        else:
            yield (
                f"The replicas of {name} get a separate volume {volume} on each node if they can start first, and "
                "share one if another service on their volumes does. To settle that, let one depend on the other."
            )


def _about_one_copy(view: View, service: Service, volume: str) -> Iterator[str]:
    """Yield a sentence if the replicas write one copy although the spec does not ask for that."""
    if is_kept_apart(service) or is_kept_together(service) or is_declared_shared(view, volume):
        return
    if volume in written_data(service.spec.task):
        yield (
            f"The replicas of {name_of(service)} run on one node, because they share a volume, and write the same "
            f"files in {volume}. {_OWN_VOLUMES}"
        )


def _may_spread(view: View, service: Service) -> bool:
    """Say whether more than one node can take the service's replicas."""
    if has_one_task(service.spec) or is_kept_together(service):
        return False
    places = (nodes for _, nodes in homes(view, any_task(service)))
    return len(_open_nodes(view, service).intersection(*places)) > 1


def _makes_several_copies(view: View, volume: str, group: list[Service]) -> bool:
    is_of_one_service = len(group) == 1 and not is_declared_shared(view, volume)
    return any(_may_spread(view, user) for user in group if is_of_one_service or is_kept_apart(user))


def _is_written(view: View, volume: str) -> bool:
    return any(volume in written_data(user.spec.task) for user in users_of(view, volume))


def _about_volume(view: View, service: Service, mount: Mount, replicas_before: int) -> Iterator[str]:
    name, spec = name_of(service), service.spec
    volumes = [volume for volume in records_of(view, mount) if any(map(holds_data, volume.data))]
    slots = {slot for volume in volumes for slot in slots_with_data(view, name, volume)}
    if not (slots or replicas_before) and len(needed_copies(view, any_task(service), mount)) == 1:
        yield from _about_one_copy(view, service, mount.source)
    if not slots or spec.replicated.replicas <= len(slots):
        return
    further = Task(service_id=service.id, service_annotations=spec.annotations, spec=spec.task)
    further.slot = max(*slots, replicas_before) + 1
    if needed_copies(view, further, mount):  # it follows the data of another service
        return
    taken = {copy.node_id for volume in volumes for copy in volume.data}
    never_shares = ".Task.Slot" in mount.source or spec.task.placement.max_replicas == 1
    has_free_node = bool(_open_nodes(view, service) - taken) and not is_kept_together(service)
    if never_shares or has_free_node:
        yield f"A new replica of {name} gets an empty volume {mount.source} of its own. {_NOT_COPIED}"
    elif not mount.read_only:
        yield (
            f"No other node can take a new replica of {name}, so it writes the same files in the volume "
            f"{mount.source} as an existing one. A database does not survive that."
        )


def _about_folder(view: View, service: Service, path: str) -> Iterator[str]:
    name = name_of(service)
    holders = dict(held_folders(view, name, service.spec.task)).values()
    if ".Task.Slot" in path:
        yield f"A new replica of {name} gets a folder {path} of its own, which may be empty. {_NOT_COPIED}"
    elif len(_open_nodes(view, service).intersection(*holders)) > 1:
        yield (
            f"A new replica of {name} on another node gets that node's own folder {path}, which may be empty unless "
            f"it is on a shared file system. {_NOT_COPIED}"
        )


def _about_anonymous_volumes(view: View, service: Service) -> Iterator[str]:
    slots_by_target: dict[str, set[int]] = {}
    for volume in kept_for(view, service):
        slots_by_target.setdefault(volume.anonymous.target, set()).add(volume.anonymous.slot)
    for target, slots in sorted(slots_by_target.items()):
        if len(slots) < service.spec.replicated.replicas:
            yield f"A new replica of {name_of(service)} gets an empty volume at {target}. {_NOT_COPIED}"


def _open_nodes(view: View, service: Service) -> set[str]:
    """Return the nodes that take tasks and meet the service's constraints."""
    rules = NodeRules(service)
    return {node.id for node in view.nodes.values() if not view.facts[node.id].refusal and rules.admit(node)}
