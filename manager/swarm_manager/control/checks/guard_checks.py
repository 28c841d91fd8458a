"""Warns when a path of a route loses a guard, whichever request causes that."""

from google.protobuf.message import Message
from swarm_api.kinds import CLUSTER, SERVICE, name_of
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.control.permitted import sees
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.routes.lost_guards import LostGuard, lost_guards
from swarm_manager.core.state.snapshot import View

_MAX_WARNINGS = 50  # the reply is part of the commit


def review(view: View, change_set: ChangeSet, reply: Message) -> None:
    """Add the warnings about guards to the reply of a write or a dry run."""
    warnings = getattr(reply, "warnings", None)
    may_matter = any(change.kind in (SERVICE.number, CLUSTER.number) for change in change_set.changes)
    if warnings is None or not may_matter or not view.route_services:
        return
    after = state_after(view, change_set)
    found = list(dict.fromkeys(_sentence(after, loss) for loss in lost_guards(view, after) if loss.service_id))
    warnings.extend(found[:_MAX_WARNINGS])
    if left_out := found[_MAX_WARNINGS:]:
        warnings.append(f"{len(left_out)} more warnings about lost guards are left out.")


def _sentence(view: View, loss: LostGuard) -> str:
    service = view.services[loss.service_id]
    if not sees(view)(service):
        return "A path of a service that you may not see loses a guard."
    change = f"loses its {' and its '.join(loss.guards)}" if loss.guards else "is no longer closed"
    extent = ", depending on the routes' conditions" if loss.has_conditions else ""
    return f"{loss.place} {change}{extent}: service {name_of(service)} gets requests that were refused until now."
