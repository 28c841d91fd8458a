"""What became of the spec that a service had at some version of the state.

A spec lives on through changes that replace no task.  It ends with an automatic rollback, which the history shows, or
with a user's write, which records how far it had come (`control/spec_outcomes.py`).
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from swarm_api.objects_pb2 import Service, SpecOutcome, SpecRevision

from swarm_manager.core.releases import release_of
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK


class Fate(NamedTuple):
    """How a spec ended."""

    outcome: SpecOutcome
    is_automatic_rollback: bool = False


def fate_of(service: Service, version: int) -> Fate | None:
    """Return how the spec of this version ended; None if it lives on, or if its end was not recorded."""
    outcomes = {outcome.version: outcome for outcome in service.outcomes}
    for earlier, later in _changes_after(service, version):
        if later.changed_by == AUTOMATIC_ROLLBACK:
            return Fate(SpecOutcome(version=earlier.version.index, never_worked=True), is_automatic_rollback=True)
        if earlier.version.index in outcomes:
            return Fate(outcomes[earlier.version.index])
        if release_of(earlier.spec) != release_of(later.spec):
            break
    return None


def never_worked(service: Service, version: int) -> bool:
    """Say whether the kept spec of this version has ended without a task that worked."""
    if not service.history or version < service.history[-1].version.index:
        return False
    fate = fate_of(service, version)
    return fate is not None and fate.outcome.never_worked


def _changes_after(service: Service, version: int) -> Iterator[tuple[SpecRevision, SpecRevision]]:
    if service.spec_version.index <= version:
        return
    present = SpecRevision(version=service.spec_version, spec=service.spec, changed_by=service.spec_changed_by)
    for earlier, later in pairwise([*reversed(service.history), present]):
        if later.version.index > version:
            yield earlier, later
