"""What a change to nodes would cost, and how far a drain is (`core/node_changes/`)."""

import time

from swarm_api.control_pb2 import (
    PreviewNodeChangesRequest,
    PreviewNodeChangesResponse,
    WaitDrainedRequest,
    WaitDrainedResponse,
)
from swarm_api.kinds import NODE
from swarm_api.objects_pb2 import Node

from swarm_manager.control.long_polls import deadline_of, wait_for_news
from swarm_manager.control.nodes import updated_node
from swarm_manager.control.permitted import find, sees
from swarm_manager.control.writes import check_spec
from swarm_manager.core.node_changes.drain import drain_verdict
from swarm_manager.core.node_changes.evacuation import evacuation
from swarm_manager.core.node_changes.impact import describe_outage, describe_stranded, impact
from swarm_manager.rpc.servicers import ServicerBase


class NodeChangeRpcs(ServicerBase):
    """PreviewNodeChanges, WaitDrained."""

    async def PreviewNodeChanges(self, request: PreviewNodeChangesRequest) -> PreviewNodeChangesResponse:
        """Say what the changes would strand or take down, and which moves would prevent that."""
        view = await self._view()
        changes: dict[str, Node | None] = {}
        for update in request.updates:
            check_spec(update.spec)
            node = find(view, NODE, update.id)
            changes[node.id] = updated_node(node, update)
        changes |= {find(view, NODE, name).id: None for name in request.removals}
        found, is_visible = impact(view, changes), sees(view)
        return PreviewNodeChangesResponse(
            stranded=dict.fromkeys(describe_stranded(view, stranded, is_visible) for stranded in found.stranded),
            outages=dict.fromkeys(describe_outage(outage, is_visible) for outage in found.outages),
            moves=evacuation(view, changes, [stranded for stranded in found.stranded if is_visible(stranded.volume)]),
        )

    async def WaitDrained(self, request: WaitDrainedRequest) -> WaitDrainedResponse:
        """Answer when the verdict is final, or has another reason than the caller has seen, or the time is up."""
        deadline = deadline_of(request)
        while True:
            view, began = await self._view(), time.monotonic()
            response = drain_verdict(view, find(view, NODE, request.id).id, sees(view))
            is_news = response.verdict != response.VERDICT_WAITING or response.reason != request.seen_reason
            if is_news or time.monotonic() >= deadline:
                return response
            await wait_for_news(self._store, view, began, deadline)
