"""What a change to nodes would cost, and how far a drain is (`core/node_changes/`)."""

import time

from swarm_api.control_pb2 import (
    GetInfoResponse,
    PreviewNodeChangesRequest,
    PreviewNodeChangesResponse,
    WaitDrainedRequest,
    WaitDrainedResponse,
)
from swarm_api.kinds import NODE, TASK
from swarm_api.objects_pb2 import Node
from swarm_api.spec.quorum_warning import cost_of_demotion, warning_of_promotion
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE, NODE_ROLE_MANAGER

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.cluster import manager_infos
from swarm_manager.control.long_polls import deadline_of, wait_for_news
from swarm_manager.control.nodes import updated_node
from swarm_manager.control.permitted import find, sees
from swarm_manager.core.node_changes.budgets import blockers, delays
from swarm_manager.core.node_changes.drain import drain_verdict, waits_for_one_shots
from swarm_manager.core.node_changes.evacuation import evacuation, move_delays
from swarm_manager.core.node_changes.impact import (
    NodeChanges,
    describe_outage,
    describe_stranded,
    impact,
    scratch_warnings,
)
from swarm_manager.core.orchestrate.slot_data.unpinned_folders import unpinned_folders
from swarm_manager.core.state.snapshot import View
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.interface import RaftView
from swarm_manager.store.lookup import name_in
from swarm_manager.store.managers import refuse_losing_quorum

_GOING_DOWN = (NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE)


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
        refusals = blockers(view, changes, is_visible)
        stranded = [describe_stranded(view, stranded, is_visible) for stranded in found.stranded]
        stranded += scratch_warnings(view, changes, is_visible)
        going_down = (node for node in changes.values() if node and node.spec.availability in _GOING_DOWN)
        one_shots = [wait for node in going_down for wait in waits_for_one_shots(view, node, is_visible)]
        visible_stranded = [stranded for stranded in found.stranded if is_visible(stranded.volume)]
        return PreviewNodeChangesResponse(
            stranded=dict.fromkeys([*stranded, *unpinned_folders(view, filter(is_visible, found.moving))]),
            outages=dict.fromkeys(describe_outage(outage, is_visible) for outage in found.outages),
            moves=evacuation(view, changes, visible_stranded),
            move_delays=move_delays(view, visible_stranded),
            moving_tasks=sorted(name_in(view, task) for task in found.moving if is_visible(task)),
            stopping_tasks=sorted(name_in(view, task) for task in found.stopping if is_visible(task)),
            quorum_warnings=_quorum_warnings(view, self._store.raft, changes),
            blockers=refusals,
            delays=[] if refusals else [*delays(view, changes, is_visible), *one_shots],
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
            await wait_for_news(self._store, view, (NODE, TASK), began, deadline)


def _quorum_warnings(view: View, raft: RaftView, changes: NodeChanges) -> list[str]:
    """Judge the changes of roles. Raises RefusedError for a demotion that UpdateNode would refuse."""
    changed = [node for node in changes.values() if node and node.spec.role != view.nodes[node.id].spec.role]
    demoted = [node.id for node in changed if node.spec.role != NODE_ROLE_MANAGER]
    for node_id in demoted:
        refuse_losing_quorum(view, raft, node_id, "demoted")
    info = GetInfoResponse(managers=manager_infos(raft))
    warnings = [cost_of_demotion(info, demoted)]
    if promotions := len(changed) - len(demoted):
        warnings.append(warning_of_promotion(info, promotions))
    return list(filter(None, warnings))
