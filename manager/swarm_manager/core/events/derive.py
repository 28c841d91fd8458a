"""The events that a change set makes, found when it is proposed.

Theory of operation
    A proposer compares the objects in its change set with the state and writes the events into the entry.  The state
    machine only appends them, so every manager keeps the same history, whatever its release, and no event is recorded
    for a change that was not committed (docs/internals/design.md#events).

    An event says what people would ask about.  Steps on the way, such as a task that prepares its container, make none:
    they are in the task's own status.
"""

from collections.abc import Callable, Iterator
from typing import Any, cast

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import BACKUP_SERIES, CERTIFICATE, KINDS, ROUTE_PAUSE, Kind, Stored, is_leaving
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import (
    OBJECT_KIND_ALERTING,
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_NODE,
    OBJECT_KIND_SERVICE,
    OBJECT_KIND_STACK_FOLLOW,
    OBJECT_KIND_TASK,
    OBJECT_KIND_VOLUME,
    Config,
    RoutePause,
    Secret,
    Service,
    Stack,
)
from swarm_api.spec.field_diff import changed_fields
from swarm_api.states import is_standalone
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.events.alerts import events_of_alerting
from swarm_manager.core.events.backups import events_of_series
from swarm_manager.core.events.certificates import events_of_certificate
from swarm_manager.core.events.clusters import events_of_cluster
from swarm_manager.core.events.follows import events_of_follow
from swarm_manager.core.events.nodes import events_of_node
from swarm_manager.core.events.route_pauses import events_of_pause
from swarm_manager.core.events.services import events_of_service
from swarm_manager.core.events.tasks import events_of_tasks
from swarm_manager.core.events.volumes import events_of_volume
from swarm_manager.core.state.snapshot import View

_MAX_REASON = 300

_Found = Callable[[View, Any, Any], Iterator[ClusterEvent]]
_SPECIAL: dict[int, _Found] = {
    OBJECT_KIND_ALERTING: events_of_alerting,
    OBJECT_KIND_CLUSTER: events_of_cluster,
    OBJECT_KIND_NODE: events_of_node,
    OBJECT_KIND_SERVICE: events_of_service,
    OBJECT_KIND_STACK_FOLLOW: events_of_follow,
    OBJECT_KIND_VOLUME: events_of_volume,
}


def events_of(view: View, change_set: ChangeSet) -> Iterator[ClusterEvent]:
    """What the change set does to the state `view`, for people; without time and version, which are the entry's."""
    tasks = (change.object.task for change in change_set.changes if change.kind == OBJECT_KIND_TASK)
    for event in events_of_tasks(view, tasks):
        yield _shortened(event)
    for change in change_set.changes:
        kind = KINDS.get(change.kind)
        if kind is None or kind.number == OBJECT_KIND_TASK:
            continue
        old = view.get(kind.number, change.id)
        new = None if change.delete else cast("Stored", getattr(change.object, kind.noun))
        for event in _of_object(view, kind, old, new):
            obj = new or old
            event.kind, event.id = kind.number, change.id
            event.of_container = isinstance(obj, Service) and is_standalone(obj)
            event.name = permission_name(obj)
            event.stack = event.name if isinstance(obj, Stack | StackFollow | RoutePause) else _stack_of(obj)
            yield _shortened(event)


def _of_object(view: View, kind: Kind[Any], old: Stored | None, new: Stored | None) -> Iterator[ClusterEvent]:
    if kind is CERTIFICATE:
        yield from events_of_certificate(old, new)
    elif kind is ROUTE_PAUSE:
        yield from events_of_pause(cast("RoutePause | None", old), cast("RoutePause | None", new))
    elif kind is BACKUP_SERIES:
        if isinstance(old, BackupSeries) and isinstance(new, BackupSeries):
            yield from events_of_series(old, new)
    elif new is None or is_leaving(new):
        if old is not None and not is_leaving(old) and not _is_old_version(old):
            yield ClusterEvent(action="remove")
    elif kind.number in _SPECIAL:
        yield from _SPECIAL[kind.number](view, old, new)
    elif old is None:
        is_update = isinstance(new, Secret | Config) and view.id_of_name(kind.number, permission_name(new)) is not None
        yield ClusterEvent(action="update" if is_update else "create", reason="new data" if is_update else "")
    elif isinstance(new, Stack) and isinstance(old, Stack):
        if new.source != old.source:
            yield ClusterEvent(action="update")
    elif not _is_old_version(new) and (fields := changed_fields(_spec(old), _spec(new))):
        yield ClusterEvent(action="update", reason=fields)


def _is_old_version(obj: Stored) -> bool:
    """Whether other data took the place of a secret or config, which is only kept for tasks that still use it."""
    return isinstance(obj, Secret | Config) and bool(obj.replaced_by)


def _spec(obj: Any) -> Any:
    return obj.spec


def _stack_of(obj: Any) -> str:
    return str(obj.spec.annotations.labels.get(STACK_LABEL, ""))


def _shortened(event: ClusterEvent) -> ClusterEvent:
    """The event with a reason that is one line and not too long: it may be what a container or an engine said."""
    text = " ".join(event.reason.split())
    event.reason = text if len(text) <= _MAX_REASON else f"{text[: _MAX_REASON - 1]}…"
    return event
