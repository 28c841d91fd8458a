"""Decides from which of a project's paths the files of a `run` go back to the checkout.

Example: a tool dumps a database to `./backups:/backups`, and no running service writes there, so the dump goes back.
A node cannot tell who has written a file. So nothing goes back from a folder that a running service may write too.
"""

from collections.abc import Container, Iterable, Iterator

from swarm_api.control_pb2 import DeployStackRequest, ReturnedPath
from swarm_api.kinds import SERVICE, name_of
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.project_folders import first_volume, folder_of_mount
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import Checkout, Mount

from swarm_manager.core.data.copies import folder_copies_by_age
from swarm_manager.core.orchestrate.workloads.one_shots import is_under_way
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


def returned_paths(
    view: View, request: DeployStackRequest, started: Iterable[ServiceSpec], job: ServiceSpec
) -> Iterator[ReturnedPath]:
    """Yield the paths for the job of this request. `started` has the dependencies that its deploy starts."""
    if cluster_version(view.cluster) < Release(0, 8):  # a node of 0.7 sends no files
        return
    of_services = folders_of_running_writers(view, request.name)
    for spec in started:
        if _runs_alongside(spec, job):
            of_services |= _written_folders(spec.task.container)
    sent = {folder.name: folder for folder in request.sent_folders}
    container = job.task.container
    for mount in container.mounts:
        name = folder_of_mount(mount)
        if name in sent and name not in of_services and not mount.read_only:
            yield ReturnedPath(
                target=mount.target,
                volume=_volume_of(view, container, mount),
                is_all_or_nothing=sent[name].listing.checkout.files == Checkout.FILES_CLUSTER,
            )


def folders_of_running_writers(view: View, stack: str, but: Container[str] = ()) -> set[str]:
    """Name the project's folders that may be written by a service which runs, or is going to, `but` these."""
    containers: list[ContainerSpec] = []
    for service in members_of(view, SERVICE, stack):
        if service.spec.task.one_off or name_of(service) in but:
            continue
        tasks = view.tasks_of_service(service.id).values()
        containers += (task.spec.container for task in tasks if is_live(task))
        if is_under_way(view, service):
            containers.append(service.spec.task.container)
    return {name for container in containers for name in _written_folders(container)}


def _runs_alongside(dependency: ServiceSpec, job: ServiceSpec) -> bool:
    """Say whether a dependency may still run when the command starts."""
    name = dependency.annotations.name
    is_awaited = any(need.service == name and need.condition == need.CONDITION_COMPLETED for need in job.depends_on)
    is_idle = is_stopped(dependency) or (is_job(dependency) and dependency.HasField("schedule"))
    return not (is_awaited or is_idle)


def _written_folders(container: ContainerSpec) -> set[str]:
    return {folder_of_mount(mount) for mount in container.mounts if not mount.read_only} - {""}


def _volume_of(view: View, container: ContainerSpec, mount: Mount) -> str:
    if mount.source:
        return mount.source
    written = (name_of(volume) for volume, _ in folder_copies_by_age(view, mount.project_folder))
    return next(written, first_volume(container, mount))
