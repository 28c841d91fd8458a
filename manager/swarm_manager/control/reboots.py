"""A rolling reboot: which nodes are due, and when one takes its next step (`core/node_changes/reboot_turn.py`)."""

from swarm_api.kinds import NODE
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, NodeReboot
from swarm_api.reboots_pb2 import AdvanceRebootRequest, AdvanceRebootResponse, StartRebootRequest, StartRebootResponse
from swarm_api.states import has_left

from swarm_manager.control.permitted import find, sees
from swarm_manager.control.writes import write
from swarm_manager.core.node_changes.reboot_tasks import downtime
from swarm_manager.core.node_changes.reboot_turn import FOLLOWS, at_stage, obstacles
from swarm_manager.core.routes.nodes import is_routing
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Membership, Store
from swarm_manager.store.managers import health

_MAX_RUN_ID_LENGTH = 64


class RebootRpcs(ServicerBase):
    """StartReboot, AdvanceReboot."""

    def __init__(self, store: Store, membership: Membership) -> None:
        super().__init__(store)
        self._membership = membership

    async def StartReboot(self, request: StartRebootRequest) -> StartRebootResponse:
        """Mark the nodes as due for this run, and release all others."""
        if not 0 < len(request.run_id) <= _MAX_RUN_ID_LENGTH:
            raise BadRequestError(f"The id of a run has 1 to {_MAX_RUN_ID_LENGTH} characters.")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> StartRebootResponse:
            _require_whole_view(snapshot)
            due = {find(snapshot, NODE, name).id for name in request.nodes}
            if request.dry_run:
                return StartRebootResponse(warnings=downtime(snapshot, due, health(self._store.raft)))
            for node in snapshot.nodes.values():
                if node.id in due:
                    changed = at_stage(snapshot, node, node.reboot.stage or NodeReboot.STAGE_DUE, changes.now)
                    changed.reboot.run_id = request.run_id
                else:
                    if due:
                        _refuse_unfinished(node)
                    changed = at_stage(snapshot, node, NodeReboot.STAGE_NONE, changes.now)
                if changed != node:
                    changes.update(changed)
            return StartRebootResponse()

        return await write(self._store, request, StartRebootResponse, decide)

    async def AdvanceReboot(self, request: AdvanceRebootRequest) -> AdvanceRebootResponse:
        """Take the node to the stage if nothing is in the way. A leader hands over before its own node reboots."""
        if request.stage not in FOLLOWS:
            raise BadRequestError("The stage must be one that follows STAGE_DUE, or STAGE_NONE.")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AdvanceRebootResponse:
            _require_whole_view(snapshot)
            node = find(snapshot, NODE, request.id)
            if request.stage == node.reboot.stage == NodeReboot.STAGE_NONE:
                return AdvanceRebootResponse()
            _refuse_out_of_turn(snapshot, node, request)
            if reason := next(obstacles(snapshot, node, request, health(self._store.raft)), ""):
                return AdvanceRebootResponse(waiting_for=reason)
            changes.ignores_budgets = request.ignore_budget or request.force
            changed = at_stage(snapshot, node, request.stage, changes.now)
            if changes.ignores_budgets and changed.reboot.moving_task_ids:
                changed.forced_task_ids[:] = changed.reboot.moving_task_ids
            if changed != node:
                changes.update(changed)
            has_routes = bool(route_table(snapshot).routes)
            return AdvanceRebootResponse(is_routing=has_routes and is_routing(snapshot, node.id))

        response = await write(self._store, request, AdvanceRebootResponse, decide)
        if request.stage in (NodeReboot.STAGE_WITHDRAWN, NodeReboot.STAGE_BOOTING) and not response.waiting_for:
            await self._hand_over(find(self._store.snapshot, NODE, request.id))
        return response

    async def _hand_over(self, node: Node) -> None:
        raft = self._store.raft
        others = (member for member in raft.members.values() if member.node_id != node.id)
        if node.id == raft.node_id and any(member.voter and member.reachable for member in others):
            await self._membership.transfer_leadership()


def _require_whole_view(view: View) -> None:
    """The answers name services and volumes of any namespace."""
    if not all(map(sees(view), (*view.services.values(), *view.volumes.values()))):
        raise DeniedError("a rolling reboot needs the permission to get all services and volumes; an admin has it.")


def _refuse_out_of_turn(view: View, node: Node, request: AdvanceRebootRequest) -> None:
    if node.reboot.run_id != request.run_id:
        raise RefusedError("Another run has taken this reboot over, or somebody has cancelled it.")
    if node.reboot.stage not in (request.stage, *FOLLOWS[request.stage]):
        raise RefusedError(f"Somebody has changed the availability of {node_name(node)} during its turn.")
    for other in view.nodes.values():
        if other.id != node.id:
            _refuse_unfinished(other)


def _refuse_unfinished(node: Node) -> None:
    if node.reboot.stage > NodeReboot.STAGE_DUE and not has_left(node):
        raise RefusedError(f"The reboot of {node_name(node)} has to be finished or cancelled first.")
