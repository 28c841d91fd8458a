"""Records how far the specs had come that a write replaces, for late waits and for rollbacks."""

from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.states import is_standalone

from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.orchestrate.verdicts.progress import outcome_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.store.change_sets import ChangeSetBuilder


def record(view: View, changes: ChangeSetBuilder) -> None:
    """Add an outcome to each service that gets another release, or a correction of its failed one."""
    for change in changes.change_set.changes:
        if change.kind != SERVICE.number or change.delete:
            continue
        old, new = view.services.get(change.id), change.object.service
        if old is not None and not is_standalone(old) and _ends_spec(old, new):
            kept = {revision.version.index for revision in old.history}
            del new.outcomes[:]
            new.outcomes.append(outcome_of(view, old, ns(changes.now)))
            new.outcomes.extend(outcome for outcome in old.outcomes if outcome.version in kept)


def _ends_spec(old: Service, new: Service) -> bool:
    is_retried = old.update_status.failed and not new.update_status.failed
    return old.spec != new.spec and (is_retried or is_replacing(old.spec, new.spec))
