"""Applies the rules of `core/mounts/` to a request, and refuses what needs the user's consent."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, FolderUpload, UpdateServiceRequest
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, STACK, VOLUME, name_of
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.references import visible_members
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.data.claims import (
    services_of,
)
from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.data.folders import untie
from swarm_manager.core.data.project_folders import other_files_warnings
from swarm_manager.core.mounts.anonymous_data import covered_volumes, note_orphaned_volumes
from swarm_manager.core.mounts.container_folders import FolderError, place_container
from swarm_manager.core.mounts.findings import MountTerms, Survey
from swarm_manager.core.mounts.folder_places import (
    folder_record,
    folders_out_of_reach,
    new_paths,
    place_folders,
    ties_out_of_reach,
    unshared_folders,
)
from swarm_manager.core.mounts.hidden_data import data_left_behind, hidden_data
from swarm_manager.core.mounts.moved_folders import tie_to_copied_files
from swarm_manager.core.mounts.path_facts import PathFacts
from swarm_manager.core.mounts.renames import inherited_volumes
from swarm_manager.core.mounts.second_writers import second_writers
from swarm_manager.core.mounts.volume_settings import ignored_settings
from swarm_manager.core.orchestrate.slot_data.unpinned_folders import unpinned_folders
from swarm_manager.core.project_files.plan import plan_files
from swarm_manager.core.project_files.uploads import claimed_uploads, due_uploads
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.schedule.left_mounts import latest_mounts, volumes_left_by, without_services
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import method
from swarm_manager.store.change_sets import ChangeSetBuilder

_MAX_IN_REFUSAL = 3  # sentences: the status of a call has little room
_MAX_IN_REPLY = 100  # sentences of each kind: the reply is part of the commit
_ADD_FLAG = "if that is intended, add --allow-mount-changes, which deletes no data."
_SET_FIELD = "if that is intended, set allow_mount_changes to true, which deletes no data."
WOULD_BE_REFUSED = "This deploy would be refused; "


class MountReview:
    """What only a whole compose file tells about mounts.  Deploy its `request`, and then ask for the `terms`."""

    def __init__(
        self, before: View, request: DeployStackRequest, survey: Survey | None, *, is_rollback: bool = False
    ) -> None:
        """Without a `survey`, folders keep the places that they have."""
        self._before, self._survey = before, survey
        self._needs_consent = needs_consent(before, request, is_rollback=is_rollback)
        self._had = _services_of_stack(before, request.name)
        self._latest = latest_mounts(before, self._had | {spec.annotations.name for spec in request.services})
        with _refusing():
            self.files = plan_files(
                before, request, self._latest, survey or {}, is_rollback=is_rollback, needs_consent=self._needs_consent
            )
        self.request, self._findings = self.files.request, self.files.findings

    def uploads(self, after: View) -> list[FolderUpload]:
        """Return the data that have to be on a node before this deploy."""
        with _refusing():
            return list(due_uploads(self._before, self.files, after, self._survey or {}))

    def terms(self, after: View) -> MountTerms:
        """Return what the admission has to know of the deploy."""
        request, findings = self.request, self._findings
        services = [found for spec in request.services if (found := after.named(SERVICE, spec.annotations.name))]
        containers = {name_of(service): service.spec.task.container for service in services}
        findings.objections += data_left_behind(self._before, self._leaving(), containers)
        note_orphaned_volumes(self._before, request.name, services, request.keep_services, findings)
        members = visible_members(self._before, SERVICE, request.name)
        findings.objections += second_writers(self._before, request, members)
        return MountTerms(
            survey=self._survey,
            needs_consent=self._needs_consent,
            is_dry_run=request.dry_run,
            deployed=services,
            earlier=self._latest,
            records=self._records(after, services),
            findings=findings,
        )

    def _leaving(self) -> dict[str, ContainerSpec]:
        """Return the services that the stack has, or had when it was removed, and that the file lacks."""
        request = self.request
        names = self._had - {*request.keep_services, *(spec.annotations.name for spec in request.services)}
        return {name: self._latest[name] for name in names if name in self._latest}

    def _arriving(self, services: Sequence[Service]) -> dict[str, ContainerSpec]:
        """Return the services that are new to the stack; after its removal, those that it never had."""
        is_up = self._before.named(STACK, self.request.name) is not None
        new = (service for service in services if service.id not in self._before.services)
        return {name_of(one): one.spec.task.container for one in new if is_up or name_of(one) not in self._latest}

    def _records(self, after: View, services: Sequence[Service]) -> dict[str, Volume]:
        names = set(map(name_of, services))
        records = {name_of(volume): volume for volume in volumes_left_by(after, names)}
        records |= claimed_uploads(self._before, self.files, services)
        return records | inherited_volumes(after, self._leaving(), self._arriving(services), self._findings)


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except FolderError as error:
        raise RefusedError(error.cause, error.remedy) from None


def _services_of_stack(view: View, stack: str) -> set[str]:
    """Name the services that the stack has. If it was removed, its volumes tell which it had."""
    if view.named(STACK, stack) is not None:
        return set(map(name_of, members_of(view, SERVICE, stack)))
    own = members_of(view, VOLUME, stack)
    return {name for volume in own for data in volume.data for name in services_of(data) if is_in(stack, name)}


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Judge the mounts of any write, and record the places of its folders.  Raises RefusedError."""
    terms = changes.mounts
    services = _changed_services(view, changes) if terms.deployed is None else terms.deployed
    if not services and terms.deployed is None:
        return
    after = state_after(view, changes.change_set)
    terms.findings.objections[:0] = [text for service in services for text in _objections(view, service, terms)]
    _place_containers(after, list(filter(is_standalone, services)), changes)
    _place_services(view, after, [service for service in services if not is_standalone(service)], changes)
    for service in services:
        _untie_excluded(view, service, terms, changes.now)
        if not service.spec.task.one_off:
            terms.findings.warnings.extend(other_files_warnings(after, service))
        terms.findings.warnings.extend(unpinned_folders(after, view.tasks_of_service(service.id).values()))
    names = set(map(name_of, services))
    for record in terms.records.values():
        _store(after, changes, without_services(record, names.intersection(record.left_by)))
    _answer(terms, reply)


def _changed_services(view: View, changes: ChangeSetBuilder) -> list[Service]:
    """Return the new services that mount something, and those that get another task. A container's mounts stay."""
    found = []
    for change in changes.change_set.changes:
        if change.kind != SERVICE.number or change.delete:
            continue
        old, new = view.services.get(change.id), change.object.service
        is_new = old is None and bool(new.spec.task.container.mounts)
        is_changed = old is not None and not is_standalone(old) and old.spec.task != new.spec.task
        begins_sharing = old is not None and bool(new.spec.task.container.mounts) and bool(new_paths(view, new.spec))
        if is_new or is_changed or begins_sharing:
            found.append(new)
    return found


def _place_containers(after: View, containers: Sequence[Service], changes: ChangeSetBuilder) -> None:
    if changes.mounts.survey is None:
        return
    with _refusing():
        for container in containers:
            place_container(after, container, changes.mounts, changes.now)


def _place_services(view: View, after: View, services: Sequence[Service], changes: ChangeSetBuilder) -> None:
    terms = changes.mounts
    if terms.survey is None or not services:
        return
    placed = []
    for service in services:
        if terms.deployed is not None:
            placed.append(service)
        elif not new_paths(view, service.spec):
            continue
        elif paths := unshared_folders(view, service, terms):
            terms.findings.warnings.append(
                f"Each replica of {name_of(service)} gets its own node's {', '.join(paths)}, which may be empty."
            )
        else:
            placed.append(service)
    places = place_folders(view, after, placed, terms.survey, terms.findings)
    for path, nodes in places.items():
        terms.records[path] = folder_record(after, path, nodes, changes.now)


def _answer(terms: MountTerms, reply: Message) -> None:
    """Add the findings to the reply.  Raises RefusedError for lack of consent."""
    findings = terms.findings
    objections = _distinct(findings.objections)
    if terms.is_dry_run and isinstance(reply, DeployStackResponse):
        reply.objections.extend(objections)
    if objections and terms.needs_consent:
        advice = _SET_FIELD if terms.is_consent_unset else _ADD_FLAG
        if not terms.is_dry_run:
            raise _refusal(objections, advice)
        objections.append(WOULD_BE_REFUSED + advice)
    warnings = getattr(reply, "warnings", [])
    warnings.extend([*_distinct(findings.warnings), *objections])
    notes = [*findings.notes, *findings.reminders] if terms.is_dry_run else findings.notes
    getattr(reply, "notes", warnings).extend(_distinct(notes))


def _untie_excluded(view: View, service: Service, terms: MountTerms, now: Timestamp) -> None:
    """Free the service from the folders that its new constraints exclude. The changed ones are added to the terms."""
    for path, node_id in ties_out_of_reach(view, service):
        record = terms.records.setdefault(path, copy_of(view.named(VOLUME, path) or Volume()))
        old = copy_on(view.named(VOLUME, path), node_id)
        if (copy := copy_on(record, node_id)) is not None:
            untie(record, copy, name_of(service))
        if old is not None and old.is_written:
            tie_to_copied_files(view, service, record, old, PathFacts(view, terms.survey or {}, path), now)


def _store(view: View, changes: ChangeSetBuilder, record: Volume) -> None:
    """Store what follows from the deploy; like the scheduler's records, it takes no permission for volumes."""
    if record.id:
        if record != view.get(VOLUME.number, record.id):
            changes.follow(record)
    elif record.data:
        record.id = new_id()
        changes.followers.add(record.id)
        changes.create(record)


def _objections(view: View, service: Service, terms: MountTerms) -> list[str]:
    old = terms.earlier.get(name_of(service), ContainerSpec())
    if (stored := view.services.get(service.id)) is not None:
        old = stored.spec.task.container
        in_use = admitted_spec(stored).task.container
        if in_use.mounts == service.spec.task.container.mounts:  # a release that never started has no data to hide
            old = in_use
    hidden = hidden_data(view, name_of(service), old, service.spec.task.container)
    is_placed_again = terms.deployed is not None and terms.survey is not None
    out_of_reach = () if is_placed_again else folders_out_of_reach(view, service)
    left = (
        f"Service {name_of(service)} may no longer run on {view.name_of_node(node_id)}, which has its folder {path}."
        for path, node_id in ties_out_of_reach(view, service)
    )
    return [
        *hidden,
        *covered_volumes(view, old, service),
        *out_of_reach,
        *left,
        *ignored_settings(view, service.spec, terms.survey or {}),
    ]


def needs_consent(view: View, request: DeployStackRequest | UpdateServiceRequest, *, is_rollback: bool = False) -> bool:
    """Say whether objections refuse the request. A rollback is refused only if its caller asks for that."""
    if request.HasField("allow_mount_changes"):
        return not request.allow_mount_changes
    return not is_rollback and cluster_version(view.cluster) >= Release(0, 8)


def _refusal(objections: Sequence[str], advice: str) -> RefusedError:
    remedy = Remedy(
        action="If that is intended, allow the changes of mounts; no data are deleted.",
        cli=advice,
        rpc=method(),
        field="allow_mount_changes",
    )
    return RefusedError(f"{' '.join(_distinct(objections, _MAX_IN_REFUSAL))} Nothing was changed", remedy)


def _distinct(sentences: Sequence[str], limit: int = _MAX_IN_REPLY) -> list[str]:
    distinct = list(dict.fromkeys(sentences))
    rest = len(distinct) - limit
    return [*distinct[:limit], f"({rest} more of this kind.)"] if rest > 0 else distinct
