"""`run`: a deploy that makes a one-off job from one service of its compose file, and changes no service that runs.

Theory of operation
    The request has the command's service and its dependencies. Those that run are taken out of it, and the others are
    deployed as usual. The command's service passes through every step of a deploy, so it gets its image, files and
    folders, and meets the same guards. Only then does a job take its place, which waits for the dependencies.

    Two things are shared with services that stay as they are. A secret or config with other data becomes a version
    that only this deploy uses. A written folder has one set of files for all its tasks, so other files are refused
    while a service may write there. Otherwise they may be what an earlier command has brought back to the checkout.
"""

from typing import Any

from swarm_api.containers_pb2 import RunStart, TerminalSize
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, STACK, Kind, name_of
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec.archives import part_names
from swarm_api.spec.stack_parts import anonymous_sources
from swarm_api.specs_pb2 import ConfigSpec, SecretSpec, ServiceDependency, ServiceSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.data_objects import require_comparison
from swarm_manager.control.deployment import Deployment
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.control.references import users_of
from swarm_manager.control.run_files import DEPLOY_FIRST, with_files_of_writers
from swarm_manager.control.services import new_service
from swarm_manager.control.stack_folders import record_folder
from swarm_manager.control.versions import side_version
from swarm_manager.core.data.plain_volumes import plain_volumes_after
from swarm_manager.core.mounts.returned_paths import returned_paths
from swarm_manager.core.orchestrate.dependencies.conditions import is_active, is_failing
from swarm_manager.core.orchestrate.dependencies.graph import restarted_with
from swarm_manager.core.orchestrate.workloads.one_shots import is_under_way
from swarm_manager.core.state.objects import copy_of, has_started, is_healthy
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, RefusedError


def without_running(view: View, request: DeployStackRequest) -> DeployStackRequest:
    """Return the request without the dependencies that run, and with only those awaited that are not ready."""
    narrowed = copy_of(request)
    names = {spec.annotations.name for spec in request.services}
    own = next((spec for spec in narrowed.services if spec.annotations.name == request.one_off.service), None)
    if own is None:
        raise BadRequestError("The service of a one-off command must be among those of its deploy.")
    deployed = filter(None, (view.named(SERVICE, name) for name in names - {request.one_off.service}))
    running = {name_of(service): service for service in deployed if _must_stay(view, service)}
    # A dependency that runs waits for nothing any more, so the command itself awaits what is behind it.
    needs = (need for spec in request.services for need in spec.depends_on if need.service in names)
    unmet = (need for need in needs if need.service != own.annotations.name and not _is_ready(view, need, running))
    strictest = {need.service: need for need in sorted(unmet, key=lambda need: (not need.optional, need.condition))}
    del own.depends_on[:]
    own.depends_on.extend(strictest.values())
    for spec in [spec for spec in narrowed.services if spec.annotations.name in running]:
        narrowed.services.remove(spec)
    narrowed.keep_services.extend([*running, request.one_off.service])
    return narrowed


def _must_stay(view: View, service: Service) -> bool:
    """One that only waits for its next try is deployed, because the file may have the cure."""
    runs = any(map(has_started, view.tasks_of_service(service.id).values()))
    return is_under_way(view, service) and (runs or not is_failing(view, service))


def _is_ready(view: View, need: ServiceDependency, running: dict[str, Service]) -> bool:
    """Any release will do, because the command does not deploy one."""
    if need.service not in running or need.condition == need.CONDITION_COMPLETED:
        return False
    tasks = view.tasks_of_service(running[need.service].id).values()
    return any(is_healthy(task) and is_active(view, task) for task in tasks)


class RunDeployment(Deployment):
    """A request with `one_off` that has passed `without_running`, decided on one snapshot."""

    def run(self) -> DeployStackResponse:
        """Decide all of it; raises ManagerError when any part is not possible."""
        self._request = with_files_of_writers(self._before, self._request, self._mounts.files.new_parts)
        self._refuse_uploads()
        own = next(spec for spec in self._request.services if spec.annotations.name == self._request.one_off.service)
        deployed = self._existing(SERVICE, own.annotations.name)
        response = super().run()
        job = new_service(self._txn, self._job_spec(self._labelled(own)))
        self._changes.create(job)
        response.job_id = job.id
        response.returned_paths.extend(returned_paths(self._before, self._request, self._service_specs(), job.spec))
        self._review_mounts_as(own, deployed)
        return response

    def _service_specs(self) -> list[ServiceSpec]:
        return [spec for spec in super()._service_specs() if spec.annotations.name != self._request.one_off.service]

    def _with_spec(self, service: Service, spec: ServiceSpec) -> Service:
        changed = super()._with_spec(service, spec)
        if changed is not service and restarted_with(self._before, service):
            changed.spares_dependents = True
        return changed

    def _release_ports(self) -> None:
        """Free no port of the command's service, which keeps running."""

    def _pair_releases(self) -> None:
        """Leave the order of releases alone: the command's service gets none."""

    def _deploy_stack(self) -> str:
        """Add a revision only for dependencies. A new stack is stored in any case, so that `down` finds its objects."""
        if self._service_specs():
            return super()._deploy_stack()
        if (known := self._before.named(STACK, self._request.name)) is not None:
            return known.id
        stack = Stack(id=new_id(), source=self._request.source)
        stack.annotations.name = self._request.name
        record_folder(stack, self._request.folder)
        stack.plain_volumes.extend(plain_volumes_after(self._txn, self._request))
        self._changes.create(stack)
        return stack.id

    def _keep_folders(self) -> set[str]:
        """Also keep the command's own files, although its job does not exist yet."""
        return super()._keep_folders() | set(part_names(self._request.services))

    def _deploy_data_object(self, kind: Kind[Any], spec: SecretSpec | ConfigSpec) -> None:
        name = spec.annotations.name
        existing = self._existing(kind, name)
        if existing is None or not self._is_used_by_others(existing.id):
            super()._deploy_data_object(kind, spec)
            return
        require_comparison(self._txn, existing)
        containers = [service.task.container for service in self._request.services]
        secrets = [one for container in containers for one in container.secrets if one.secret_name == name]
        configs = [one for container in containers for one in container.configs if one.config_name == name]
        references = secrets if isinstance(spec, SecretSpec) else configs
        if not references or (existing.spec.data, existing.spec.templating) == (spec.data, spec.templating):
            return
        check_spec(spec)
        version = side_version(self._txn, self._changes, existing, spec)
        self._txn.put(kind.number, version)
        for reference in references:
            setattr(reference, f"{kind.noun}_id", version.id)

    def _is_used_by_others(self, object_id: str) -> bool:
        deployed = {spec.annotations.name for spec in self._service_specs()}
        return any(name_of(user) not in deployed for user in users_of(self._txn, object_id))

    def _refuse_uploads(self) -> None:
        files, own = self._mounts.files, self._request.one_off.service
        deployed = {spec.annotations.name for spec in self._service_specs()}
        for folder in (decision.path.sent for decision in files.decisions if decision.uploads):
            if deployed.isdisjoint(place.service for place in folder.places):
                raise RefusedError(f"The data in {folder.node_path} have to be uploaded for {own}", self._remedy())

    def _remedy(self) -> Remedy:
        """A plain deploy leaves out a tool in a profile, and one that names it would run its command."""
        own = self._request.one_off.service
        deployed = self._before.named(SERVICE, own)
        if deployed is not None and is_under_way(self._before, deployed):
            return DEPLOY_FIRST
        name = own.removeprefix(f"{self._request.name}_")
        return Remedy(
            action="Deploy that service without replicas first.",
            cli=f"run 'swarm-cli up -d --scale {name}=0 {name}' first",
        )

    def _job_spec(self, own: ServiceSpec) -> ServiceSpec:
        asked = self._request.one_off
        start = RunStart(command=asked.command, entrypoint=asked.entrypoint, env=asked.env, user=asked.user)
        start.working_dir, start.stdin = asked.working_dir, asked.stdin
        if asked.tty:
            start.terminal.CopyFrom(TerminalSize())
        spec = one_off_spec(own, start)
        anonymous = set(anonymous_sources(self._request.name, own))
        for mount in (mount for mount in spec.task.container.mounts if mount.source in anonymous):
            mount.source = ""  # each container of docker compose has its own, which begins with the image's files
        for need in own.depends_on:
            spec.depends_on.add(service=need.service, condition=need.condition, optional=need.optional)
        return spec

    def _review_mounts_as(self, own: ServiceSpec, deployed: Service | None) -> None:
        """Have the mounts judged, and the folders placed, as those of the service. A job has its service's folders."""
        stand_in = Service(id=new_id()) if deployed is None else copy_of(deployed)
        stand_in.spec.CopyFrom(self._labelled(own))
        if deployed is not None:  # other constraints would take its folders from the tasks that run
            stand_in.spec.task.placement.CopyFrom(deployed.spec.task.placement)
        terms = self._changes.mounts
        terms.deployed = [*(service for service in terms.deployed or () if service.id != stand_in.id), stand_in]
