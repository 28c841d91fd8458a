"""Refuses a write that would store the mark of a withheld value as if it were the value."""

from swarm_api.kinds import KINDS, unwrap
from swarm_api.spec.values import WITHHELD, withheld_fields

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.values import withholds_values
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder) -> None:
    """Raise BadRequestError for an object that was copied from an answer without its values."""
    if changes.is_rollback or not withholds_values(view):
        return
    for change in changes.change_set.changes:
        if change.delete or change.id in changes.followers or (found := unwrap(change.object)) is None:
            continue
        _, written = found
        marked = withheld_fields(written)
        if marked and (stored := view.get(change.kind, change.id)) is not None:
            marked -= withheld_fields(stored)
        if marked:
            fields = ", ".join(sorted({field.name for field in marked}))
            raise BadRequestError(
                f"The {KINDS[change.kind].noun} {permission_name(written)} has {WITHHELD} in place of a value "
                f"({fields}), so it was copied from a plan or by someone who may not update the original; write the "
                "real value."
            )
