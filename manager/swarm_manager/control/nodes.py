"""Nodes: the machines, their desired role and availability."""

import asyncio
import time

from swarm_api.control_pb2 import (
    GetNodeResponse,
    GetRequest,
    ListNodesResponse,
    ListRequest,
    RemoveNodeRequest,
    RemoveResponse,
    UpdateNodeRequest,
    UpdateNodeResponse,
)
from swarm_api.defaults import CERTIFICATE_VALIDITY_S
from swarm_api.kinds import NODE
from swarm_api.node_claims import claims_of, hostname_of, own_hostname
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.types_pb2 import NodeRole, NodeState, Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.permitted import find, select
from swarm_manager.control.writes import refuse_stale, write
from swarm_manager.core.cluster.warnings import node_warnings
from swarm_manager.core.node_changes.budgets import evicted_ids
from swarm_manager.core.node_changes.reboot_turn import interrupt_turn
from swarm_manager.core.state.node_names import former_name, holder_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, timestamp
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import shown_name
from swarm_manager.store.managers import health, refuse_losing_quorum, with_manager_status, wrong_clocks

_DEMOTION_TIMEOUT_S, _POLL_INTERVAL_S = 1.5, 0.1


class NodeRpcs(ServicerBase):
    """ListNodes, GetNode, UpdateNode, RemoveNode."""

    async def ListNodes(self, request: ListRequest) -> ListNodesResponse:
        """All nodes that pass the filter; managers with what this one knows of them."""
        view, raft = await self._view(stale=request.stale), self._store.raft
        chosen = select(view, view.nodes.values(), request.filter)
        warnings = node_warnings(view, health(raft), time.time_ns(), wrong_clocks(self._store))
        return ListNodesResponse(
            nodes=[with_manager_status(node, raft) for node in chosen],
            warnings={node.id: warnings[node.id] for node in chosen if node.id in warnings},
            version=view.index,
        )

    async def GetNode(self, request: GetRequest) -> GetNodeResponse:
        """One node."""
        view = await self._view(stale=request.stale)
        return GetNodeResponse(node=with_manager_status(find(view, NODE, request.id), self._store.raft))

    async def UpdateNode(self, request: UpdateNodeRequest) -> UpdateNodeResponse:
        """Change labels, availability, names and limits, or the role, which takes effect within seconds."""
        check_spec(request.spec)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> UpdateNodeResponse:
            node = find(snapshot, NODE, request.id)
            refuse_stale(self._store, node, request.version.index, f"Node {shown_name(node)}")
            if node.description.simulated and request.spec.role != node.spec.role:
                raise RefusedError(f"Node {shown_name(node)} is simulated, and keeps its role; use a real cluster.")
            if node.spec.role == NodeRole.NODE_ROLE_MANAGER and request.spec.role == NodeRole.NODE_ROLE_WORKER:
                refuse_losing_quorum(snapshot, self._store.raft, node.id, "demoted")
            changed = updated_node(node, request)
            _refuse_taken_hostname(snapshot, node, changed)
            changes.ignores_budgets = request.ignore_budget
            changed.forced_task_ids[:] = evicted_ids(snapshot, changed) if request.ignore_budget else []
            if changed != node:
                changes.update(changed)
            return UpdateNodeResponse(node=changed)

        return await write(self._store, request, UpdateNodeResponse, decide)

    async def RemoveNode(self, request: RemoveNodeRequest) -> RemoveResponse:
        """Remove a node and revoke its certificates; its tasks are replaced on other nodes."""
        await self._wait_for_demotion(request.id)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveResponse:
            node = find(snapshot, NODE, request.id)
            self._refuse_removal(snapshot, node, force=request.force)
            assert snapshot.cluster is not None
            changes.update(revoking(snapshot.cluster, node, changes.wall_ns))
            changes.ignores_budgets = request.ignore_budget
            changes.delete(node)
            return RemoveResponse(id=node.id)

        return await write(self._store, request, RemoveResponse, decide)

    async def _wait_for_demotion(self, name: str) -> None:
        """Wait a moment for a manager that was just demoted: people often remove it with their next command."""
        try:
            node = find(await self._view(), NODE, name)
        except NotFoundError:
            return  # perhaps a repeated request, whose reply is remembered
        for _ in range(round(_DEMOTION_TIMEOUT_S / _POLL_INTERVAL_S)):
            if node.spec.role == NodeRole.NODE_ROLE_MANAGER or node.id not in self._store.raft.members:
                return
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _refuse_removal(self, view: View, node: Node, *, force: bool) -> None:
        name = shown_name(node)
        note = _note_on_lost_namesake(view, name)
        if node.spec.role == NodeRole.NODE_ROLE_MANAGER:
            raise RefusedError(
                f"{note}Node {name} is a manager",
                Remedy(
                    action="Demote the node, then remove it.",
                    cli=f"demote it first with 'swarm-cli node demote {name}', then remove it",
                    rpc="UpdateNode",
                    target=name,
                ),
            )
        if node.id in self._store.raft.members:
            raise RefusedError(
                f"Node {name} was demoted, but is still a member of Raft",
                Remedy(
                    action="Try again in a moment.",
                    cli="try again in a moment, and see 'swarm-cli info' when that does not help",
                ),
            )
        if node.status.state == NodeState.NODE_STATE_READY and not force:
            raise RefusedError(
                f"{note}Node {name} is up",
                Remedy(
                    action="Have the node leave first, or remove it anyway.",
                    cli="run 'swarm-cli leave' on it first, or remove it anyway with --force",
                    rpc="RemoveNode",
                    target=name,
                    field="force",
                ),
            )


def _note_on_lost_namesake(view: View, name: str) -> str:
    """Return a sentence on the node that had this name before a restore, with a blank after it; empty without one."""
    for lost in view.nodes.values():
        if former_name(view, lost.id) == name:
            return f"A new machine took the name {name}; the lost node, which you may mean, is now {shown_name(lost)}. "
    return ""


def updated_node(node: Node, request: UpdateNodeRequest) -> Node:
    """Return the node as the request would leave it."""
    changed = copy_of(node)
    changed.spec.CopyFrom(request.spec)
    if changed.spec.availability != node.spec.availability:
        interrupt_turn(changed)
    if request.accept:
        changed.accepted.CopyFrom(claims_of(node))
        if changed.spec.hostname == own_hostname(node):  # which the managers chose
            changed.spec.hostname = ""
    return changed


def _refuse_taken_hostname(view: View, node: Node, changed: Node) -> None:
    hostname = hostname_of(changed)
    if hostname != hostname_of(node) and (holder := holder_of(view, hostname, but=node.id)) is not None:
        raise RefusedError(
            f"Node {holder.id} has the host name {hostname} already:",
            Remedy(
                action="Remove that node if it is gone, or choose another name.",
                cli=f"remove that node if it is gone ('swarm-cli node rm {holder.id}'), or "
                "choose another name with --hostname",
                rpc="RemoveNode",
                target=holder.id,
            ),
        )


def revoking(cluster: Cluster, node: Node, now_ns: int) -> Cluster:
    """The cluster with this node's certificates revoked; entries whose certificates have expired are dropped."""
    changed = copy_of(cluster)
    for known, expiry in cluster.revoked_nodes.items():
        if ns(expiry) < now_ns:
            del changed.revoked_nodes[known]
    # A certificate from before the validity was lowered may outlive the last one.
    longest_ns = max(duration_ns(cluster.spec.certificate_validity), int(CERTIFICATE_VALIDITY_S * SECOND_NS))
    changed.revoked_nodes[node.id].CopyFrom(timestamp(max(now_ns + longest_ns, ns(node.certificate_ends))))
    return changed
