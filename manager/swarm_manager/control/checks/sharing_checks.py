"""Refuses replicas that would not see the same files, and says when they gather on one node, whichever request asks."""

from collections.abc import Iterable

from google.protobuf.message import Message
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.data.rival_copies import about_rivals, rival_copies
from swarm_manager.core.data.sharing import most_replicas
from swarm_manager.core.mounts.findings import MountTerms
from swarm_manager.core.mounts.shared_copies import Obstacle, gathering_notes, obstacles
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Raise RefusedError, or add notes to the reply. A deploy is judged whole, and another write by what it changes."""
    terms = changes.mounts
    may_refuse = cluster_version(view.cluster) >= Release(0, 8) and not changes.is_rollback
    if may_refuse and not terms.keeps_specs:
        _refuse_rival_copies(view, terms.deployed or ())
    written = (change.object.service for change in changes.change_set.changes if change.kind == SERVICE.number)
    candidates = written if terms.deployed is None else terms.deployed
    services = [one for one in candidates if one.spec.task.container.mounts and most_replicas(one.spec) > 1]
    if not services:
        return
    after = state_after(view, changes.change_set)
    notes = getattr(reply, "notes", getattr(reply, "warnings", []))
    for service in services:
        if may_refuse and (obstacle := _first_obstacle(view, after, service, terms)):
            raise RefusedError(f"{obstacle.cause}; {obstacle.remedy}")
        before = view.services.get(service.id)
        said = set() if before is None or terms.is_dry_run else set(gathering_notes(view, before))
        notes.extend(note for note in gathering_notes(after, service) if note not in said)


def _refuse_rival_copies(view: View, services: Iterable[Service]) -> None:
    for service in services:
        if rivals := rival_copies(view, service):
            cause, remedy = about_rivals(view, rivals)
            raise RefusedError(f"In service {name_of(service)}, {cause}, so nothing was changed; {remedy}.")


def _first_obstacle(view: View, after: View, service: Service, terms: MountTerms) -> Obstacle | None:
    survey, before = terms.survey or {}, view.services.get(service.id)
    found = list(obstacles(after, service, survey))
    is_judged_whole = terms.deployed is not None and not terms.keeps_specs
    if before is not None and not is_judged_whole and most_replicas(service.spec) <= most_replicas(before.spec):
        known = {(obstacle.target, obstacle.copies) for obstacle in obstacles(view, before, survey)}
        found = [obstacle for obstacle in found if (obstacle.target, obstacle.copies) not in known]
    return next(iter(found), None)
