"""The releases of a service: its specs, as far as they differ in what containers depend on.

`Service.rollout` names the releases that need care. A *held* one is an earlier release that slots still have. A
*waiting* one has not been admitted, because its dependencies have not succeeded. `updates/rollout.py` keeps both
lists, and this module reads them.
"""

from collections.abc import Collection, Iterable
from hashlib import sha256

from swarm_api.objects_pb2 import Rollout, Service, SpecRevision, Task
from swarm_api.spec.task_template import container_fields
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.update_states import COMPLETED

_DIGEST_BYTES = 8


def digest_of(spec: ServiceSpec) -> bytes:
    """Return a short value that equal specs share."""
    return sha256(spec.SerializeToString(deterministic=True)).digest()[:_DIGEST_BYTES]


def release_of(spec: ServiceSpec) -> bytes:
    """Return the id of a spec's release."""
    return _release_id(spec.task, spec.endpoint.ports)


def release_of_task(task: Task) -> bytes:
    """Return the id of the release that a task was made from."""
    return _release_id(task.spec, task.endpoint.spec.ports)


def releases_of_tasks(tasks: Iterable[Task]) -> set[bytes]:
    """Return the ids of the releases of one service's tasks."""
    samples = {task.spec_version.index: task for task in tasks}
    return set(map(release_of_task, samples.values()))


def container_ports(ports: Iterable[PortConfig]) -> list[PortConfig]:
    """Return the ports that the engine binds for a container. How their address was chosen makes no other container."""
    bound = [copy_of(port) for port in ports if port.publish_mode == PortConfig.PUBLISH_MODE_HOST]
    for port in bound:
        port.any_address = port.has_default_address = False
    return bound


def _release_id(task: TaskSpec, ports: Iterable[PortConfig]) -> bytes:
    spec = ServiceSpec(task=container_fields(task))
    spec.endpoint.ports.extend(container_ports(ports))
    spec.endpoint.SetInParent()
    return digest_of(spec)


def revisions_of(service: Service) -> list[SpecRevision]:
    """Return the kept specs of a service, from the oldest to the present one."""
    present = SpecRevision(version=service.spec_version, spec=service.spec)
    return [*reversed(service.history), present]


def specs_until(service: Service, version: int) -> list[ServiceSpec]:
    """Return the kept specs that the service had up to this version of the state, oldest first."""
    return [revision.spec for revision in revisions_of(service) if revision.version.index <= version]


def held_revisions(service: Service) -> dict[bytes, SpecRevision]:
    """Return the earlier releases that slots still have, by id and oldest first."""
    if not service.rollout.held:
        return {}
    kept = {revision.version.index: revision for revision in service.history}
    return {held.id: kept[held.version] for held in service.rollout.held if held.version in kept}


def specs_in_use(service: Service) -> list[ServiceSpec]:
    """Return the specs whose volumes, secrets and networks the service needs: also those that a slot may get again."""
    is_over = service.update_status.state in COMPLETED and not service.rollout.stalled  # the next plan lets them go
    held = () if is_over else held_revisions(service).values()
    return [service.spec, *(revision.spec for revision in held)]


def lingering_specs(service: Service) -> list[ServiceSpec]:
    """Return the specs of earlier releases whose tasks may serve, also before the planner has seen a new release."""
    specs = [revision.spec for revision in held_revisions(service).values()]
    is_unplanned = service.HasField("previous_spec") and service.rollout.version < service.spec_version.index
    if is_unplanned and release_of(service.previous_spec) != release_of(service.spec):
        specs.append(service.previous_spec)
    return specs


def oldest_held(service: Service) -> SpecRevision | None:
    """Return the release from before the updates that are still unfinished, if a slot has it."""
    unsafe = {held.id for held in service.rollout.held if held.may_damage_data}
    return next((revision for release, revision in held_revisions(service).items() if release not in unsafe), None)


def held_spec(service: Service, task: Task) -> ServiceSpec | None:
    """Return the earlier spec whose placement and restart policy hold for the task; None if the present ones do.

    Both sides of a canary follow the present ones, and so do tasks that make room for a dependency.
    """
    if not service.rollout.held or service.rollout.makes_room or service.HasField("canary"):
        return None
    revision = held_revisions(service).get(release_of_task(task))
    return None if revision is None else revision.spec


def specs_of_tasks(service: Service, tasks: Collection[Task]) -> dict[str, ServiceSpec]:
    """Return, by task id, the latest spec of each task's release, which says on which ports it is reached."""
    specs = service.canary.stable, *(revision.spec for revision in revisions_of(service))
    latest = {release_of(spec): spec for spec in specs}
    samples = {task.spec_version.index: task for task in tasks}
    by_version = {version: latest.get(release_of_task(task), service.spec) for version, task in samples.items()}
    return {task.id: by_version[task.spec_version.index] for task in tasks}


def waiting_entry(service: Service, release: bytes) -> Rollout.Waiting | None:
    """Return the record of a release that has not been admitted; None if it has."""
    return next((entry for entry in service.rollout.waiting if entry.id == release), None)


def is_admitted(service: Service, spec: ServiceSpec) -> bool:
    """Say whether the dependencies of this spec's release have succeeded."""
    return not service.rollout.waiting or waiting_entry(service, release_of(spec)) is None


def admitted_spec(service: Service) -> ServiceSpec:
    """Return the service's spec, with the containers and backups of the old release until its own is admitted."""
    if is_admitted(service, service.spec):
        return service.spec
    admitted = (revision for revision in service.history if is_admitted(service, revision.spec))
    earlier = oldest_held(service) or next(admitted, None)  # a service without tasks holds none
    if earlier is None:
        return service.spec
    spec = copy_of(service.spec)
    spec.task.CopyFrom(earlier.spec.task)
    paths = {backup.path for backup in earlier.spec.backups}
    del spec.backups[:]
    spec.backups.extend(earlier.spec.backups)
    spec.backups.extend(backup for backup in service.spec.backups if backup.path not in paths)
    return spec
