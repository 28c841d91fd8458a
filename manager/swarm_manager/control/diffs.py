"""What the versions of a service and the revisions of a stack have changed."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import zip_longest
from typing import Any

from swarm_api.control_pb2 import (
    DeployStackRequest,
    FieldDiff,
    GetRequest,
    GetServiceHistoryResponse,
    GetStackDiffRequest,
    GetStackDiffResponse,
    StackChange,
)
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.kinds import NETWORK, SERVICE, STACK, Kind, kind_of, name_of
from swarm_api.objects_pb2 import StackRevision
from swarm_api.routing.passwords import hide_hashes
from swarm_api.spec.values import WITHHELD
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.spec_diff import field_diffs, revisions
from swarm_api.text.line_diff import line_diff

from swarm_manager.control.permitted import find
from swarm_manager.control.references import with_names
from swarm_manager.control.service_updates import previous_spec
from swarm_manager.control.stack_history import find_revision, request_of, revisions_of
from swarm_manager.control.value_access import sees_values
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.servicers import ServicerBase

#: The specs of services and networks, and the ids of secrets and configs, by their kinds and names.
_Members = dict[tuple[Kind[Any], str], Any]


class DiffRpcs(ServicerBase):
    """GetServiceHistory, GetStackDiff."""

    async def GetServiceHistory(self, request: GetRequest) -> GetServiceHistoryResponse:
        """Compare each version of a service with the one before it, and with the present one."""
        view = await self._view(stale=request.stale)
        service = find(view, SERVICE, request.id)
        show_values = sees_values(view, SERVICE, name_of(service))

        def compare(old: ServiceSpec, new: ServiceSpec) -> Iterator[FieldDiff]:
            return field_diffs(with_names(view, old), with_names(view, new), show_values=show_values)

        response = GetServiceHistoryResponse()
        for newer, older in zip_longest(revisions(service), service.history):
            entry = response.versions.add(
                version=newer.version.index, changed_by=newer.changed_by, rollback=compare(service.spec, newer.spec)
            )
            if older is not None:
                entry.created_at.CopyFrom(older.replaced_at)
                entry.changed.extend(compare(older.spec, newer.spec))
            elif len(service.history) < SERVICE_HISTORY_LIMIT:
                entry.created_at.CopyFrom(service.meta.created_at)
        with suppress(RefusedError):  # it has only one version
            response.rollback.extend(compare(service.spec, previous_spec(service)))
        return response

    async def GetStackDiff(self, request: GetStackDiffRequest) -> GetStackDiffResponse:
        """Compare a revision of a stack with the one before it."""
        view = await self._view(stale=request.stale)
        stack = find(view, STACK, request.id)
        newer = find_revision(view, stack, request.revision)
        older = next((kept for kept in revisions_of(view, stack) if kept.number < newer.number), StackRevision())
        (old_source, old), (new_source, new) = _contents(view, older), _contents(view, newer)
        if sees_values(view, STACK, name_of(stack)):
            lines = list(map(hide_hashes, line_diff(old_source, new_source)))
        else:
            lines = [] if old_source == new_source else [WITHHELD]
        return GetStackDiffResponse(changes=_changes(view, old, new), source_diff=lines)


def _contents(view: View, revision: StackRevision) -> tuple[str, _Members]:
    recorded = request_of(revision) if revision.request else DeployStackRequest()
    members: _Members = {(SERVICE, spec.annotations.name): spec for spec in recorded.services}
    members |= {(NETWORK, spec.annotations.name): spec for spec in recorded.networks}
    for data_id in revision.data_ids:
        if (found := view.secrets.get(data_id) or view.configs.get(data_id)) is not None:
            members[kind_of(found), permission_name(found)] = data_id
    return recorded.source, members


def _changes(view: View, old: _Members, new: _Members) -> Iterator[StackChange]:
    allowed = grants(view)
    for kind, name in new | old:
        before, after = old.get((kind, name)), new.get((kind, name))
        if before == after or not allowed.may("get", kind.noun, name):
            continue
        change = StackChange(kind=kind.number, name=name, action=StackChange.ACTION_REMOVED)
        if after is not None:
            change.action = StackChange.ACTION_CREATED if before is None else StackChange.ACTION_UPDATED
        if isinstance(after, ServiceSpec):
            change.fields.extend(field_diffs(before, after, show_values=sees_values(view, SERVICE, name)))
        yield change
