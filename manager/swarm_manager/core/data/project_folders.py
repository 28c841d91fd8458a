"""The volume that a task gets for a writable folder of its project (`Mount.project_folder`).

Theory of operation
    Until a file is written there, each node fills a volume of its own with the project's files. The state has no
    record of it, and the folder holds no task.

    The first write is recorded as an anonymous volume's is (`slot_data/project_folders.py`). From then on tasks
    inherit that volume, and it is a local volume like any other. A slot gets the copy that it has claimed. Every other
    slot *joins* the oldest copy, as all containers share the folder under docker compose, unless each replica is to
    have its own (`sharing.py`). A slot that cannot run on that node stays apart, and its user is warned.
"""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.spec.constraints import meets_hard_constraints, parse_constraints
from swarm_api.spec.networks import shared_service
from swarm_api.spec.project_folders import files_digest, first_volume, folder_of_volume, inherit_folder, open_folders
from swarm_api.spec.written_data import written_data
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_STARTING, Mount, PortConfig

from swarm_manager.core.data.claims import claim_of, has_claim, slots_of
from swarm_manager.core.data.copies import Copy, copies_of, folder_copies_by_age, is_of_machine, records_of
from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.sharing import Copies, copies_for_task, most_replicas
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View

_by_folder = Lookup(
    SERVICE, lambda service: filter(None, (mount.project_folder for mount in service.spec.task.container.mounts))
)


def volume_mounts(folder: str) -> tuple[Mount, Mount]:
    """Return a mount for each kind of volume that a folder may have: one that began with files, or empty."""
    return Mount(type=Mount.TYPE_VOLUME, project_folder=folder), Mount(type=Mount.TYPE_VOLUME, source=folder)


def has_volume(view: View, folder: str) -> bool:
    """Say whether a node holds the folder's data."""
    return any(copies_of(view, record) for mount in volume_mounts(folder) for record in records_of(view, mount))


def services_with(view: View, folder: str) -> list[Service]:
    """Return the services that mount this folder of their project."""
    return _by_folder.find(view, folder)


def inherit_folders(view: View, task: Task) -> None:
    """Add the volumes of the written folders to a task that has no container yet."""
    for mount in open_folders(task.spec.container):
        if (volume := due_volume(view, task, mount)) is not None:
            inherit_folder(task.spec.container, mount, name_of(volume))


def due_volume(view: View, task: Task, mount: Mount) -> Volume | None:
    """Return the written volume that the task's slot has or joins; None if it begins with the project's files."""
    copies = folder_copies_by_age(view, mount.project_folder)
    if not task.slot:  # the slot of a global service is its machine
        return next((volume for volume, copy in copies if is_of_machine(view, copy, task.node_id)), None)
    own = next((volume for volume, copy in copies if has_claim(copy, claim_of(task))), None)
    if own is not None or not copies:
        return own
    volume, oldest = copies[0]
    is_of_other_slot = bool(slots_of(oldest, task.service_annotations.name))
    if is_of_other_slot and not mount.read_only and copies_for_task(view, task, mount) is not Copies.ONE:
        return None
    return volume if _can_join(view, task, oldest) else None


def _can_join(view: View, task: Task, copy: Copy) -> bool:
    placement = task.spec.placement
    service = view.services.get(task.service_id) or Service()
    has_host_port = any(port.publish_mode == PortConfig.PUBLISH_MODE_HOST for port in task.endpoint.spec.ports)
    is_spread = service.spec.replicated.replicas > 1 and (placement.max_replicas or has_host_port)
    if is_spread or placement.affinities or shared_service(task.spec):
        return False
    node = view.nodes.get(copy.node_id)
    constraints = parse_constraints(placement.constraints, skip_unreadable=True)
    if node is not None and not meets_hard_constraints(constraints, node):
        return False
    return all(copy.node_id in nodes for _, nodes in homes(view, task))


def shared_volume(view: View, task: Task, mount: Mount) -> Volume | None:
    """Return the written volume that the task's container has, because another one on its node began with it too."""
    name = first_volume(task.spec.container, mount)
    copies = folder_copies_by_age(view, mount.project_folder)
    return next((volume for volume, copy in copies if (name_of(volume), copy.node_id) == (name, task.node_id)), None)


def lacks_written_folder(view: View, task: Task) -> bool:
    """Say whether an assigned task has only the project's files, and a successor would have the written ones."""
    if task.of_job and task.status.state >= TASK_STATE_STARTING:
        return False
    apart = (mount for mount in open_folders(task.spec.container) if shared_volume(view, task, mount) is None)
    return any(due_volume(view, task, mount) is not None for mount in apart)


def superseding_volume(view: View, name: str) -> str:
    """Name the volume that a folder's services have in place of this one; empty if they have this one, or none."""
    folder = folder_of_volume(name) or name
    written = [name_of(volume) for volume, _ in folder_copies_by_age(view, folder)]
    plain = view.named(VOLUME, folder)
    if not written and plain is not None and plain.data:
        written = [folder]
    return "" if name in written else next(iter(written), "")


def other_files_warnings(view: View, service: Service) -> Iterator[str]:
    """Yield a sentence for each written folder into which the service brings other files than a fellow was given."""
    container = service.spec.task.container
    for mount in (mount for mount in open_folders(container) if folder_copies_by_age(view, mount.project_folder)):
        fellows = (other for other in services_with(view, mount.project_folder) if not other.spec.task.one_off)
        differing = (other for other in fellows if _files_of(other, mount) != {files_digest(container, mount)})
        if names := sorted(name_of(other) for other in differing if not other.pending_delete):
            yield (
                f"Service {name_of(service)} shares its folder at {mount.target} with {', '.join(names)}, so the files "
                "change for them too, without a restart. Deploy or roll back the whole stack to give all one release."
            )


def _files_of(service: Service, folder: Mount) -> set[str]:
    container = service.spec.task.container
    return {
        files_digest(container, mount) for mount in container.mounts if mount.project_folder == folder.project_folder
    }


def nodes_of_fellow_writers(view: View, task: Task) -> set[str]:
    """Return where the other services of the task's folders run, if data may come to hold both apart."""
    folders = {mount.project_folder for mount in open_folders(task.spec.container)}
    if not (folders and _may_write(task)):
        return set()
    fellows = {service.id for folder in folders for service in services_with(view, folder)}
    if task.spec.one_off and not begins_written(task):  # readers would have to follow what it writes
        others = (other for fellow in fellows for other in view.tasks_of_service(fellow).values())
        return {other.node_id for other in others if is_assigned(other) and is_wanted(other)}
    if not begins_together(view, task):
        is_spread = most_replicas(view.services[task.service_id].spec) > 1
        fellows = set() if is_spread else fellows - {task.service_id}
    tasks = (other for fellow in fellows for other in view.tasks_of_service(fellow).values())
    if begins_written(task):  # the tasks of an earlier release may be spread
        tasks = (other for other in tasks if any(map(_counts_as_written, other.spec.container.mounts)))
    return {other.node_id for other in tasks if is_assigned(other) and is_wanted(other) and _may_write(other)}


def begins_together(view: View, task: Task) -> bool:
    """Say whether the replicas may write one folder. On several nodes, their first writes would split it."""
    writable = [mount for mount in open_folders(task.spec.container) if not mount.read_only]
    if not writable or task.service_id not in view.services:
        return False
    has_several = begins_written(task) or most_replicas(view.services[task.service_id].spec) > 1
    return has_several and any(copies_for_task(view, task, mount) is Copies.ONE for mount in writable)


def begins_written(task: Task) -> bool:
    """Say whether a folder will count as written once the task starts, so that all replicas belong on one node."""
    return any(_counts_as_written(mount) and not mount.read_only for mount in open_folders(task.spec.container))


def _counts_as_written(mount: Mount) -> bool:
    return mount.has_ignored_database or mount.is_shared


def _may_write(task: Task) -> bool:
    """Say whether the task may write any local data. One that cannot is free to follow a folder's writer."""
    folders = (mount for mount in task.spec.container.mounts if mount.project_folder)
    return any(not mount.read_only for mount in folders) or bool(written_data(task.spec))


def folder_warnings(view: View, tasks: Iterable[Task]) -> Iterator[str]:
    """Yield a sentence for each folder in which these tasks of a service do not see all that was written."""
    said = set()
    for task in (task for task in tasks if task.slot and is_live(task) and is_assigned(task)):
        for mount in (
            mount for mount in task.spec.container.mounts if mount.project_folder and mount.target not in said
        ):
            if copies_for_task(view, task, mount) is Copies.SEPARATE:
                continue
            if (other := _other_copy(view, task, mount)) is not None:
                said.add(mount.target)
                volume, copy = other
                yield (
                    f"At {mount.target}, service {task.service_annotations.name} on {view.name_of_node(task.node_id)} "
                    f"does not see what was written in the volume {name_of(volume)} on "
                    f"{view.name_of_node(copy.node_id)}. {_ways_on(task, mount)}"
                )


def _ways_on(task: Task, mount: Mount) -> str:
    if mount in open_folders(task.spec.container):
        return "Let it run on that node: drop its constraints, or move its other volumes there."
    return (
        "Both have been written. To go on with one, copy what you need from the other, stop the services, and delete "
        "that copy with 'swarm-cli volume rm --node NODE NAME'."
    )


def _other_copy(view: View, task: Task, mount: Mount) -> tuple[Volume, Copy] | None:
    own = {other.source for other in task.spec.container.mounts} | {first_volume(task.spec.container, mount)}
    copies = folder_copies_by_age(view, mount.project_folder, unclaimed=True)
    others = ((volume, copy) for volume, copy in copies if name_of(volume) not in own or copy.node_id != task.node_id)
    return next(others, None)
