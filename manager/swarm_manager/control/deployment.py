"""Decides one deploy.

Each object in the request is compared with the existing one of the same name, and created, updated or left alone.  The
whole request is decided in one transaction, in which services already see its networks, secrets and configs; so a file
is accepted or refused as a whole.
"""

from typing import Any, cast

from swarm_api.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    StackChange,
)
from swarm_api.ids import new_id
from swarm_api.kinds import (
    CONFIG,
    NETWORK,
    SECRET,
    SERVICE,
    STACK,
    Kind,
    O,
    Stored,
    kind_of,
    name_of,
)
from swarm_api.naming import STACK_LABEL, name_in_file
from swarm_api.objects_pb2 import Config, FileOverwrite, Network, Service, Stack
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.archives import is_part, part_names
from swarm_api.spec.field_diff import changed_fields
from swarm_api.spec.modes import is_job, mode_of, stop
from swarm_api.spec.service_actions import was_stopped_after_success
from swarm_api.spec.stack_parts import orphan_warnings, orphans_of, skip_absent_dependencies
from swarm_api.spec.validation_network import effective
from swarm_api.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec
from swarm_api.types_pb2 import RESTART_ORIGIN_DEFAULT, RESTART_ORIGIN_SPEC, Remedy, RestartPolicy

from swarm_manager.control import permitted, stack_history
from swarm_manager.control.archive_parts import keep_folders
from swarm_manager.control.checks import follow_checks
from swarm_manager.control.checks.backup_checks import backup_warnings
from swarm_manager.control.checks.service_checks import refuse_cycle, refuse_unfit_partners, resolve_spec
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.client_addresses import keep_client_addresses
from swarm_manager.control.data_objects import new_data_object, require_comparison
from swarm_manager.control.job_zones import with_job_zone
from swarm_manager.control.mounts import MountReview
from swarm_manager.control.networks import new_network
from swarm_manager.control.permitted import sees
from swarm_manager.control.references import references, refuse_in_use, users_of, visible_members
from swarm_manager.control.resource import leaving
from swarm_manager.control.service_updates import (
    accepting_rollback,
    recreated,
    restarted,
    returned_to,
    run_again_if_due,
    with_grace,
    with_spec,
)
from swarm_manager.control.services import new_service
from swarm_manager.control.stack_folders import previous_folder, record_folder
from swarm_manager.control.stack_source import record_variables
from swarm_manager.control.value_access import require_values
from swarm_manager.control.versions import plan_update
from swarm_manager.control.volumes import require_known_volumes
from swarm_manager.core.allocate.address_review import without_unusable_addresses
from swarm_manager.core.allocate.subnets import wants_subnet_of
from swarm_manager.core.data.plain_volumes import no_longer_plain, plain_volumes_after
from swarm_manager.core.follows.data_folders import with_writable_folders
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.orchestrate.dependencies.own_dependencies import rollout_after_deploy
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.kept_count import within_range
from swarm_manager.core.orchestrate.specs.manual_jobs import with_manual_jobs
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.orchestrate.updates.folder_orders import runs_without_its_files
from swarm_manager.core.orchestrate.verdicts.stack_outcome import FAILED, UNFINISHED
from swarm_manager.core.orchestrate.workloads.one_shots import has_finished, is_finished_one_shot, may_have_migrated
from swarm_manager.core.project_files.deployed_folders import config_names, folders_to_keep
from swarm_manager.core.project_files.unused_parts import unused_parts
from swarm_manager.core.releases import release_of
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, port_key, published_ports
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.errors import AlreadyExistsError, RefusedError
from swarm_manager.rpc.auth import caller_name
from swarm_manager.store.change_sets import ChangeSetBuilder


class Deployment:
    """One deploy request, decided on one snapshot."""

    def __init__(
        self,
        snapshot: Snapshot,
        changes: ChangeSetBuilder,
        request: DeployStackRequest,
        restores: int = 0,
        survey: Survey | None = None,
    ) -> None:
        """`restores`: the number of the revision that the request is of, in a rollback."""
        self._restores = restores
        self._before = snapshot
        self._txn = Transaction(snapshot)  # the snapshot with the changes so far
        self._changes = changes
        self._mounts = MountReview(snapshot, with_manual_jobs(snapshot, request), survey, is_rollback=bool(restores))
        self._request = self._mounts.request
        if request.folder_mounts or request.sent_folders:
            check_spec(self._request)
        self._summary: list[StackChange] = []
        self._followers: dict[str, Service] = {}  # not in the request, but use a secret or config whose data changes

    def run(self) -> DeployStackResponse:
        """Decide all of it; raises ManagerError when any part is not possible."""
        request = self._request
        require_known_volumes(self._before, request.external_volumes)
        if self._service_specs():
            self._changes.deployed_stack = request.name
            self._prune_again()
        replaced = self._release_subnets()
        for network in request.networks:
            self._deploy_network(self._labelled(network))
        for secret in request.secrets:
            self._deploy_data_object(SECRET, self._labelled(secret))
        mounted_parts = part_names(request.services)
        configs = {config.annotations.name: config for config in request.configs} | self._mounts.files.new_parts
        for config in configs.values():
            if not is_part(config) or config.annotations.name in mounted_parts:
                self._deploy_data_object(CONFIG, self._labelled(config))
        self._release_ports()
        warnings: list[str] = []
        for service in self._service_specs():
            usable, about_addresses = self._with_accepted_addresses(service)
            self._deploy_service(usable)
            warnings += [*about_addresses, *backup_warnings(self._txn, usable)]
        if request.prune:
            self._prune()
        for old in replaced:
            self._remove_network(old)
        members = members_of(self._txn, SERVICE, request.name)  # only now all are as they will be
        refuse_cycle(self._txn, members)
        refuse_unfit_partners(self._txn, members)
        self._pair_releases()
        if cluster_version(self._before.cluster) >= Release(0, 8):  # a leader of 0.7 would not keep them current
            self._note_restart_origins()
        if not self._restores and not request.HasField("service_change"):
            names = (spec.annotations.name for spec in self._service_specs())
            warnings += keep_client_addresses(self._before, self._changes, names)
        stack_id = self._deploy_stack()
        for follower in self._followers.values():
            self._changes.follow(follower)
            if sees(self._txn)(follower):
                self._note(follower, StackChange.ACTION_UPDATED)
        response = DeployStackResponse(
            stack_id=stack_id, changes=self._summary, previous_folder=previous_folder(self._before, request)
        )
        if request.as_compose:
            response.decided_at.CopyFrom(self._changes.now)
        response.warnings.extend(warnings)
        response.warnings.extend(orphan_warnings(request, filter(sees(self._txn), members)))
        if (uploads := self._mounts.uploads(self._txn)) and not request.dry_run:
            response.upload.CopyFrom(uploads[0])
        self._changes.mounts = self._mounts.terms(self._txn)
        self._changes.mounts.records |= no_longer_plain(self._before, request, self._changes.mounts.records)
        return response

    def _deploy_stack(self) -> str:
        """Store the stack's own object, with a new revision if a member has changed; its id."""
        request, changes = self._request, self._changes
        known = self._before.named(STACK, request.name)
        if known is not None and not self._restores:
            require_values(self._before, known)
        stack = Stack(id=new_id()) if known is None else copy_of(known)
        stack.annotations.name, stack.source = request.name, request.source
        record_folder(stack, request.folder)
        record_variables(self._before, stack, request)
        stack.plain_volumes[:] = plain_volumes_after(self._txn, request)
        if summary := stack_history.summary_of(self._summary):
            earlier = [] if known is None else stack_history.judged_revisions(self._before, known, ns(changes.now))
            if earlier:
                earlier[0].finished_one_shots[:] = self._finished_one_shots()
            revision = stack_history.next_revision(self._txn, stack, request, earlier)
            revision.summary = f"rollback to {self._restores}: {summary}" if self._restores else summary
            revision.restores = self._restores
            revision.changed_by = caller_name()
            revision.created_at.CopyFrom(changes.now)
            del stack.history[:]
            used_bytes = changes.change_set.ByteSize() + stack.ByteSize()
            stack.history.extend(stack_history.trimmed([revision, *earlier], used_bytes))
        elif stack.history and stack.history[0].outcome == FAILED and self._tries_again():
            stack.history[0].outcome = UNFINISHED  # the verdict on the first try no longer holds
        if known is None:
            changes.create(stack)
        elif stack != known:
            stack.ClearField("deployed_version")
            changes.update(stack)
        needed = stack_history.parts_of(stack.history) | self._keep_folders()
        for part in unused_parts(self._before, self._txn, request.name, needed):
            changes.followers.add(part.id)
            changes.delete(part)
        # The audit log names only the first objects of a large change.
        changes.change_set.changes.sort(key=lambda change: change.kind != STACK.number)
        return stack.id

    def _finished_one_shots(self) -> list[str]:
        """Return their names, for a rollback that brings back one which has been removed."""
        members = members_of(self._before, SERVICE, self._request.name)
        return sorted(name_of(service) for service in members if may_have_migrated(self._before, service))

    def _keep_folders(self) -> set[str]:
        """Record the files that have to outlast their services, and return the names of their configs."""
        stack = self._request.name
        unmounted = folders_to_keep(self._before, stack, members_of(self._txn, SERVICE, stack))
        folders = list(filter(None, (unmounted | self._mounts.files.new_records).values()))
        keep_folders(self._txn, self._changes, stack, folders)
        return config_names(stack, folders)

    def _tries_again(self) -> bool:
        """Say whether a follow's attempt replaces tasks without changing a spec."""
        is_recreating = any(change.action == StackChange.ACTION_RECREATED for change in self._summary)
        return is_recreating and follow_checks.calling_follow(self._before) is not None

    def _service_specs(self) -> list[ServiceSpec]:
        request = self._request
        specs = list(map(self._labelled, request.services))
        if follow_checks.calling_follow(self._before) is not None:
            specs = [with_writable_folders(self._before, spec, request) for spec in specs]
        if not self._restores:
            specs = [with_job_zone(self._before, spec) for spec in specs]
        if request.skip_absent_dependencies:
            skip_absent_dependencies(specs, map(name_of, members_of(self._before, SERVICE, request.name)))
        return specs

    def _labelled(self, spec: Any) -> Any:
        copy = copy_of(spec)
        copy.annotations.labels[STACK_LABEL] = self._request.name
        return copy

    def _existing(self, kind: Kind[O], name: str) -> O | None:
        """The stack's own object of this name; None when there is none. Raises when it belongs to others."""
        permitted.require(self._txn, ["create", "update"], kind.noun, name)
        obj: Any = self._txn.named(kind, name)
        if obj is None:
            return None
        owner = obj.spec.annotations.labels.get(STACK_LABEL)
        if owner != self._request.name:
            whose = f"belongs to the stack {owner}" if owner else "belongs to no stack"
            remedy = "choose another name for the stack" if isinstance(obj, Service) else "declare it external"
            raise AlreadyExistsError(
                f"The {kind.noun} {name} exists already and {whose}; rename it in the file, or {remedy}."
            )
        if isinstance(obj, Service) and not self._restores:
            require_values(self._txn, obj)
        return cast("O", obj)

    def _with_accepted_addresses(self, spec: ServiceSpec) -> tuple[ServiceSpec, list[str]]:
        """Return a copy of the spec to deploy, and warnings.

        An unusable address stays in it, so that `address_checks` refuses the write. A rollback or a start must not be
        refused, and the rule begins at `finalize`, so those leave the address out.
        """
        is_new_deploy = not self._restores and not self._request.HasField("service_change")
        if is_new_deploy and cluster_version(self._before.cluster) >= Release(0, 8):
            return copy_of(spec), []
        return without_unusable_addresses(self._txn, spec)

    def _release_subnets(self) -> list[Network]:
        """Release subnets that move from a dropped network to a new one. Return the dropped networks."""
        request, replaced = self._request, []
        named = {spec.annotations.name for spec in request.networks}
        for old in visible_members(self._txn, NETWORK, request.name):
            if name_of(old) in named or not any(wants_subnet_of(spec, old) for spec in request.networks):
                continue
            if not request.prune:
                raise RefusedError(
                    f"The network {name_of(old)} still has a subnet that the file gives to another",
                    Remedy(
                        action="Choose another subnet, or prune the network, which stops all its tasks at once.",
                        cli="deploy with --prune, which removes it and stops all its tasks at once, or choose "
                        "another subnet",
                        rpc="DeployStack",
                        field="prune",
                    ),
                )
            self._txn.put(NETWORK.number, leaving(old))
            replaced.append(old)
        return replaced

    def _remove_network(self, network: Network) -> None:
        canaries = filter(has_unpromoted_canary, members_of(self._txn, SERVICE, self._request.name))
        staying = [one for one in canaries if network.id in references(one.canary.stable.task)]
        remedy = "its subnet passes to another network only when all leave it at once, without a canary"
        users = (user for user in users_of(self._txn, network.id) if network.id in references(user.spec.task))
        refuse_in_use(self._txn, network, [*users, *staying], remedy)
        self._changes.update(leaving(network))
        self._note(network, StackChange.ACTION_REMOVED)

    def _deploy_network(self, spec: NetworkSpec) -> None:
        name = spec.annotations.name
        existing = self._existing(NETWORK, name)
        if existing is None:
            self._create(new_network(self._txn, spec))
        elif effective(existing) == spec:
            self._note(existing, StackChange.ACTION_UNCHANGED)
        elif _attachable(effective(existing)) == spec:
            changed = copy_of(existing)
            changed.spec.attachable = True
            self._changes.update(changed)
            self._txn.put(NETWORK.number, changed)
            self._note(changed, StackChange.ACTION_UPDATED, "attachable")
        else:
            raise RefusedError(
                f"The network {name} cannot be changed while it exists; remove the stack {self._request.name} and "
                "deploy it again, or give the network another name."
            )

    def _deploy_data_object(self, kind: Kind[Any], spec: SecretSpec | ConfigSpec) -> None:
        existing = self._existing(kind, spec.annotations.name)
        if existing is None:
            self._create(new_data_object(self._txn, spec))
            return
        require_comparison(self._txn, existing)
        if existing.spec == spec:
            self._note(existing, StackChange.ACTION_UNCHANGED)
            return
        check_spec(spec)
        update = plan_update(self._txn, existing, spec, self._changes.now)
        update.record(self._changes, self._txn)
        if update.replaced is not None:
            self._txn.put(kind.number, update.replaced)
        self._txn.put(kind.number, update.current)
        self._note(update.current, StackChange.ACTION_UPDATED, changed_fields(existing.spec, spec))
        # The request's own services find the new version by its name; other users are updated here.
        requested = {spec.annotations.name for spec in self._request.services}
        for user in update.users:
            if user.spec.annotations.name not in requested:
                self._followers[user.id] = user
                self._txn.put(SERVICE.number, user)

    def _release_ports(self) -> None:
        """Free the ports that the stack's services give up, so that others of the request can have them."""
        wanted = {spec.annotations.name: set(map(port_key, spec.endpoint.ports)) for spec in self._request.services}
        for service in members_of(self._txn, SERVICE, self._request.name):
            kept = wanted.get(service.spec.annotations.name)
            if kept is None and (not self._request.prune or name_of(service) in self._request.keep_services):
                continue
            named = {port_key(port) for port in service.spec.endpoint.ports if port.published_port}
            given_up = {*named, *published_ports(service)} if kept is None else named - kept
            if given_up:
                self._txn.put(SERVICE.number, _without_ports(service, given_up))

    def _deploy_service(self, spec: ServiceSpec) -> None:
        found = self._existing(SERVICE, spec.annotations.name)
        existing = None if found is None else self._before.services.get(found.id)
        if found is None or existing is None:
            self._create(self._with_overwrite(new_service(self._txn, spec, is_rollback=bool(self._restores))))
            return
        stays_replicated = existing.spec.HasField("replicated") and mode_of(spec) == "replicated"
        follows_load = spec.HasField("autoscale") and spec.replicated.replicas > 0
        if (follows_load or spec.annotations.name in self._request.keep_replicas) and stays_replicated:
            had = existing.spec.replicated
            spec.replicated.replicas = had.replicas or had.stopped_replicas or spec.replicated.replicas
        # Restarts that were forced by hand stay counted, so a deploy that changes nothing restarts nothing.
        spec.task.force_update = max(spec.task.force_update, existing.spec.task.force_update)
        resolved = resolve_spec(self._txn, spec, existing, is_rollback=bool(self._restores))
        changed = self._with_overwrite(self._with_spec(existing, within_range(resolved)))
        if existing.retiring.pruned:  # it was reported as removed, and comes back with the tasks that it still has
            changed = copy_of(changed)
            changed.retiring.pruned = False
            changed.ClearField("finishes_run")
        if changed is existing:
            if (accepted := accepting_rollback(self._before, existing)) is not existing:
                self._changes.update(accepted)
            self._note(existing, StackChange.ACTION_UNCHANGED)
            return
        if self._request.HasField("stop_grace_period"):
            changed = with_grace(changed, self._request.stop_grace_period)
        changed.endpoint.CopyFrom(found.endpoint)  # without the ports that it gave up: others get them in this commit
        self._changes.update(changed)
        self._txn.put(SERVICE.number, changed)
        action = StackChange.ACTION_RECREATED if changed.spec == existing.spec else StackChange.ACTION_UPDATED
        if existing.retiring.pruned:
            action = StackChange.ACTION_CREATED
        self._note(changed, action, changed_fields(existing.spec, changed.spec))

    def _with_spec(self, service: Service, spec: ServiceSpec) -> Service:
        """The service with the spec, on its way there by an update, a rollback or a restart."""
        at = self._changes.now
        gets_new_tasks = is_replacing(service.spec, spec) and not is_job(spec)
        if gets_new_tasks and self._restores:
            return returned_to(service, spec, at)
        name = spec.annotations.name
        is_kept = self._spares_one_shot(name) and is_finished_one_shot(self._before, service)
        must_run = gets_new_tasks or spec.task.restart.condition == RestartPolicy.CONDITION_ANY
        if is_kept and not must_run and was_stopped_after_success(service):
            spec = copy_of(spec)
            stop(spec)
        changed = run_again_if_due(self._before, service, with_spec(service, spec, at), at)
        gets_files = self._mounts.files.overwrite_paths(name) or runs_without_its_files(self._before, service)
        must_reopen_files = gets_files and not is_job(spec)
        runs_again = self._request.as_compose and changed is service and has_finished(self._before, service)
        runs_again &= not is_skipped(service)
        if runs_again and not is_kept and name in self._request.keep_finished and name not in self._request.recreate:
            raise _server_or_one_shot(name_in_file(self._request.name, name))
        is_asked_for = (name in self._request.recreate or runs_again) and not is_kept
        if not gets_new_tasks and (is_asked_for or must_reopen_files):
            restart = recreated if name in self._request.recreate or must_reopen_files else restarted
            return restart(changed, caller_name(), at)
        return changed

    def _spares_one_shot(self, name: str) -> bool:
        """Return whether the request leaves a finished one-shot of this name alone, also one that is stopped."""
        if name in self._request.keep_finished:
            return True
        is_asked_for = self._request.as_compose or name in self._request.recreate
        return not is_asked_for and cluster_version(self._before.cluster) >= Release(0, 8)

    def _with_overwrite(self, service: Service) -> Service:
        """Return the service with the user's consent that its next tasks replace written files."""
        paths = self._mounts.files.overwrite_paths(name_of(service))
        if not paths:
            return service
        consent = FileOverwrite(asked_ns=ns(self._changes.now), paths=paths, release=release_of(service.spec))
        changed = copy_of(service)
        changed.file_overwrite.CopyFrom(consent)
        return changed

    def _note_restart_origins(self) -> None:
        """Record what the file says about restarts. It is no part of a spec, so it changes no service's version."""
        written = {name_of(service): service for service in written_services(self._changes)}
        origins = dict.fromkeys(self._request.without_restart, RESTART_ORIGIN_DEFAULT)
        origins.update(self._request.restart_origins)
        for name in (spec.annotations.name for spec in self._service_specs()):
            service = written.get(name) or self._before.named(SERVICE, name)
            origin = origins.get(name, RESTART_ORIGIN_SPEC)
            if service is not None and service.restart_origin != origin:
                noted = copy_of(service)
                noted.restart_origin = origin
                self._changes.amend(noted)
                self._txn.put(SERVICE.number, noted)

    def _pair_releases(self) -> None:
        """Let the deployed services start with their dependencies as this request has them."""
        names = {spec.annotations.name for spec in self._request.services}
        history = (self._before.named(STACK, self._request.name) or Stack()).history
        restored = [revision for revision in history if revision.number == self._restores]
        has_worked = any(revision.outcome == revision.OUTCOME_SUCCEEDED for revision in restored)
        written = {service.id: service for service in written_services(self._changes)}
        for service in filter(None, (self._txn.named(SERVICE, name) for name in sorted(names))):
            rollout = rollout_after_deploy(self._before, self._txn, service, names, has_worked=has_worked)
            if rollout == service.rollout:
                continue
            changed = written.get(service.id) or copy_of(service)
            changed.rollout.CopyFrom(rollout)
            if service.id not in written:
                self._changes.update(changed)

    def _prune_again(self) -> None:
        """Take the services as removed that an unfinished deploy has pruned, unless this one brings them back."""
        modes = {spec.annotations.name: mode_of(spec) for spec in self._request.services}
        for service in members_of(self._txn, SERVICE, self._request.name):
            if service.retiring.pruned and modes.get(name_of(service)) != mode_of(service.spec):
                removed = self._pruned(service)
                self._changes.follow(removed)
                self._txn.put(SERVICE.number, removed)
                if sees(self._txn)(service):
                    self._note(service, StackChange.ACTION_REMOVED)

    def _prune(self) -> None:
        for service in orphans_of(self._request, members_of(self._txn, SERVICE, self._request.name)):
            self._followers.pop(service.id, None)
            removed = self._pruned(self._before.services[service.id])
            self._changes.update(removed)
            self._txn.put(SERVICE.number, removed)
            self._note(service, StackChange.ACTION_REMOVED)

    def _pruned(self, service: Service) -> Service:
        """Return the service as removed. A one-shot still finishes its run, except in a rollback."""
        removed = leaving(service)
        if runs_once(self._before, service) and not self._restores:
            removed.finishes_run = True
        return removed

    def _create(self, obj: Stored) -> None:
        self._changes.create(obj)
        self._txn.put(kind_of(obj).number, obj)
        self._note(obj, StackChange.ACTION_CREATED)

    def _note(self, obj: Stored, action: "StackChange.Action.ValueType", changed: str = "") -> None:
        if not (isinstance(obj, Config) and is_part(obj.spec)):
            self._summary.append(_change(obj, action, changed))


def written_services(changes: ChangeSetBuilder) -> list[Service]:
    """Return the services as the change set holds them, so that a change of one is part of it."""
    return [change.object.service for change in changes.change_set.changes if change.kind == SERVICE.number]


def _attachable(spec: NetworkSpec) -> NetworkSpec:
    copy = copy_of(spec)
    copy.attachable = True
    return copy


def _without_ports(service: Service, keys: set[str]) -> Service:
    copy = copy_of(service)
    for endpoint in (copy.spec.endpoint, copy.endpoint):
        left = [port for port in endpoint.ports if port_key(port) not in keys]
        del endpoint.ports[:]
        endpoint.ports.extend(left)
    return copy


def _change(obj: Stored, action: "StackChange.Action.ValueType", changed: str = "") -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), action=action, changed=changed)


def _server_or_one_shot(name: str) -> RefusedError:
    """Running a seed again can destroy data, and leaving a server down is no success. So the user decides."""
    return RefusedError(
        f"Service {name} has exited with 0, and has a port as a server does. Nothing was changed",
        Remedy(
            action='Start it again, or give it restart: "no" if it is a one-shot.',
            cli=f"'swarm-cli start {name}' runs it again, and restart: \"no\" in the file marks it as a one-shot.",
        ),
    )
