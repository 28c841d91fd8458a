"""Certificates of nodes: how a machine becomes a node and renews its identity.

The private key of the CA is in the replicated state, so any leader can sign.
"""

import asyncio
from collections.abc import Callable
from functools import cached_property

from swarm_api.ca_pb2 import (
    IssueNodeCertificateRequest,
    IssueNodeCertificateResponse,
    ReissueNodeCertificateRequest,
    RenewNodeCertificateRequest,
)
from swarm_api.epochs import epoch_of
from swarm_api.ids import new_id
from swarm_api.kinds import NODE
from swarm_api.objects_pb2 import Cluster, Node, NodeDescription
from swarm_api.security.identity import (
    JOINER_MANAGER,
    ROLE_MANAGER,
    ROLE_WORKER,
    CertificateError,
    fingerprint,
    role_name,
)
from swarm_api.security.reissue_proof import check_proof, proven_identity
from swarm_api.types_pb2 import NodeRole, NodeState, Remedy

from swarm_manager.ca import limited_tokens, rotation
from swarm_manager.ca.issue import issue, remember
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.writes import write
from swarm_manager.core.rehearsal import (
    is_of_original,
)
from swarm_manager.core.state.node_names import name_node
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.budget import Buckets
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder, now_timestamp
from swarm_manager.store.interface import RaftView
from swarm_manager.store.managers import cluster_of, effective_role, peers

_MAX_SILENT = 250  # nodes that joined and never reported: a machine reports within seconds
_FIRST_REPORT_S = 20.0  # for so long, further joins wait for that report instead of being refused
_JOINS_AT_ONCE = 16
_AUDITED_RENEWALS, _AUDITED_RENEWALS_PER_S = 10, 1 / 3600  # of one node, which must not push out other records


class NodeCertificateRpcs(ServicerBase):
    """IssueNodeCertificate, RenewNodeCertificate, ReissueNodeCertificate."""

    async def IssueNodeCertificate(self, request: IssueNodeCertificateRequest) -> IssueNodeCertificateResponse:
        """Create a node with the role of the caller's join token."""
        role = NodeRole.NODE_ROLE_MANAGER if caller().role == JOINER_MANAGER else NodeRole.NODE_ROLE_WORKER
        check_spec(NodeDescription(hostname=request.hostname))

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> IssueNodeCertificateResponse:
            _refuse_many_silent(snapshot)
            node = Node(id=new_id(), role=role)
            node.spec.role = role
            node.spec.availability = request.availability
            node.description.hostname = request.hostname
            node.status.state = NodeState.NODE_STATE_UNKNOWN
            node.status.message = "Joined; its daemon has not reported yet."
            node.status.since.CopyFrom(changes.now)
            renamed = name_node(snapshot, node, request.hostname, changes.now)
            if renamed is not None:
                changes.update(renamed)
            cluster = copy_of(cluster_of(snapshot))
            if limited_tokens.use(cluster.root_ca, caller().proof, timestamp(changes.wall_ns)):
                changes.update(cluster)
            answer = _issued(cluster, self._store.raft, request.csr_pem, node.id, role)
            remember(node, answer.certificate_pem)
            changes.create(node)
            return answer

        async with self._joining:
            await self._wait_for_room()
            return await write(self._store, request, IssueNodeCertificateResponse, decide)

    async def _wait_for_room(self) -> None:
        """Keep a crowd of machines below the limit of silent nodes, for as long as the earlier ones may yet report."""
        async with self._first_in_line, self._store.subscribe(NODE) as changes:
            while len(silent := self._store.snapshot.unreported) > _MAX_SILENT - _JOINS_AT_ONCE:
                latest_ns = max(ns(node.status.since) for node in silent.values())
                left_s = _FIRST_REPORT_S - (self._store.clock.read().now_ns - latest_ns) / SECOND_NS
                if left_s <= 0:
                    return
                await changes.wait(left_s)

    @cached_property
    def _joining(self) -> asyncio.Semaphore:
        return asyncio.Semaphore(_JOINS_AT_ONCE)

    @cached_property
    def _first_in_line(self) -> asyncio.Lock:
        return asyncio.Lock()

    async def RenewNodeCertificate(self, request: RenewNodeCertificateRequest) -> IssueNodeCertificateResponse:
        """Renew a node's certificate, with the role that the node has now."""

        def may_rejoin(node: Node) -> bool:
            return bool(node.rejoined_with) and node.rejoined_with == caller().fingerprint

        return await self._renewed(caller().id, request, may_rejoin, may_manage=True)

    async def ReissueNodeCertificate(self, request: ReissueNodeCertificateRequest) -> IssueNodeCertificateResponse:
        """Renew an expired certificate: the caller has a join token, and proves that it holds the old key."""
        view = await self._view()
        limited_tokens.find(cluster_of(view).root_ca, caller().proof, now_timestamp())
        node_id = _proven_node(request, view)
        if is_of_original(view, node_id):
            raise DeniedError(f"this cluster is a rehearsal, and node {node_id} belongs to the original")
        may_manage = caller().role == JOINER_MANAGER
        return await self._renewed(node_id, request, lambda _: may_manage, may_manage=may_manage)

    async def _renewed(
        self,
        node_id: str,
        request: RenewNodeCertificateRequest | ReissueNodeCertificateRequest,
        may_rejoin: Callable[[Node], bool],
        *,
        may_manage: bool,
    ) -> IssueNodeCertificateResponse:
        """`may_rejoin`: whether the node's manager may join Raft with this certificate though it is a member."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> IssueNodeCertificateResponse:
            node = snapshot.nodes.get(node_id)
            if node is None:
                raise NotFoundError(f"Node {node_id} is no longer part of the cluster; join it again.")
            role = effective_role(node, is_member=node_id in self._store.raft.members)
            if role == NodeRole.NODE_ROLE_MANAGER and not may_manage:
                raise DeniedError(
                    f"node {node_id} is a manager, and that takes the managers' token:",
                    Remedy(
                        action="Use the join token for managers.",
                        cli="get it with 'swarm-cli join-token manager'",
                        rpc="GetJoinTokens",
                    ),
                )
            answer = _issued(cluster_of(snapshot), self._store.raft, request.csr_pem, node_id, role)
            changed = copy_of(node)
            changed.was_manager |= node.role == NodeRole.NODE_ROLE_MANAGER and role != node.role
            changed.role = role
            remember(changed, answer.certificate_pem, in_use=caller().fingerprint)
            if role == NodeRole.NODE_ROLE_MANAGER and may_rejoin(node):
                changed.rejoined_with = fingerprint(answer.certificate_pem)
            changes.update(changed)
            return answer

        is_audited = self._audited_renewals.try_take(node_id, _AUDITED_RENEWALS, _AUDITED_RENEWALS_PER_S)
        renewed = await write(self._store, request, IssueNodeCertificateResponse, decide, is_audited=is_audited)
        # Only after the write: the node's removal from Raft may not have been committed when its role was decided.
        renewed.epoch, renewed.committed_index = epoch_of(self._store.raft.term), self._store.snapshot.index
        return renewed

    @cached_property
    def _audited_renewals(self) -> Buckets:
        return Buckets()


def _proven_node(request: ReissueNodeCertificateRequest, view: View) -> str:
    """The node that the expired certificate belongs to; DeniedError when the caller does not prove that it does."""
    cluster, old = cluster_of(view), request.old_certificate_pem
    try:
        known = fingerprint(old)
        node = next((node for node in view.nodes.values() if known in node.certificate_fingerprints), None)
        if node is not None:  # perhaps of a CA that was replaced since
            check_proof(old, request.csr_pem, request.signature)
            return node.id
        identity = proven_identity(old, request.csr_pem, request.signature, rotation.trusted(cluster.root_ca))
    except CertificateError as error:
        raise DeniedError(str(error)) from error
    if identity.role not in (ROLE_MANAGER, ROLE_WORKER) or identity.cluster_id != cluster.id:
        raise DeniedError("the old certificate is not that of a node of this cluster")
    if identity.node_id in cluster.revoked_nodes:
        raise DeniedError(f"node {identity.node_id} was removed from the cluster: leave, then join again")
    return identity.node_id


def _refuse_many_silent(view: View) -> None:
    """Raise RefusedError when a thief of a join token seems to make nodes of machines that do not exist."""
    silent = len(view.unreported)
    if silent >= _MAX_SILENT:
        raise RefusedError(
            f"{silent} machines have joined and never reported, so no other can join:",
            Remedy(
                action="Remove the nodes whose status is Unknown. If they are not yours, replace the join token first.",
                cli="remove them with 'swarm-cli node rm' (the status of these nodes is Unknown). If they are not "
                "yours, first replace the join token with 'swarm-cli join-token --rotate worker' (or 'manager')",
                rpc="RemoveNode",
            ),
        )


def _issued(
    cluster: Cluster, raft: RaftView, csr_pem: bytes, node_id: str, role: "NodeRole.ValueType"
) -> IssueNodeCertificateResponse:
    return IssueNodeCertificateResponse(
        node_id=node_id,
        cluster_id=cluster.id,
        role=role,
        certificate_pem=issue(cluster, csr_pem, node_id, role_name(role)),
        ca_pem=rotation.trusted(cluster.root_ca),
        managers=peers(raft),
    )
