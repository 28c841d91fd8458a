"""Applies the rules of `core/mounts/` to a request, and refuses what needs the user's consent."""

from collections.abc import Sequence

from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, UpdateServiceRequest
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, STACK, VOLUME, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import visible
from swarm_manager.control.references import members_of
from swarm_manager.core.mounts.anonymous_data import covered_volumes, note_orphaned_volumes
from swarm_manager.core.mounts.findings import Findings, Survey
from swarm_manager.core.mounts.folder_places import (
    folder_record,
    folders_out_of_reach,
    place_folders,
    ties_out_of_reach,
)
from swarm_manager.core.mounts.hidden_data import data_left_behind, hidden_data
from swarm_manager.core.mounts.kept_folders import with_kept_folders
from swarm_manager.core.mounts.nesting import with_nested_mounts
from swarm_manager.core.mounts.renames import inherited_volumes
from swarm_manager.core.mounts.second_writers import second_writers
from swarm_manager.core.mounts.sent_files import with_kept_files
from swarm_manager.core.mounts.volume_settings import ignored_settings
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.schedule.copies import copy_on
from swarm_manager.core.schedule.folder_ties import untie
from swarm_manager.core.schedule.left_mounts import latest_mounts, without_services
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import method
from swarm_manager.store.change_sets import ChangeSetBuilder

_MAX_IN_REFUSAL = 3  # sentences: the status of a call has little room
_MAX_IN_REPLY = 100  # sentences of each kind: the reply is part of the commit
_CONSENT = "if that is intended, add --allow-mount-changes, which deletes no data."
WOULD_BE_REFUSED = f"This deploy would be refused; {_CONSENT}"


class MountReview:
    """The part of a deploy that concerns mounts.  Deploy its `request`, and then call `conclude`."""

    def __init__(
        self, before: View, request: DeployStackRequest, survey: Survey | None, *, keeps_files: bool = True
    ) -> None:
        """Without a `survey`, folders keep the places that they have."""
        self._before, self._survey = before, survey
        self._findings = Findings()
        self._latest = latest_mounts(before)
        request = with_kept_files(before, request, self._latest, self._findings) if keeps_files else request
        request = with_kept_folders(before, request, self._findings)
        self.request = with_nested_mounts(before, request, self._latest, self._findings)

    def conclude(self, after: View, changes: ChangeSetBuilder, response: DeployStackResponse) -> None:
        """Record the places of folders, and complete the response.  Raises RefusedError for lack of consent."""
        request, findings = self.request, self._findings
        services = [found for spec in request.services if (found := after.named(SERVICE, spec.annotations.name))]
        containers = {name_of(service): service.spec.task.container for service in services}
        for service in services:
            old = self._latest.get(name_of(service), ContainerSpec())
            findings.objections += _objections(self._before, old, service, self._survey)
        findings.objections += data_left_behind(self._before, self._leaving(), containers)
        note_orphaned_volumes(self._before, request.name, services, request.keep_services, findings)
        members = members_of(visible(self._before, SERVICE), request.name)
        findings.objections += second_writers(self._before, request, members)
        self._record(after, services, changes)
        objections = _distinct(findings.objections)
        if request.dry_run:
            response.objections.extend(objections)
        if objections and _needs_consent(request):
            if not request.dry_run:
                raise _refusal(objections)
            objections.append(WOULD_BE_REFUSED)
        response.warnings.extend([*_distinct(findings.warnings), *objections])
        response.notes.extend(_distinct(findings.notes))

    def _leaving(self) -> dict[str, ContainerSpec]:
        """Return the services that the stack has, or had when it was removed, and that the file lacks."""
        before, request = self._before, self.request
        if before.named(STACK, request.name) is not None:
            names = set(map(name_of, members_of(before.services.values(), request.name)))
        else:
            own = (v for v in before.volumes.values() if v.spec.annotations.labels.get(STACK_LABEL) == request.name)
            users = {user.partition("/")[0] for volume in own for data in volume.data for user in data.users}
            names = {name for name in users if is_in(request.name, name)}
        names -= {*request.keep_services, *(spec.annotations.name for spec in request.services)}
        return {name: self._latest[name] for name in names if name in self._latest}

    def _arriving(self, services: Sequence[Service]) -> dict[str, ContainerSpec]:
        """Return the services that are new to the stack; after its removal, those that it never had."""
        is_up = self._before.named(STACK, self.request.name) is not None
        new = (service for service in services if service.id not in self._before.services)
        return {name_of(one): one.spec.task.container for one in new if is_up or name_of(one) not in self._latest}

    def _record(self, after: View, services: Sequence[Service], changes: ChangeSetBuilder) -> None:
        names = set(map(name_of, services))
        records = {name_of(volume): volume for volume in after.volumes.values() if not names.isdisjoint(volume.left_by)}
        records |= inherited_volumes(after, self._leaving(), self._arriving(services), self._findings)
        if self._survey is not None:
            for path, places in place_folders(self._before, after, services, self._survey, self._findings).items():
                records[path] = folder_record(after, path, places, changes.now)
        for service in services:
            _untie_excluded(self._before, service, records)
        for record in records.values():
            _store(after, changes, without_services(record, names.intersection(record.left_by)))


def _untie_excluded(view: View, service: Service, records: dict[str, Volume]) -> None:
    """Free the service from the folders that its new constraints exclude. The changed ones are added to `records`."""
    for path, node_id in ties_out_of_reach(view, service):
        record = records.setdefault(path, copy_of(view.named(VOLUME, path) or Volume()))
        if (copy := copy_on(record, node_id)) is not None:
            untie(record, copy, name_of(service))


def leave_folders(view: View, changes: ChangeSetBuilder, service: Service) -> None:
    """Let an updated service follow its new constraints, once `review_update` has accepted them."""
    records: dict[str, Volume] = {}
    _untie_excluded(view, service, records)
    for record in records.values():
        _store(view, changes, record)


def _store(view: View, changes: ChangeSetBuilder, record: Volume) -> None:
    """Store what follows from the deploy; like the scheduler's records, it takes no permission for volumes."""
    if record.id:
        if record != view.get(VOLUME.number, record.id):
            changes.follow(record)
    elif record.data:
        record.id = new_id()
        changes.followers.add(record.id)
        changes.create(record)


def review_update(view: View, request: UpdateServiceRequest, old: Service, new: Service) -> list[str]:
    """Return the warnings about the mounts of an updated service.  Raises RefusedError for lack of consent."""
    objections = _distinct(_objections(view, old.spec.task.container, new, None))
    if objections and _needs_consent(request):
        raise _refusal(objections)
    return objections


def _objections(view: View, old: ContainerSpec, service: Service, survey: Survey | None) -> list[str]:
    if (stored := view.services.get(service.id)) is not None:
        in_use = admitted_spec(stored).task.container
        if in_use.mounts == service.spec.task.container.mounts:  # a release that never started has no data to hide
            old = in_use
    hidden = hidden_data(view, name_of(service), old, service.spec.task.container)
    out_of_reach = folders_out_of_reach(view, service) if survey is None else ()
    left = (
        f"Service {name_of(service)} may no longer run on {view.name_of_node(node_id)}, which has its folder {path}."
        for path, node_id in ties_out_of_reach(view, service)
    )
    return [
        *hidden,
        *covered_volumes(view, old, service),
        *out_of_reach,
        *left,
        *ignored_settings(view, service.spec, survey or {}),
    ]


def _needs_consent(request: DeployStackRequest | UpdateServiceRequest) -> bool:
    """Clients before 0.3 leave the field unset, and could never consent."""
    return request.HasField("allow_mount_changes") and not request.allow_mount_changes


def _refusal(objections: Sequence[str]) -> RefusedError:
    remedy = Remedy(
        action="If that is intended, allow the changes of mounts; no data are deleted.",
        cli=_CONSENT,
        rpc=method(),
        field="allow_mount_changes",
    )
    return RefusedError(f"{' '.join(_distinct(objections, _MAX_IN_REFUSAL))} Nothing was changed", remedy)


def _distinct(sentences: Sequence[str], limit: int = _MAX_IN_REPLY) -> list[str]:
    distinct = list(dict.fromkeys(sentences))
    rest = len(distinct) - limit
    return [*distinct[:limit], f"({rest} more of this kind.)"] if rest > 0 else distinct
