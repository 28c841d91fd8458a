"""Asks what a change to nodes would cost, and waits for a drain or a promotion."""

from collections.abc import Callable, Iterable
from datetime import timedelta

from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NotConvergedError
from swarm_api.client.readiness import what_its_manager_lacks
from swarm_api.control_pb2 import (
    GetRequest,
    PreviewNodeChangesRequest,
    PreviewNodeChangesResponse,
    WaitDrainedRequest,
    WaitDrainedResponse,
)
from swarm_api.naming import node_name
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_READY

_MAX_WAIT_S = 1.0  # well within the time after which a client tries another manager


class NodeChanges:
    """Requests that change nothing."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def preview_edit(
        self, names: Iterable[str], change: Callable[[NodeSpec], None], *, accept: bool = False
    ) -> PreviewNodeChangesResponse:
        """Say what `Nodes.edit` of all these nodes would strand or take down."""
        request = PreviewNodeChangesRequest()
        for name in names:
            node = self._connection.call(lambda stub: stub.GetNode, GetRequest(id=name)).node
            change(request.updates.add(id=node.id, spec=node.spec, accept=accept).spec)
        return self._preview(request)

    def preview_removal(self, names: Iterable[str]) -> PreviewNodeChangesResponse:
        """Say what the removal of all these nodes would strand or take down."""
        return self._preview(PreviewNodeChangesRequest(removals=names))

    def drain_verdict(self, name: str, seen_reason: str = "", max_wait_s: float = 0.0) -> WaitDrainedResponse:
        """Say how far a drain is, once that differs from `seen_reason` or the time is up."""
        request = WaitDrainedRequest(id=name, seen_reason=seen_reason)
        request.max_wait.FromTimedelta(timedelta(seconds=max_wait_s))
        return self._connection.call(lambda stub: stub.WaitDrained, request)

    def wait_drained(
        self, name: str, timeout_s: float | None = None, on_progress: Callable[[str], object] | None = None
    ) -> None:
        """Wait until a node's tasks have gone to others; raise NotConvergedError if some cannot, or time is up."""
        seen, wait_s = "", min(timeout_s or _MAX_WAIT_S, _MAX_WAIT_S)

        def ask() -> WaitDrainedResponse:
            return self.drain_verdict(name, seen, wait_s)  # the manager holds the call, so no pause is needed

        for answer in poll(ask, timeout_s or None, interval_s=0, patient=self._connection):
            if answer.verdict == answer.VERDICT_DRAINED:
                return
            if answer.verdict == answer.VERDICT_BLOCKED:
                raise NotConvergedError(f"The drain leaves tasks without a node; {answer.reason}.")
            if on_progress and answer.reason != seen:
                on_progress(answer.reason)
            seen = answer.reason
        raise NotConvergedError(f"Not complete after {timeout_s:g} s; it continues in the background; {seen}.")

    def wait_promoted(
        self, name: str, timeout_s: float | None = None, on_progress: Callable[[str], object] | None = None
    ) -> None:
        """Wait until a promoted node votes; raise NotConvergedError if it is a worker, or time is up."""
        seen = ""
        for reason in poll(lambda: self._why_no_vote(name), timeout_s or None, patient=self._connection):
            if not reason:
                return
            if on_progress and reason != seen:
                on_progress(reason)
            seen = reason
        raise NotConvergedError(
            f"Not complete after {timeout_s:g} s. {seen} The node stays promoted, and votes as soon as it can."
        )

    def _why_no_vote(self, name: str) -> str:
        node = self._connection.call(lambda stub: stub.GetNode, GetRequest(id=name)).node
        if node.spec.role != NODE_ROLE_MANAGER:
            raise NotConvergedError(f"Node {node_name(node)} is a worker now, so it will not vote; promote it again.")
        reason = what_its_manager_lacks(self._connection, node)
        if reason and node.status.state != NODE_STATE_READY:
            return f"Node {node_name(node)} is not connected: start its machine and its daemon."
        return reason

    def _preview(self, request: PreviewNodeChangesRequest) -> PreviewNodeChangesResponse:
        return self._connection.call(lambda stub: stub.PreviewNodeChanges, request)
