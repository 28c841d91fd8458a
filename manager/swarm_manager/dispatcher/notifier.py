"""Wakes the sessions of the nodes whose assignments a commit may have changed."""

import contextlib

from swarm_api.kinds import CERTIFICATE, CLUSTER, CONFIG, NETWORK, NODE, ROUTE_PAUSE, SECRET, SERVICE, TASK
from swarm_api.objects_pb2 import Node, ObjectKind

from swarm_manager.core.dispatch.affected import audience_of
from swarm_manager.core.state.diff import Event
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import DeniedError, TooOldError
from swarm_manager.store.interface import Store

_SENT_KINDS = (CERTIFICATE, CLUSTER, CONFIG, NETWORK, NODE, ROUTE_PAUSE, SECRET, SERVICE, TASK)


class AssignmentNotifier:
    """Follows the commits for all sessions."""

    def __init__(self, store: Store, sessions: Sessions) -> None:
        self._store = store
        self._sessions = sessions

    async def run(self, term: int) -> None:
        """Follow the commits until cancelled."""
        while True:
            before = self._store.snapshot
            self._sessions.wake_all()
            with contextlib.suppress(TooOldError):  # it fell behind: wake all nodes, and follow from now on
                async for fresh in self._store.follow(before.index, about=_SENT_KINDS):
                    events = [event for batch in fresh for event in batch.events]
                    after = fresh[-1].snapshot
                    audience = audience_of(before, after, events)
                    self._sessions.wake(audience.urgent, urgent=True)
                    self._sessions.wake(audience.awaited)
                    self._sessions.inform(audience.unawaited)
                    self._sessions.inform(audience.minor, minor=True)
                    for event in events:
                        self._follow_membership(event)
                    before = after

    def _follow_membership(self, event: Event) -> None:
        """End the session of a removed node, and tell nodes of new settings and of managers that come and go."""
        if event.kind == ObjectKind.OBJECT_KIND_CLUSTER:
            self._sessions.wake_all()
        if event.kind != ObjectKind.OBJECT_KIND_NODE:
            return
        if event.new is None:
            self._sessions.drop(event.id, DeniedError(f"Node {event.id} was removed from the cluster."))
            self._sessions.forget(event.id)
            self._store.clock.forget(event.id)
        if _manager_address(event.old) != _manager_address(event.new):
            self._sessions.wake_all()  # every node is sent the addresses of all managers
        else:
            self._sessions.wake([event.id])


def _manager_address(node: object) -> str:
    return node.manager_address if isinstance(node, Node) else ""
