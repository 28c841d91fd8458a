"""What a reader that has one picture must be sent to have another."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from swarm_api.kinds import ALERTING, CLUSTER, KINDS, SERVICE, TASK, permission_noun
from swarm_api.overview_pb2 import OverviewChange

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.overview.picture import NO_PART, Part, Picture
from swarm_manager.core.overview.problems import Scope, shown_problems
from swarm_manager.core.state.derived import changed_ids
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.trail import differing_keys, written_between


class Difference(NamedTuple):
    """What changed between two pictures, for all readers."""

    old: Picture
    new: Picture
    rows: list[tuple[Scope, list[bytes]]]  # serialized changes
    touched: set[Scope]  # the objects that changed, also those without a row
    has_renames: bool  # permissions go by names, so readers must start again


def difference(old: Picture, new: Picture) -> Difference:
    """Compare two pictures. Parts that they share are not read."""
    written = written_between(old.trail, new.trail, SERVICE.plural)
    pairs = [*_changed_parts(old.nodes, new.nodes), *_changed_parts(old.services, new.services, written)]
    rows = [
        (Scope(noun, after.name or before.name), _changed_rows(before.rows.get(noun, {}), after.rows.get(noun, {})))
        for before, after in pairs
        for noun in after.rows or before.rows
    ]
    has_renames = any(before.name and after.name and before.name != after.name for before, after in pairs)
    return Difference(old, new, rows, set(_touched(old.moment.view, new.moment.view)), has_renames)


def shown_changes(changed: Difference, allowed: Grants) -> Iterator[bytes]:
    """Yield the serialized changes that a user with these permissions may see."""
    old, new = changed.old, changed.new
    if old.cluster != new.cluster:
        yield new.cluster
    if old.findings is not new.findings:
        problems = shown_problems(new.findings, allowed)
        is_shifted = old.moment.wall_ahead_ns != new.moment.wall_ahead_ns
        if is_shifted or problems != shown_problems(old.findings, allowed):
            yield new.moment.encoded(OverviewChange(problems=problems))
    for scope, rows in changed.rows:
        if scope.admits(allowed):
            yield from rows
    if nouns := {scope.kind for scope in changed.touched if scope.admits(allowed)}:
        kinds = [kind.number for kind in KINDS.values() if permission_noun(kind) in nouns]
        yield OverviewChange(changed_kinds=kinds).SerializeToString()


def shown_whole(picture: Picture, allowed: Grants) -> Iterator[bytes]:
    """Yield all that the user may see, as serialized changes that replace whatever came before."""
    kinds = [kind.number for kind in KINDS.values() if allowed.may_some("get", permission_noun(kind))]
    problems = shown_problems(picture.findings, allowed)
    yield picture.moment.encoded(OverviewChange(reset=True, problems=problems, changed_kinds=kinds)) + picture.cluster
    for part in (*picture.nodes.values(), *picture.services.values()):
        for noun, rows in part.rows.items():
            if Scope(noun, part.name).admits(allowed):
                yield from rows.values()


def _changed_parts(
    old: Mapping[str, Part], new: Mapping[str, Part], among: set[str] | None = None
) -> Iterator[tuple[Part, Part]]:
    return ((old.get(key, NO_PART), new.get(key, NO_PART)) for key in differing_keys(old, new, among))


def _changed_rows(old: Mapping[str, bytes], new: Mapping[str, bytes]) -> list[bytes]:
    removed = [OverviewChange(removed=[row_id]).SerializeToString() for row_id in old if row_id not in new]
    return removed + [row for row_id, row in new.items() if old.get(row_id) != row]


def _touched(old: View, new: View) -> Iterator[Scope]:
    # Anyone who may get the cluster may list alerts.
    if new.cluster is not None and (new.cluster is not old.cluster or changed_ids(old, new, ALERTING.plural)):
        yield Scope(CLUSTER.noun, permission_name(new.cluster))
    for service_id in changed_ids(old, new, "tasks_by_service"):
        if tasks := new.tasks_of_service(service_id) or old.tasks_of_service(service_id):
            yield Scope(TASK.noun, permission_name(next(iter(tasks.values()))))
    for kind in KINDS.values():
        if kind is not CLUSTER and kind is not TASK:
            for object_id in changed_ids(old, new, kind.plural):
                changed = new.get(kind.number, object_id) or old.get(kind.number, object_id)
                yield Scope(permission_noun(kind), permission_name(changed))
