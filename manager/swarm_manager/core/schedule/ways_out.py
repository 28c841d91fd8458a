"""Words the commands that help a task whose data are on a node that cannot run it."""

from itertools import chain
from shlex import quote

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec.constraints import parse_constraints
from swarm_api.states import has_options, is_folder, is_moving

from swarm_manager.core.schedule.copies import Copy, copies_of, copy_on
from swarm_manager.core.schedule.folders import nodes_with_folders
from swarm_manager.core.schedule.volumes import local_volumes, nodes_with_data
from swarm_manager.core.state.node_resources import DRAINED, IN_MAINTENANCE, PAUSED
from swarm_manager.core.state.snapshot import View


def node_argument(view: View, copy: Copy) -> str:
    """Name the copy's node for a command: a removed one by its id, since another may have its name by now."""
    return view.name_of_node(copy.node_id)


def restore_command(view: View, volume: Volume, copy: Copy) -> str:
    """Return the command that replaces this copy with a backup."""
    return f"swarm-cli volume restore {_selector(view, volume, copy, '--from')}--node NODE {name_of(volume)} FILE"


def give_up_command(view: View, volume: Volume, copy: Copy) -> str:
    """Return the command that gives up this copy, and no other."""
    return f"swarm-cli volume rm --force {_selector(view, volume, copy, '--node')}{quote(name_of(volume))}"


def way_out(view: View, task: Task) -> str:
    """Say what to do for a task that finds no node; empty unless the nodes with its data are the obstacle."""
    for name, node_ids in chain(nodes_with_folders(view, task), nodes_with_data(view, task)):
        volume = view.named(VOLUME, name)
        if volume is None:
            continue
        copies = (copy for copy in volume.data if copy.node_id in node_ids and copy.node_id in view.nodes)
        advice = [_advice(view, task, volume, copy) for copy in copies]
        if advice and all(advice):
            return advice[0]
    return ""


def _advice(view: View, task: Task, volume: Volume, copy: Copy) -> str:
    if view.node_is_gone(copy.node_id):
        return _for_down_node(view, volume, copy)
    if is_moving(volume):
        return ""
    move = _move_command(view, task, volume, copy)
    constraints = parse_constraints(task.spec.placement.constraints, skip_unreadable=True)
    if not all(constraint.soft or constraint.matches(view.nodes[copy.node_id]) for constraint in constraints):
        return move and f"Change the constraint, or run '{move}' for a node that meets it."
    if view.facts[copy.node_id].refusal in (DRAINED, PAUSED, IN_MAINTENANCE):
        activate = f"swarm-cli node activate {node_argument(view, copy)}"
        return f"Run '{activate}' or '{move}'." if move else f"Run '{activate}'."
    return ""


def _for_down_node(view: View, volume: Volume, copy: Copy) -> str:
    node, give_up = view.name_of_node(copy.node_id), give_up_command(view, volume, copy)
    if is_moving(volume):
        return f"Bring {node} back, or end the move with 'swarm-cli volume cancel {name_of(volume)}'."
    if is_folder(volume):
        return f"Bring {node} back, or start empty: run '{give_up}' and deploy with --allow-mount-changes."
    restore = "" if has_options(volume) else f" restore a backup with '{restore_command(view, volume, copy)}',"
    return f"Bring {node} back,{restore} or start empty with '{give_up}'."


def _move_command(view: View, task: Task, volume: Volume, copy: Copy) -> str:
    if is_folder(volume) or has_options(volume) or not task.slot:
        return ""
    mounted = local_volumes(task, view.nodes[copy.node_id])
    names = sorted({name_of(volume), *(name for name in mounted if copy_on(view.named(VOLUME, name), copy.node_id))})
    return f"swarm-cli volume move {_selector(view, volume, copy, '--from')}{' '.join(names)} NODE"


def _selector(view: View, volume: Volume, copy: Copy, flag: str) -> str:
    return f"{flag} {node_argument(view, copy)} " if len(copies_of(view, volume)) > 1 else ""
