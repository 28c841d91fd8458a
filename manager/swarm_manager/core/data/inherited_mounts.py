"""The mounts that a task has beyond those of its service: the anonymous volumes of its slot.

`orchestrate/slot_data/anonymous_volumes.py` records them.
"""

from collections.abc import Iterable

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.spec.anonymous_volumes import ENGINE_GIVEN_NAME
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.modes import is_job
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Mount

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def heir_key(service: Service) -> str:
    """A stack's service finds its volumes after `down` and `up`. Any other has nothing to do with an earlier one."""
    return name_of(service) if STACK_LABEL in service.spec.annotations.labels else service.id


def kept_for(view: View, service: Service) -> list[Volume]:
    """Return the anonymous volumes of all slots of the service."""
    if is_job(service.spec):
        return []
    volumes = (view.volumes[volume_id] for volume_id in sorted(view.volumes_by_heir.get(heir_key(service), ())))
    return [volume for volume in volumes if not volume.HasField("removal")]


def slot_of(view: View, volume: Volume) -> tuple[int, str]:
    """Return the number of the volume's slot, or for a global service its machine, which may have joined again."""
    if volume.anonymous.slot or not volume.data:
        return (volume.anonymous.slot, "")
    copy = volume.data[0]
    if view.node_is_gone(copy.node_id):
        for node in view.nodes.values():
            if node.description.hostname == copy.node_name and not view.node_is_gone(node.id):
                return (0, node.id)
    return (0, copy.node_id)


def mount_over(container: ContainerSpec, target: str) -> Mount | None:
    """Return the mount that leaves no room for an anonymous volume at this path."""
    there = (mount for mount in container.mounts if canonical(mount.target) == target)
    return next((mount for mount in there if volume_pattern(mount) or mount.type != Mount.TYPE_VOLUME), None)


def inherit(task: Task, volumes: Iterable[Volume]) -> None:
    """Add mounts of these anonymous volumes to the task, where its service mounts nothing else."""
    container = task.spec.container
    for volume in volumes:
        target = volume.anonymous.target
        if mount_over(container, target) is None:
            read_only = any(mount.read_only for mount in container.mounts if canonical(mount.target) == target)
            container.mounts.add(
                type=Mount.TYPE_VOLUME, source=name_of(volume), target=target, read_only=read_only, inherited=True
            )


def is_inherited(view: View, volume: Volume) -> bool:
    """Say whether a service exists whose tasks get this anonymous volume."""
    heir = volume.anonymous.heir
    service = view.services.get(heir) or view.named(SERVICE, heir)
    return service is not None and mount_over(service.spec.task.container, volume.anonymous.target) is None


def inherits(task: Task) -> bool:
    """Say whether the task has an anonymous volume of its slot."""
    mounts = task.spec.container.mounts
    return bool(mounts) and mounts[-1].inherited


def without_deleted_volumes(view: View, task: Task) -> Task:
    """Return a waiting task without the inherited volumes that a user has given up: its engine makes new ones."""
    current = copy_of(task)
    for mount in task.spec.container.mounts:
        if mount.inherited and view.named(VOLUME, mount.source) is None:
            current.spec.container.mounts.remove(mount)
    return current


def origin_of_unrecorded(view: View, name: str) -> Volume.Anonymous | None:
    """Say whose anonymous volume this is while it has no data. Compose hands it to the next container by its name."""
    if not ENGINE_GIVEN_NAME.fullmatch(name):
        return None
    for task in filter(is_standalone, view.tasks.values()):
        for found in task.status.container.anonymous_volumes:
            if found.name == name:
                service = task.service_annotations.name
                return Volume.Anonymous(service=service, slot=task.slot, target=found.target, task_id=task.id)
    return None


def anonymous_targets(tasks: Iterable[Task]) -> list[str]:
    """Return the paths at which these tasks have new anonymous volumes that may be kept."""
    return sorted({found.target for task in tasks for found in task.status.container.anonymous_volumes})
