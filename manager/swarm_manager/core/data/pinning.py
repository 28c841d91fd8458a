"""Does a mount pin its slot to a node?

A volume does from the first start, and a writable folder of the node may from any moment on (`keeping.py`). Anonymous
volumes and a project's folders do once the state has a record of them. `homes.py` says which nodes these are.
"""

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import MountKind, of_kind, writable
from swarm_api.spec.project_folders import open_folders
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_wanted

from swarm_manager.core.data.copies import folder_copies_by_age
from swarm_manager.core.data.folders import held_folders, tied_folders
from swarm_manager.core.data.inherited_mounts import kept_for, mount_over
from swarm_manager.core.data.keeping import pin_policies, writes_of
from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.data.replaced_folders import without_scratch
from swarm_manager.core.state.snapshot import View


def pins_from_start(spec: TaskSpec) -> bool:
    """Say whether a task is pinned wherever it first runs."""
    return bool(of_kind(spec.container.mounts, MountKind.VOLUME))


def may_pin(spec: TaskSpec) -> bool:
    """Say whether a task is pinned by its own mounts, or may have written a folder that pins it."""
    return pins_from_start(spec) or bool(writable(spec.container.mounts, MountKind.NODE_FOLDER))


def may_pin_slots(view: View, service: Service) -> bool:
    """Say whether that holds for the service's tasks, with the volumes that they inherit."""
    return may_pin(service.spec.task) or _inherits_volumes(view, service)


def is_pinned_to(view: View, service: Service, node_id: str) -> bool:
    """Say whether the service has data on this node that its tasks cannot leave behind."""
    if pins_from_start(service.spec.task) or _inherits_volumes(view, service):
        return True
    name, spec = name_of(service), without_scratch(view, service.spec.task, node_id)
    if not may_pin(spec):
        return False
    if any(nodes == {node_id} for _, nodes in held_folders(view, name, spec)):
        return True
    tasks = [task for task in view.tasks_on_node(node_id).values() if task.service_id == service.id and is_wanted(task)]
    if any(any(tied_folders(view, name, spec, task.slot)) for task in tasks):
        return True
    # A slot that a new constraint has freed still has its written folder, until its task ends.
    written = {write.source for task in tasks for write in writes_of(view, task)}
    policies = pin_policies(view, service)
    return any(policies[path].once_written for path in written & policies.keys() & bound_paths(spec).keys())


def _inherits_volumes(view: View, service: Service) -> bool:
    container = service.spec.task.container
    if any(folder_copies_by_age(view, mount.project_folder) for mount in open_folders(container)):
        return True
    return any(mount_over(container, volume.anonymous.target) is None for volume in kept_for(view, service))
