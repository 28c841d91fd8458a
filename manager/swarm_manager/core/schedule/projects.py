"""The new data of a compose project begin on one node, its home.

Compose creates one container after the other, and does not say that a later one, such as a backup, will mount the
volumes of several.  So a container with data prefers the node that has most of the project's.  This is only a
preference: existing data, constraints and reservations come first, and containers without data are spread.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import MountKind, of_kind
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import TaskSpec

from swarm_manager.core.access.container_names import PROJECT_LABEL, project_of
from swarm_manager.core.data.folders import recorded_nodes
from swarm_manager.core.data.pinning import may_pin
from swarm_manager.core.schedule.nodes import placed_tasks
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View

_NUMBER_LABEL = "com.docker.compose.container-number"


def begins_at_home(spec: TaskSpec) -> bool:
    """Say whether another container of the project may come to mount a volume or a written folder of this one."""
    mounts = spec.container.mounts
    if may_pin(spec):
        return True
    has_anonymous = bool(of_kind(mounts, MountKind.ANONYMOUS_VOLUME))
    is_first = spec.container.labels.get(_NUMBER_LABEL, "1") == "1"  # `volumes_from` takes no other replica's
    return is_first and (has_anonymous or spec.standalone.has_image_volumes)


def preferred_node(view: View, spec: TaskSpec) -> str:
    """Return the node on which a container's new data should begin; empty if any will do."""
    project = project_of(spec)
    return home_of(view, project) if project and begins_at_home(spec) else ""


def shared_node_warnings(view: View, spec: TaskSpec, services: Iterable[Service]) -> Iterator[str]:
    """Warn if a new container looks like a further member of a database: the same image, with volumes of its own."""
    project = project_of(spec)
    if not project or len(view.nodes) < 2 or spec.placement.constraints or spec.placement.affinities:
        return
    volumes = [view.named(VOLUME, mount.source) for mount in of_kind(spec.container.mounts, MountKind.VOLUME)]
    if not volumes or any(volume.data for volume in filter(None, volumes)):
        return
    members = (service.spec.task for service in services if project_of(service.spec.task) == project)
    if any(member.container.image == spec.container.image and begins_at_home(member) for member in members):
        yield (
            f"The new volumes of project {project} begin on one node, so its containers of {spec.container.image} "
            "fail together; to spread them, create each with the variable constraint:node==NODE."
        )


def partner_node(view: View, spec: TaskSpec) -> str:
    """Return the node of the container whose network this standalone container shares; empty if there is none."""
    partner = view.named(SERVICE, shared_service(spec)) if spec.HasField("standalone") else None
    return "" if partner is None else next(_nodes_of(view, partner), "")


def home_of(view: View, project: str) -> str:
    """Return the open node with most of the project's data, or else the one with the fewest tasks of others.

    The project's own tasks do not count, so containers that are created at the same time get the same answer.
    """
    members = [service for service in view.services.values() if project_of(service.spec.task) == project]
    data = Counter(node_id for member in members for node_id in _nodes_with_data(view, member))
    for volume in view.volumes.values():  # they outlast `down`
        if volume.spec.annotations.labels.get(PROJECT_LABEL) == project:
            data.update(copy.node_id for copy in volume.data)
    tasks = (task for member in members for task in view.tasks_of_service(member.id).values())
    own = Counter(task.node_id for task in tasks if is_live(task) and is_assigned(task))

    def rank(node_id: str) -> tuple[int, int, str]:
        return -data[node_id], view.load_of(node_id).tasks - own[node_id], view.name_of_node(node_id)

    open_nodes = (node_id for node_id, facts in view.facts.items() if not (facts.refusal or facts.has_full_disk))
    return min(open_nodes, key=rank, default="")


def _nodes_with_data(view: View, container: Service) -> Iterator[str]:
    spec = container.spec.task
    if begins_at_home(spec):
        yield from _nodes_of(view, container)
    for path in filter(None, map(data_folder, spec.container.mounts)):
        yield from recorded_nodes(view, path, name_of(container))


def _nodes_of(view: View, container: Service) -> Iterator[str]:
    return (task.node_id for task in placed_tasks(view.tasks_of_service(container.id).values()))
