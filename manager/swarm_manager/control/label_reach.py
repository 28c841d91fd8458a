"""Records whether a service's labels for Traefik were written by a user who may update all services."""

from google.protobuf.message import Message
from swarm_api.control_pb2 import DeployStackResponse
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.routing.labels.options import written_labels

from swarm_manager.control.permitted import described
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.routes.twin_names import twin_of
from swarm_manager.core.routes.wide_guards import wide_guards_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Grant or withdraw the reach. To scale or restart a service is not to vouch for its labels; to deploy it is."""
    written = {
        change.id: change.object.service for change in changes.change_set.changes if change.kind == SERVICE.number
    }
    deployed = [change.id for change in reply.changes] if isinstance(reply, DeployStackResponse) else []
    if not (written or deployed) or not (view.route_services or any(map(_traefik_labels, written.values()))):
        return
    may_update_all = grants(view).may_all("update", SERVICE.noun)
    for service_id, new in written.items():
        labels = _traefik_labels(new)
        is_relabelled = labels != _traefik_labels(view.services.get(service_id, Service()))
        if new.id and (is_relabelled or (may_update_all and service_id in deployed)):
            new.labels_reach_all_stacks = may_update_all and bool(labels)
    if may_update_all:
        _grant_to_unchanged(view, changes, [service_id for service_id in deployed if service_id not in written])
    else:
        _refuse_changing_wide_guards(view, state_after(view, changes.change_set))


def _traefik_labels(service: Service) -> set[tuple[str, str]]:
    return {(name, value) for name, value in written_labels(service.spec) if name.lower().startswith("traefik.")}


def _grant_to_unchanged(view: View, changes: ChangeSetBuilder, ids: list[str]) -> None:
    for service in filter(None, map(view.route_services.get, ids)):
        if not service.labels_reach_all_stacks and _traefik_labels(service):
            granted = copy_of(view.services[service.id])
            granted.labels_reach_all_stacks = True
            changes.update(granted)


def _guards_with_twins(view: View, service: Service) -> list[object]:
    return [(match, guard, twin_of(view, guard)) for match, guard in wide_guards_of(view, service)]


def _refuse_changing_wide_guards(before: View, after: View) -> None:
    """A guard also changes with a middleware, or a namesake, that another service defines."""
    for service in after.route_services.values():
        old = before.route_services.get(service.id, Service())
        if service.labels_reach_all_stacks and _guards_with_twins(after, service) != _guards_with_twins(before, old):
            raise DeniedError(
                f"This would change a guard of {described(after, service)} that applies to all stacks, which you may "
                "not update; have an admin deploy it."
            )
