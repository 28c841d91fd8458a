"""Refuses requests about a volume that is busy, in use or out of reach, and says what to do instead."""

from collections.abc import Callable, Collection, Iterable, Sequence

from swarm_api.kinds import NODE, VOLUME, is_removed, name_of
from swarm_api.objects_pb2 import Node, Task, Volume
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.spec.templates import as_pattern
from swarm_api.states import has_left, is_folder, is_wanted
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import find, sees
from swarm_manager.core.data.copies import Copy, copies_of, copy_on, place_of
from swarm_manager.core.data.volume_work import Work, explain, work_on
from swarm_manager.core.orchestrate.volumes.lost_copies import is_out_of_reach
from swarm_manager.core.orchestrate.volumes.volume_moves import next_tasks
from swarm_manager.core.orchestrate.volumes.volume_removal import holders
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.schedule.ways_out import node_argument, restore_command, restore_recorded
from swarm_manager.core.state.node_resources import DRAINED, IN_MAINTENANCE, PAUSED
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.lookup import first_few, name_in


def named_by_services(view: View) -> Callable[[str], bool]:
    """A test for whether any service mounts the volume of a name, or has a template that may become that name."""
    return mounted_by(spec for service in view.services.values() for spec in specs_in_use(service))


def unknown_volumes(view: View, names: Collection[str]) -> list[str]:
    """Return those of these volumes that are not recorded and that no service mounts: a node would make empty ones.

    The answer tells nothing about a volume that the caller may not use: its mount is refused elsewhere.
    """
    unrecorded = [name for name in names if view.named(VOLUME, name) is None and as_pattern(name) == name]
    if not unrecorded:
        return []
    is_named = named_by_services(view)
    return [name for name in unrecorded if grants(view).may("use", VOLUME.noun, name) and not is_named(name)]


def target_node(view: View, node: str) -> str:
    """Return the id of a node that is to get data; raise RefusedError unless it takes tasks."""
    target = find(view, NODE, node).id
    if refusal := view.facts[target].refusal:
        name, cli = view.name_of_node(target), "choose one that takes tasks"
        if refusal in (DRAINED, PAUSED, IN_MAINTENANCE):
            cli += f", or run 'swarm-cli node activate {name}'"
        raise RefusedError(f"Node {name} is {refusal}", Remedy(action="Choose a node that takes tasks.", cli=cli))
    return target


def node_of_copy(view: View, volume: Volume, node: str) -> str:
    """Return the id of the node that a user means, which may be a removed one that had a copy."""
    meant = [copy.node_id for copy in copies_of(view, volume) if node in (copy.node_id, place_of(view, copy))]
    if len(meant) > 1:
        raise RefusedError(f"Several nodes named {node} had data of {name_of(volume)}; give an id: {first_few(meant)}.")
    return meant[0] if meant else find(view, NODE, node).id


def chosen_copy(view: View, volume: Volume, node: str, flag: str) -> Copy:
    """Return the copy on the node that `flag` names, or the only one."""
    copies = copies_of(view, volume)
    if not copies:
        raise RefusedError(f"No node has data of the volume {name_of(volume)}.")
    chosen = copy_on(volume, node_of_copy(view, volume, node)) if node else copies[0]
    if chosen is None or (len(copies) > 1 and not node):
        raise choice_among(view, volume, copies, flag)
    return chosen


def choice_among(view: View, volume: Volume, copies: Sequence[Copy], flag: str) -> RefusedError:
    """Make the refusal that asks which of these copies is meant."""
    nodes = first_few(sorted(node_argument(view, volume, copy) for copy in copies))
    remedy = Remedy(action="Name one of these nodes.", cli=f"name one of these with {flag}")
    return RefusedError(f"Volume {name_of(volume)} has data on {nodes}", remedy)


def node_with_data(view: View, volume: Volume, node: str, flag: str) -> str:
    """Return the node of the `chosen_copy`; raise RefusedError unless its files can be read."""
    refuse_folder(volume)
    refuse_removed(volume)
    copy = chosen_copy(view, volume, node, flag)
    if is_out_of_reach(view, copy):
        raise unreachable(view, volume, copy)
    return copy.node_id


def tasks_of_copy(view: View, volume: Volume, copy: Copy) -> list[Task]:
    """Return the next task of each slot that uses the copy, also if its node was removed."""
    return [task for _, task in next_tasks(view, [volume], view.nodes.get(copy.node_id, Node(id=copy.node_id)))]


def unreachable(view: View, volume: Volume, copy: Copy) -> RefusedError:
    """Make the refusal of a request that needs a copy which is out of reach."""
    name, place = name_of(volume), place_of(view, copy)
    recorded = restore_recorded(view, volume, copy)
    from_file = restore_command(view, volume, copy, tasks_of_copy(view, volume, copy))
    cli = recorded or f"restore a backup with '{from_file}'"
    if copy.node_id not in view.nodes:
        cause = f"Node {place}, which had the data of {name}, was removed"
    elif has_left(view.nodes[copy.node_id]):
        cause, cli = f"Node {place}, which has the data of {name}, has left", f"join it again, or {cli}"
    elif view.node_is_gone(copy.node_id):
        cause, cli = f"Node {place}, which has the data of {name}, is down", f"bring it back, or {cli}"
    else:
        cause = f"Node {place} does not have the data of {name}"
    rpc = "RestoreBackups" if recorded else "RestoreVolume"
    return RefusedError(cause, Remedy(action="Restore a backup.", cli=cli, rpc=rpc, target=name))


def refuse_folder(volume: Volume) -> None:
    """Raise RefusedError for the record of a folder."""
    if is_folder(volume):
        raise RefusedError(
            f"{name_of(volume)} is a folder of a node, whose files the cluster leaves alone; copy them yourself, and "
            "deploy with a constraint if its services are to use another node."
        )


def refuse_taken_place(view: View, volume: Volume, node_id: str) -> None:
    """Raise RefusedError if the node has a copy or a leftover of the volume."""
    node, name = view.name_of_node(node_id), name_of(volume)
    if copy_on(volume, node_id) is not None:
        raise RefusedError(f"Node {node} has other data of the volume {name}; choose another node.")
    if any(leftover.node_id == node_id for leftover in volume.leftovers):
        remedy = Remedy(
            action="Try again later, or delete that copy.",
            cli=f"try again later, or delete it with 'swarm-cli volume rm --node {node} {name}'",
            rpc="DeleteVolumes",
            target=name,
        )
        raise RefusedError(f"Node {node} has yet to delete what an earlier move of {name} left there", remedy)


def refuse_busy(view: View, volume: Volume, node_ids: Collection[str] = (), *, besides: Work | None = None) -> None:
    """Raise RefusedError while other work holds the volume on one of these nodes, by default on any."""
    if work := work_on(view, volume, node_ids, besides=besides):
        raise RefusedError(*explain(view, volume, work))


def refuse_removed(volume: Volume) -> None:
    """Raise RefusedError while the volume is being deleted."""
    if is_removed(volume):
        raise RefusedError(
            f"Volume {name_of(volume)} is being deleted; wait until it is gone. {volume.removal.message}".strip()
        )


def refuse_used_volume(view: View, volume: Volume, node_ids: Iterable[str] | None = None) -> None:
    """Raise RefusedError if the volume is busy, or a task has it on one of these nodes, by default on any."""
    refuse_busy(view, volume)
    held = (task for node_id in node_ids or view.nodes for task in holders(view, volume, node_id) if is_live(task))
    # A node that is down never reports that a task has stopped.
    refuse_users(view, volume, [task for task in held if is_wanted(task) or not view.node_is_gone(task.node_id)])


def refuse_users(view: View, volume: Volume, users: Sequence[Task], remedy: Remedy | None = None) -> None:
    """Raise RefusedError if there are any, with the names of those that the caller may see."""
    if users:
        seen = list(filter(sees(view), users))
        who = first_few(sorted({name_in(view, task) for task in seen})) or "tasks that you may not see"
        raise RefusedError(f"Volume {name_of(volume)} is used by {who}", remedy or _how_to_end(view, seen))


def _how_to_end(view: View, tasks: Sequence[Task]) -> Remedy:
    services = filter(None, (view.services.get(task.service_id) for task in tasks if is_wanted(task)))
    specs = {name_of(service): service.spec for service in services if not service.pending_delete}
    if jobs := " ".join(sorted(name for name, spec in specs.items() if is_job(spec))):
        cli = f"first remove the job ('swarm-cli service rm {jobs}')"
        return Remedy(action="Remove the job first.", cli=cli, rpc="RemoveService")
    if running := " ".join(sorted(name for name, spec in specs.items() if not is_stopped(spec))):
        cli = f"first stop the service ('swarm-cli service stop {running}')"
        return Remedy(action="Stop the service first.", cli=cli, rpc="ChangeServices")
    return Remedy(action="Try again when the tasks have ended.", cli="try again when the tasks have ended")
