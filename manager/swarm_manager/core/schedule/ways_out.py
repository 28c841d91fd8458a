"""Words the commands that help a task whose data are on a node that cannot run it."""

from collections.abc import Collection, Iterable
from shlex import quote

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec.constraints import meets_hard_constraints, parse_constraints
from swarm_api.states import has_left, has_options, is_folder, is_moving

from swarm_manager.core.data.booted_copies import booted_copy, confirm_command
from swarm_manager.core.data.copies import Copy, copies_of, copy_on, place_of
from swarm_manager.core.data.folders import nodes_with_folders
from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.inherited_mounts import slot_of
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.schedule.copy_backups import has_backup, last_good, series_of_copies
from swarm_manager.core.schedule.nodes import placed_tasks
from swarm_manager.core.schedule.projects import partner_node
from swarm_manager.core.state.node_resources import DRAINED, IN_MAINTENANCE, NO_ENGINE, NO_KERNEL, PAUSED
from swarm_manager.core.state.snapshot import View

#: The volumes and folders that hold a task, each with the nodes that have it.
_Places = list[tuple[str, frozenset[str]]]


def node_argument(view: View, volume: Volume, copy: Copy) -> str:
    """Name the copy's node for a command: by its id if it was removed, or has the name of a removed one."""
    name = view.name_of_node(copy.node_id)
    is_ambiguous = any(other.node_id != copy.node_id and place_of(view, other) == name for other in volume.data)
    return copy.node_id if is_ambiguous else name


def nodes_with_other_data(view: View, volume: Volume, tasks: Iterable[Task]) -> set[str]:
    """Return the nodes that are up and hold these tasks by another volume or a folder."""
    found: set[str] = set()
    for task in (task for task in tasks if task.slot):
        others = (node_ids for name, node_ids in homes(view, task) if name != name_of(volume))
        up = [{node_id for node_id in node_ids if not view.node_is_gone(node_id)} for node_ids in others]
        anywhere = set().union(*up)
        found |= anywhere.intersection(*filter(None, up)) or anywhere
    return found


def restore_command(view: View, volume: Volume, copy: Copy, tasks: Iterable[Task] = ()) -> str:
    """Return the command that replaces this copy with a backup, next to the other data of these tasks."""
    node_ids = nodes_with_other_data(view, volume, tasks)
    if volume.anonymous.heir and (machine := slot_of(view, volume)[1]) and not view.node_is_gone(machine):
        node_ids = {machine}  # a global service's task cannot follow it elsewhere
    if not view.node_is_gone(copy.node_id) and (copy.node_id in node_ids or not node_ids):
        flags = f"--force --node {view.name_of_node(copy.node_id)}"  # something else may be in its place
    else:
        node = min(map(view.name_of_node, node_ids), default="NODE")
        flags = f"{_selector(view, volume, copy, '--from')}--node {node}"
    return f"swarm-cli volume restore {flags} {quote(name_of(volume))} FILE"


def restore_recorded(view: View, volume: Volume, copy: Copy) -> str:
    """Say how to restore this copy from a backup target, as a clause in lower case; empty if none has a backup."""
    named = [series for series in view.backup_series.values() if name_of(series) == name_of(volume)]
    own = series_of_copies(volume, named).get(copy.node_id)
    if own is None or own.spec.replicated or not has_backup(view, own):
        return ""
    others = {series.spec.node_name for series in named if series.spec.node_id != own.spec.node_id}
    node = own.spec.node_id if own.spec.node_name in others else own.spec.node_name
    selector = f"--from-node {node} " if others else ""
    if last_good(view, own) is None:
        return f"choose one of its doubtful backups from 'swarm-cli backups ls {quote(name_of(volume))}'"
    which = "last good" if own.records[-1].doubts else "latest"
    return f"restore its {which} backup with 'swarm-cli backups restore {selector}{quote(name_of(volume))}'"


def give_up_command(view: View, volume: Volume, copy: Copy) -> str:
    """Return the command that gives up this copy, and no other."""
    return f"swarm-cli volume rm --force {_selector(view, volume, copy, '--node')}{quote(name_of(volume))}"


def ways_on(view: View, volume: Volume, copy: Copy, tasks: Iterable[Task] = ()) -> str:
    """List what a user can do about a copy that is out of reach, as a clause in lower case."""
    ways = []
    if view.node_is_gone(copy.node_id):
        ways.append(_get_node_back(view, copy))
    elif is_folder(volume):
        ways.append("put its files back")
    if recorded := restore_recorded(view, volume, copy):
        ways.append(recorded)
    elif not is_folder(volume) and not has_options(volume):
        ways.append(f"restore a backup with '{restore_command(view, volume, copy, tasks)}'")
    empty = start_empty(view, volume, copy)
    return ", ".join([*ways, f"or {empty}"]) if ways else empty


def start_empty(view: View, volume: Volume, copy: Copy) -> str:
    """Say how to go on without this copy.  A folder needs the flag, since any node that is down may have the path."""
    deploy = " and a deploy with --allow-mount-changes" if is_folder(volume) else ""
    return f"start empty with '{give_up_command(view, volume, copy)}'{deploy}"


def as_sentence(clause: str) -> str:
    """Make a sentence of a clause, and leave the case of the names in it."""
    return f"{clause[0].upper()}{clause[1:]}."


def way_out(view: View, task: Task) -> str:
    """Say what to do for a task that finds no node; empty unless the nodes with its data are the obstacle."""
    places = homes(view, task)
    if move := _uniting_move(view, task, places):
        return f"Its data are on different nodes; run '{move}'."
    for name, node_ids in places:
        volume = view.named(VOLUME, name)
        if volume is None:
            continue
        copies = (copy for copy in volume.data if copy.node_id in node_ids and copy.node_id in view.nodes)
        advice = [_advice(view, task, volume, copy) for copy in copies]
        if advice and all(advice):
            return advice[0]
    return ""


def nodes_to_activate(view: View, task: Task) -> list[str]:
    """Name the nodes that take no tasks on purpose, although they meet the task's constraints and have its data."""
    return _suitable_but(view, task, (DRAINED, PAUSED, IN_MAINTENANCE))


def nodes_without_engine(view: View, task: Task) -> list[str]:
    """Name the nodes that meet the task's constraints and have its data, but whose engine does not answer."""
    return _suitable_but(view, task, (NO_ENGINE,))


def nodes_without_kernel(view: View, task: Task) -> list[str]:
    """Name the nodes that meet the task's constraints and have its data, but whose kernel cannot run networks."""
    return _suitable_but(view, task, (NO_KERNEL,))


def _suitable_but(view: View, task: Task, refusals: Collection[str]) -> list[str]:
    node_ids = set(view.nodes).intersection(*(node_ids for _, node_ids in homes(view, task)))
    up = (node_id for node_id in node_ids if not view.node_is_gone(node_id))
    refusing = (node_id for node_id in up if view.facts[node_id].refusal in refusals)
    return sorted(view.name_of_node(node_id) for node_id in refusing if _meets_constraints(view, task, node_id))


def _uniting_move(view: View, task: Task, places: _Places) -> str:
    """Return the moves towards a node on which all data of the task can meet; empty unless they are apart."""
    partner = partner_node(view, task.spec)
    sets = [node_ids for _, node_ids in places]
    if partner:
        sets.append(frozenset([partner]))
    if not sets or frozenset.intersection(*sets) or any(all(map(view.node_is_gone, node_ids)) for node_ids in sets):
        return ""
    targets = [partner] if partner else sorted(frozenset.union(*sets))
    for target in sorted(targets, key=lambda node_id: _strands_others(view, task, places, node_id)):
        if view.facts[target].refusal or not _meets_constraints(view, task, target):
            continue
        moves = [_move_to(view, task, name, node_ids, target) for name, node_ids in places if target not in node_ids]
        if all(moves):
            return "', then '".join(dict.fromkeys(moves))
    return ""


def _strands_others(view: View, task: Task, places: _Places, target: str) -> bool:
    """Say whether a volume that has to move to the target has a user that could not follow it."""
    sources = {node_id for _, node_ids in places if target not in node_ids for node_id in node_ids}
    for source in sources.intersection(view.nodes):
        moving = _moving_with(view, task, source)
        for user in placed_tasks(view.tasks_on_node(source).values()):
            if moving.isdisjoint(local_volumes(user, view.nodes[source])) or user.id == task.id:
                continue
            lacks_folder = any(target not in node_ids for _, node_ids in nodes_with_folders(view, user))
            if user.shares_network_of or lacks_folder or not _meets_constraints(view, user, target):
                return True
    return False


def _moving_with(view: View, task: Task, source: str) -> set[str]:
    """Return the task's volumes on a node, those that their other users mount there, and so on."""

    def mounted(user: Task) -> set[str]:
        return {name for name in local_volumes(user, view.nodes[source]) if copy_on(view.named(VOLUME, name), source)}

    names = mounted(task)
    groups = [mounted(user) for user in placed_tasks(view.tasks_on_node(source).values()) if user.spec.container.mounts]
    while joined := [group for group in groups if group & names and not group <= names]:
        names = names.union(*joined)
    return names


def _move_to(view: View, task: Task, name: str, sources: frozenset[str], target: str) -> str:
    volume = view.named(VOLUME, name)
    copy = copy_on(volume, min(sorted(sources), key=view.node_is_gone))
    if volume is None or copy is None or is_moving(volume):
        return ""
    is_taken = copy_on(volume, target) is not None or target in volume.given_up_node_ids
    return "" if is_taken else _move_command(view, task, volume, copy, view.name_of_node(target))


def _meets_constraints(view: View, task: Task, node_id: str) -> bool:
    constraints = parse_constraints(task.spec.placement.constraints, skip_unreadable=True)
    return meets_hard_constraints(constraints, view.nodes[node_id])


def _advice(view: View, task: Task, volume: Volume, copy: Copy) -> str:
    if view.node_is_gone(copy.node_id):
        return as_sentence(_for_down_node(view, task, volume, copy))
    if is_moving(volume):
        return ""
    move = _move_command(view, task, volume, copy)
    if not _meets_constraints(view, task, copy.node_id):
        return move and f"Change the constraint, or run '{move}' for a node that meets it."
    if view.facts[copy.node_id].refusal in (DRAINED, PAUSED, IN_MAINTENANCE):
        activate = f"swarm-cli node activate {view.name_of_node(copy.node_id)}"
        return f"Run '{activate}' or '{move}'." if move else f"Run '{activate}'."
    return ""


def _for_down_node(view: View, task: Task, volume: Volume, copy: Copy) -> str:
    if is_moving(volume):
        return f"{_get_node_back(view, copy)}, or end the move with 'swarm-cli volume cancel {name_of(volume)}'"
    return ways_on(view, volume, copy, [task])


def _get_node_back(view: View, copy: Copy) -> str:
    if (node := view.nodes.get(copy.node_id)) is None:
        return "join that machine again"
    if has_left(node):
        return f"join {place_of(view, copy)} again"
    bring_back = f"bring {place_of(view, copy)} back"
    if address := booted_copy(node, view.clock_ns + view.wall_ahead_ns):
        return (
            f"{bring_back} (a copy of its machine has booted at {address}; to go on with its data, which may be "
            f"older, run '{confirm_command(address)}' there)"
        )
    return bring_back


def _move_command(view: View, task: Task, volume: Volume, copy: Copy, target: str = "NODE") -> str:
    if is_folder(volume) or has_options(volume) or not task.slot:
        return ""
    names = sorted({name_of(volume), *_moving_with(view, task, copy.node_id)})
    return f"swarm-cli volume move {_selector(view, volume, copy, '--from')}{' '.join(names)} {target}"


def _selector(view: View, volume: Volume, copy: Copy, flag: str) -> str:
    return f"{flag} {node_argument(view, volume, copy)} " if len(copies_of(view, volume)) > 1 else ""
