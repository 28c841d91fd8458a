"""Decides whether a volume, or one copy of it, may be deleted (`core/orchestrate/volumes/volume_removal.py`)."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from shlex import quote

from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.service_actions import was_stopped_after_success
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.states import has_options, is_folder, is_wanted
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks.volume_checks import node_of_copy, refuse_busy, refuse_removed, refuse_users
from swarm_manager.control.permitted import require, visible
from swarm_manager.control.volume_restores import leave_behind
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import copies_of, copy_on, note_given_up, place_of
from swarm_manager.core.data.volume_work import Work
from swarm_manager.core.orchestrate.volumes.lost_copies import out_of_reach, without_copy
from swarm_manager.core.orchestrate.volumes.volume_removal import holders, is_made_again, nodes_to_clear, returning
from swarm_manager.core.orchestrate.workloads.one_shots import is_finished_one_shot
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.schedule.ways_out import give_up_command, restore_recorded
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


def delete_volume(
    view: View,
    changes: ChangeSetBuilder,
    volume: Volume,
    *,
    force: bool = False,
    defer: bool = False,
    only_with_labels: Mapping[str, str] | None = None,
    removed_services: Collection[str] = (),
) -> list[str]:
    """Record the removal and return warnings.  `removed_services` are those that the same commit removes."""
    require(view, ["remove"], VOLUME.noun, name_of(volume))
    if volume.removal.keeps_volume and not force:
        refuse_removed(volume)
    if volume.HasField("removal") and not force:
        return []
    refuse_busy(view, volume, besides=Work.REMOVAL)
    node_ids = nodes_to_clear(view, volume)
    if not is_folder(volume):
        users = _users(view, volume, node_ids or view.nodes, removed_services)
        refuse_users(view, volume, users, _only_the_lost_copy(view, volume))
    removal = Volume.Removal(id=new_id(), node_ids=node_ids, force=force, only_with_labels=only_with_labels)
    if defer and not force and _may_defer(view, volume, node_ids):
        removal.defers = True
        changes.update(_marked(volume, removal))
        return []
    if not force:
        _refuse_unreachable_copies(view, volume, node_ids, _safer_ways(view, volume, removed_services))
    if is_folder(volume) or not node_ids:  # a folder belongs to the machine, so it is only forgotten
        changes.delete(volume)
    else:
        changes.update(_marked(volume, removal))
    _forget_successes(view, changes, name_of(volume), removed_services)
    had_it = {*node_ids, *(copy.node_id for copy in volume.data)}
    warnings = leave_behind(view, changes, volume, had_it, stays_known=is_made_again(view, volume))
    name = name_of(volume)
    return warnings + [
        f"A given-up copy of {name} stays on {view.name_of_node(node_id)}; 'docker volume rm {name}' there deletes it."
        for node_id in volume.given_up_node_ids
        if node_id in view.nodes and node_id not in node_ids
    ]


def delete_copy(view: View, changes: ChangeSetBuilder, volume: Volume, node: str, *, force: bool) -> list[str]:
    """Record the removal of what one node has under the volume's name, and return warnings."""
    name = name_of(volume)
    require(view, ["remove"], VOLUME.noun, name)
    changes.followers.add(volume.id)  # the record only changes, which would take another permission
    node_id = node_of_copy(view, volume, node)
    refuse_busy(view, volume, [node_id], besides=Work.REMOVAL)
    if volume.removal.node_ids != [node_id] or not volume.removal.keeps_volume:
        refuse_removed(volume)
    if node_id in view.nodes and view.node_is_gone(node_id) and not force:
        node = view.name_of_node(node_id)
        raise _kept(
            volume,
            f"{node} is down",
            _safer_ways(view, volume),
            f"swarm-cli volume rm --force --node {node} {quote(name)}",
        )
    if is_folder(volume) or view.node_is_gone(node_id):
        changed = without_copy(volume, node_id)
        note_given_up(view, changed, copy_on(volume, node_id))
        changed.ClearField("removal")
        changed.ClearField("removal_error")
        changes.update(changed)
    else:
        refuse_users(view, volume, _users(view, volume, [node_id]))
        changes.update(_marked(volume, Volume.Removal(id=new_id(), node_ids=[node_id], force=force, keeps_volume=True)))
    return leave_behind(view, changes, volume, [node_id])


def deletion_effects(view: View, volume: Volume, node: str) -> Iterator[str]:
    """Say what the deletion of a volume, or of its copy on `node`, does to the data."""
    name = name_of(volume)
    node_ids = [node_of_copy(view, volume, node)] if node else nodes_to_clear(view, volume)
    cleared = ", ".join(sorted(view.name_of_node(node_id) for node_id in node_ids if not view.node_is_gone(node_id)))
    if is_folder(volume):
        yield f"The cluster forgets where the folder {name} is. No file is deleted."
    elif not cleared:
        yield f"The cluster forgets {'this copy of ' if node else ''}{name}. No node that is up has files to delete."
    elif has_options(volume):
        yield f"{name} is removed from {cleared}. Its driver and options decide whether its files are deleted too."
    else:
        yield f"All files of {name} on {cleared} are deleted. This cannot be undone."
    if node and (others := sorted(place_of(view, copy) for copy in volume.data if copy.node_id not in node_ids)):
        yield f"Its files on {', '.join(others)} are kept."
    if node and copy_on(volume, node_ids[0]) is None:  # no task gets a copy that was given up
        return
    services = (service for service in visible(view, SERVICE) if not service.pending_delete)
    if users := sorted(name_of(service) for service in services if mounted_by(specs_in_use(service))(name)):
        yield f"It is still mounted by {', '.join(users)}, whose next tasks may start with an empty volume."


def _forget_successes(view: View, changes: ChangeSetBuilder, volume: str, removed_services: Collection[str]) -> None:
    """Let a stopped one-shot run at its next start if its work may have been in this volume, as a seed's is."""
    stopped = filter(was_stopped_after_success, view.services.values())
    for service in (service for service in stopped if is_finished_one_shot(view, service)):
        if any(change.id == service.id for change in changes.change_set.changes):
            continue
        needed = filter(None, (view.named(SERVICE, need.service) for need in service.spec.depends_on))
        has_used_it = any(mounted_by(specs_in_use(user))(volume) for user in (service, *needed))
        if has_used_it and name_of(service) not in removed_services:
            changed = copy_of(service)
            changed.ClearField("exit_code_before_stop")
            changed.ClearField("skipped_run")
            changes.follow(changed)


def _may_defer(view: View, volume: Volume, node_ids: Collection[str]) -> bool:
    """Say whether nodes can delete their copies later. Not while anything mounts the volume: it would start empty."""
    if is_folder(volume) or volume.leftovers or not node_ids:
        return False
    tasks = (task for node_id in node_ids for task in holders(view, volume, node_id))
    return not is_made_again(view, volume) and not any(map(is_wanted, tasks))


def _marked(volume: Volume, removal: Volume.Removal) -> Volume:
    marked = copy_of(volume)
    marked.removal.CopyFrom(removal)
    marked.removal_error = ""
    return marked


def _users(view: View, volume: Volume, node_ids: Iterable[str], removed_services: Collection[str] = ()) -> list[Task]:
    """Return the tasks that have the volume on nodes that are up, and are not on their way out."""

    def stays(task: Task) -> bool:
        service = view.services.get(task.service_id)
        if service is None or service.pending_delete or name_of(service) in removed_services:
            return False
        return is_wanted(task) and (is_job(service.spec) or not is_stopped(service.spec))

    up = (node_id for node_id in node_ids if not view.node_is_gone(node_id))
    tasks = (task for node_id in up for task in holders(view, volume, node_id) + returning(view, volume, node_id))
    return list(filter(stays, tasks))


def _only_the_lost_copy(view: View, volume: Volume) -> Remedy | None:
    """Steer a user who has lost one replica's data away from deleting those of all."""
    lost = out_of_reach(view, volume)
    if not lost or len(lost) == len(copies_of(view, volume)):
        return None
    return Remedy(
        action="Give up only the copy that is out of reach.",
        cli=f"to give up only the copy on {place_of(view, lost[0])}, run '{give_up_command(view, volume, lost[0])}'",
        rpc="DeleteVolumes",
        target=name_of(volume),
    )


def _refuse_unreachable_copies(view: View, volume: Volume, node_ids: Iterable[str], safer: str) -> None:
    name = name_of(volume)
    down = [
        f"{view.name_of_node(node_id)}, which has data of it, is down"
        for node_id in filter(view.node_is_gone, node_ids)
    ]
    busy = [
        f"{view.name_of_node(leftover.node_id)} has yet to delete what a move left there"
        for leftover in volume.leftovers
        if leftover.node_id in view.nodes
    ]
    if obstacles := down or busy:
        raise _kept(
            volume, obstacles[0], safer, f"swarm-cli volume rm --force {quote(name)}", _only_the_lost_copy(view, volume)
        )


def _safer_ways(view: View, volume: Volume, removed_services: Collection[str] = ()) -> str:
    """List the ways that keep the data of a node that is down. A restore is one only for a service that stays."""
    ways = ["wait for it"]
    for copy in out_of_reach(view, volume):
        staying = (name for name in services_of(copy) if name not in removed_services)
        if any(view.named(SERVICE, name) for name in staying):
            ways.append(restore_recorded(view, volume, copy))
    return ", ".join(filter(None, ways))


def _kept(volume: Volume, obstacle: str, safer: str, command: str, milder: Remedy | None = None) -> RefusedError:
    others = "" if milder is None else f", which deletes the other copies; {milder.cli}"
    remedy = Remedy(
        action="Wait for the node, or force the removal, which leaves that copy on its disk.",
        cli=f"{safer}, or leave that copy on its disk with '{command}'{others}",
        rpc="DeleteVolumes",
        target=name_of(volume),
        field="force",
    )
    return RefusedError(f"Volume {name_of(volume)} is kept: node {obstacle}", remedy)
