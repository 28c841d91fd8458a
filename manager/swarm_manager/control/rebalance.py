"""Rebalancing on request: marks services, whose tasks the planner then moves; a dry run only returns the moves."""

from swarm_api.control_pb2 import RebalanceRequest, RebalanceResponse, TaskMove
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.control.permitted import find, may_change
from swarm_manager.control.writes import write
from swarm_manager.core.orchestrate.slots.budget import has_budget
from swarm_manager.core.orchestrate.slots.rebalance import held_moves, planned_moves, why_not
from swarm_manager.core.schedule.balance import Balance
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder


class RebalanceRpcs(ServicerBase):
    """Rebalance."""

    async def Rebalance(self, request: RebalanceRequest) -> RebalanceResponse:
        """Move tasks to balance the load, or only return the moves."""
        if request.dry_run:
            return _answer(await self._view(), request)[0]

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RebalanceResponse:
            answer, services = _answer(snapshot, request)
            for service in services:
                marked = copy_of(service)
                marked.rebalance_asked_at.CopyFrom(changes.now)
                marked.rebalance_ignores_budget = request.ignore_budget and has_budget(snapshot, service)
                changes.update(marked)
            return answer

        return await write(self._store, request, RebalanceResponse, decide)


def _answer(view: View, request: RebalanceRequest) -> tuple[RebalanceResponse, list[Service]]:
    """The moves, and the services whose tasks move."""
    if request.services:
        services = [find(view, SERVICE, name) for name in dict.fromkeys(request.services)]
    else:
        allowed = (s for s in view.services.values() if (s.spec.rebalance or request.all) and not s.pending_delete)
        services = sorted(filter(may_change(view), allowed), key=name_of)
    answer, to_move = RebalanceResponse(), []
    balance = Balance(view)
    for service in services:
        name = service.spec.annotations.name
        if service.pending_delete:
            answer.unmoved.add(service_id=service.id, service_name=name, reason=f"Service {name} was removed.")
        elif why := why_not(view, service):
            reason = f"Service {name} stays where it is: {why}"
            answer.unmoved.add(service_id=service.id, service_name=name, reason=reason)
        elif moves := held_moves(view, service) + planned_moves(view, service, balance):
            answer.moves.extend(
                TaskMove(
                    service_id=service.id,
                    service_name=service.spec.annotations.name,
                    task_id=move.task.id,
                    slot=move.task.slot,
                    from_node_id=move.task.node_id,
                    to_node_id=move.to_node_id,
                )
                for move in moves
            )
            to_move.append(service)
    return answer, to_move
