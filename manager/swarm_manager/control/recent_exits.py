"""Finds containers that have just removed themselves, for a wait that comes after a short run.

Every manager remembers its latest commits anyway (store/event_log.py), so nothing is stored for this.
"""

from swarm_api.objects_pb2 import Service
from swarm_api.standalone_pb2 import ClusterContainer

from swarm_manager.control.permitted import sees
from swarm_manager.core.orchestrate.workloads.container_states import describe
from swarm_manager.core.orchestrate.workloads.standalone import is_over
from swarm_manager.store.interface import Store

_REMEMBERED_S = 60.0
_SHORT_ID_LENGTH = 12


def recently_exited(store: Store, text: str) -> ClusterContainer | None:
    """Return the container of this name or id as it was at its exit, if the caller may see it."""
    name = text.removeprefix("/")
    may_see = sees(store.snapshot)
    for batch in store.recent(_REMEMBERED_S):
        for service in (event.new for event in batch.events if isinstance(event.new, Service)):
            if not (service.pending_delete and service.spec.task.standalone.auto_remove and may_see(service)):
                continue
            container = describe(batch.snapshot, service)
            has_id = len(name) >= _SHORT_ID_LENGTH and container.id.startswith(name)
            if (has_id or name == container.name) and is_over(service, container.task):
                return container
    return None
