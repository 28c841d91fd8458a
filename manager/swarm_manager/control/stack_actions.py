"""`restart` and `start` with a checkout's files: a deploy that changes nothing but these.

Theory of operation
    The action is planned as `ChangeServices` plans it. The services to which it gives new tasks are deployed with the
    specs that they have and the checkout's files (`core/file_edits.py`), so they meet all guards of a deploy. One whose
    files differ gets its new tasks by that update. The others are restarted or started as without files, and if there
    are only such, nothing of the deploy is left.

    A config with other data gets a new version. Its other users keep theirs until their own restart or deploy.
"""

from typing import Any

from swarm_api.control_pb2 import ChangeServicesRequest, DeployStackRequest, DeployStackResponse
from swarm_api.kinds import CONFIG, SERVICE, STACK, Kind, name_of
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.service_actions import Step
from swarm_api.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec
from swarm_api.text._file_names import listed
from swarm_api.types_pb2 import ConfigReference, Remedy

from swarm_manager.control.data_objects import require_comparison
from swarm_manager.control.deployment import Deployment
from swarm_manager.control.service_changes import after_step, planned, record_step
from swarm_manager.control.service_updates import accepting_rollback, with_spec
from swarm_manager.core.file_edits import Edits, FilesDeploy, edits_between, with_checkout_files, writable_targets
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.orchestrate.dependencies.conditions import is_failing
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.verdicts.stack_outcome import request_of
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, has_started
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

_WITH_FILES = (ChangeServicesRequest.ACTION_START, ChangeServicesRequest.ACTION_RESTART)
_DEPLOY = Remedy(action="Deploy the project.", cli="'swarm-cli up' deploys your files")


def files_deploy(view: View, request: DeployStackRequest) -> FilesDeploy:
    """Return the deploy that a request with `service_change` amounts to. Raises ManagerError."""
    action = request.service_change
    if action.action not in _WITH_FILES or action.stack != request.name or request.HasField("one_off"):
        raise BadRequestError("The service_change of a deploy must be a start or a restart of its own stack, alone.")
    steps, _ = planned(view, action)
    specs = (step.service.spec if step.spec is None else step.spec for step in steps if _gets_tasks(view, step))
    deploy = with_checkout_files(request, specs)
    narrowed, stack = deploy.request, view.named(STACK, request.name) or Stack()
    narrowed.MergeFrom(
        DeployStackRequest(
            request_id=request.request_id,
            dry_run=request.dry_run,
            can_upload=request.can_upload,
            folder=request.folder,
            commit=request.commit,
            service_change=action,
            source=stack.source,
            used_variables=stack.variables,
            allow_mount_changes=False,
        )
    )
    if action.HasField("stop_grace_period"):
        narrowed.stop_grace_period.CopyFrom(action.stop_grace_period)
    if stack.history:
        narrowed.keep_replicas.extend(request_of(stack.history[0]).keep_replicas)
    members = set(map(name_of, members_of(view, SERVICE, request.name)))
    narrowed.keep_services.extend(sorted(members - {spec.annotations.name for spec in narrowed.services}))
    return deploy


def _gets_tasks(view: View, step: Step) -> bool:
    """A start leaves a service alone that runs. For one that waits for its next try, the edit may be the cure."""
    service = step.service
    runs = any(map(has_started, view.tasks_of_service(service.id).values()))
    return step.spec is None or is_stopped(service.spec) or (is_failing(view, service) and not runs)


class ActionDeployment(Deployment):
    """A request with `service_change`, decided on one snapshot."""

    def __init__(
        self, snapshot: Snapshot, changes: ChangeSetBuilder, request: DeployStackRequest, survey: Survey | None
    ) -> None:
        deploy = files_deploy(snapshot, request)
        super().__init__(snapshot, changes, deploy.request, survey=survey)
        self._warnings = deploy.warnings
        self._action = request.service_change
        steps, self._answer = planned(snapshot, self._action)
        self._steps = {name_of(step.service): step for step in steps}
        self._sent = {spec.annotations.name: spec for spec in self._request.configs} | self._mounts.files.new_parts
        self._edited: list[ServiceSpec] = []

    def run(self) -> DeployStackResponse:
        """Decide all of it; raises ManagerError when any part is not possible."""
        self._edited = [spec for spec in self._request.services if self._gets_files(spec)]
        edited = {spec.annotations.name for spec in self._edited}
        for name, step in self._steps.items():
            if name not in edited:
                record_step(self._before, self._changes, step, self._action)
        response = super().run() if edited else DeployStackResponse()
        self._changes.mounts.keeps_specs = True
        response.service_change.CopyFrom(self._answer)
        response.warnings.extend(self._warnings)
        return response

    def _gets_files(self, spec: ServiceSpec) -> bool:
        """Say whether the checkout has other files for the service. Raises RefusedError if it cannot have them."""
        name = spec.annotations.name
        service, edits = self._steps[name].service, self._edits(spec)
        stack = self._before.named(STACK, self._request.name) or Stack()
        is_last_checkout = stack.folder == self._request.folder != ""
        if not (edits.contents or (edits.others and is_last_checkout)):  # the owners of a clone are nobody's choice
            return False
        differing = f"Your files differ from those of {name} at {listed(edits.contents or edits.others)}"
        if not is_last_checkout:
            raise RefusedError(f"{differing}, but the stack was last deployed from another folder", _DEPLOY)
        if writable_targets(service.spec.task.container) != writable_targets(spec.task.container):
            raise RefusedError(f"{differing}, and they would change its mounts", _DEPLOY)
        if has_unpromoted_canary(service):
            raise RefusedError(f"{differing}, but only its canary would get them; promote it or roll it back first.")
        return True

    def _edits(self, spec: ServiceSpec) -> Edits:
        name = spec.annotations.name
        try:
            edits = edits_between(self._steps[name].service.spec.task.container, spec.task.container, self._data_of)
        except ValueError as error:
            raise RefusedError(f"The files of {name} cannot be compared, because {error}", _DEPLOY) from None
        due = {upload.folder for upload in self._mounts.uploads(self._before)}
        places = (place for folder in self._request.sent_folders if folder.name in due for place in folder.places)
        return Edits([*edits.contents, *(place.target for place in places if place.service == name)], edits.others)

    def _data_of(self, file: ConfigReference) -> bytes:
        if not file.config_id and file.config_name in self._sent:
            return self._sent[file.config_name].data
        config = self._before.configs.get(file.config_id) or self._before.named(CONFIG, file.config_name)
        if config is None:
            raise ValueError(f"there is no config {file.config_name}")
        require_comparison(self._before, config)
        return config.spec.data

    def _service_specs(self) -> list[ServiceSpec]:
        return list(map(copy_of, self._edited))

    def _deploy_data_object(self, kind: Kind[Any], spec: SecretSpec | ConfigSpec) -> None:
        """Store only the files of the services that get them, and take no other service along."""
        name = spec.annotations.name
        files = (file for service in self._edited for file in service.task.container.configs)
        if not any(file.config_name == name and not file.config_id for file in files):
            return
        if (existing := self._existing(kind, name)) is not None:
            data, spec = spec.data, copy_of(existing.spec)
            spec.data = data
        super()._deploy_data_object(kind, spec)
        for follower in self._followers.values():
            self._txn.put(SERVICE.number, self._before.services[follower.id])
        self._followers.clear()

    def _with_spec(self, service: Service, spec: ServiceSpec) -> Service:
        step = self._steps[name_of(service)]
        updated = with_spec(step.service, spec, self._changes.now)
        if is_job(spec):  # another spec starts no run
            with_files = Step(updated, None if step.spec is None else spec)
            return after_step(self._before, with_files, self._action, self._changes.now)
        if not service.update_status.failed:  # after a failure, the edit may be its cure
            after_step(self._before, step, self._action, self._changes.now)  # for its refusals
        changed = copy_of(accepting_rollback(self._before, updated))
        changed.ClearField("skipped_run")
        if is_stopped(service.spec):  # a start restarts no dependent
            changed.spares_dependents = True
        return changed

    def _prune_again(self) -> None:
        """Leave the removals of an unfinished deploy as they are."""

    def _pair_releases(self) -> None:
        """Leave the order of releases alone, as the update of a config does."""

    def _note_restart_origins(self) -> None:
        """Keep what the deployed file has said about restarts."""
