"""The cluster: its state at a glance, its settings, join tokens and unlock key."""

import time

from swarm_api.control_pb2 import (
    FinalizeUpgradeRequest,
    GetClusterRequest,
    GetClusterResponse,
    GetInfoRequest,
    GetInfoResponse,
    GetJoinTokensRequest,
    GetJoinTokensResponse,
    GetUnlockKeyRequest,
    GetUnlockKeyResponse,
    ManagerInfo,
    QuotaUsage,
    UnlockRequest,
    UnlockResponse,
    UpdateClusterRequest,
    UpdateClusterResponse,
)
from swarm_api.kinds import NODE, SERVICE, TASK, redacted
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Cluster, Reachability
from swarm_api.releases import RELEASE, VERSION
from swarm_api.security.identity import utc_now
from swarm_api.types_pb2 import NodeRole, NodeState, Remedy, TaskState

from swarm_manager.ca import printed_tokens
from swarm_manager.ca.unlock_key import new_unlock_key
from swarm_manager.control.checks.backup_checks import check_policy
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.going_live import go_live, read_targets_again
from swarm_manager.control.permitted import visible
from swarm_manager.control.writes import refuse_stale, write
from swarm_manager.core.allocate.client_addresses import note_running_services
from swarm_manager.core.cluster.image_copies import needs_of, receivers, reported_shortages, shortage_warning
from swarm_manager.core.cluster.recorded_policies import policies_to_record
from swarm_manager.core.cluster.upgrade import is_finalized, nodes_behind
from swarm_manager.core.cluster.warnings import cluster_warnings, encryption_error, port_warnings
from swarm_manager.core.follows.reach import with_first_reaches
from swarm_manager.core.quotas import quotas_of, state_limit, usage_of
from swarm_manager.core.state.codec import schema_of
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import RaftView
from swarm_manager.store.lookup import first_few
from swarm_manager.store.managers import (
    api_address,
    cluster_of,
    health,
    peers,
    reachability,
    unlinked_managers,
    unready_s,
    wrong_clocks,
)


class ClusterRpcs(ServicerBase):
    """GetInfo, GetCluster, UpdateCluster, FinalizeUpgrade, GetJoinTokens, GetUnlockKey, Unlock."""

    async def GetInfo(self, request: GetInfoRequest) -> GetInfoResponse:
        """Members, leader and counts, as this manager knows them."""
        view, raft = await self._view(stale=request.stale), self._store.raft
        info = GetInfoResponse(
            node_id=raft.node_id,
            leader_id=raft.leader_id,
            term=raft.term,
            commit_index=raft.commit_index,
            applied_index=raft.applied_index,
            managers=manager_infos(raft),
            version=VERSION,
            journal_error=raft.journal_error,
            snapshot_error=raft.snapshot_error,
            state_bytes=usage_of(view).state_bytes,
            max_state_bytes=state_limit(view),
            quotas=_quota_usages(view),
            encrypted_overlays=view.cluster.spec.encrypted_overlays if view.cluster is not None else None,
            warnings=[
                *cluster_warnings(view, health(raft), time.time_ns(), wrong_clocks(self._store)),
                *port_warnings(view, visible(view, SERVICE)),
            ],
        )
        if view.cluster is not None:
            info.cluster_id = view.cluster.id
            info.cluster_name = view.cluster.spec.annotations.name
        for shortage in reported_shortages(view, needs_of(visible(view, SERVICE))):
            info.warnings.append(shortage_warning(view, shortage))
            if any(receivers(view, shortage)):
                info.services_awaiting_spare.extend(sorted(shortage.service_ids))
        hostnames = {node.id: node_name(node) for node in visible(view, NODE)}
        for manager in info.managers:
            manager.hostname = hostnames.get(manager.node_id, "")
        info.nodes = len(view.nodes)
        info.nodes_ready = sum(node.status.state == NodeState.NODE_STATE_READY for node in view.nodes.values())
        info.services = sum(not service.pending_delete for service in visible(view, SERVICE))
        wanted = (task for task in visible(view, TASK) if task.desired_state <= TaskState.TASK_STATE_RUNNING)
        present = (task for task in wanted if not (task.node_id and view.node_is_gone(task.node_id)))
        states = [task.status.state for task in present if is_live(task)]  # not the history of `service ps`
        info.tasks = len(states)
        info.tasks_running = states.count(TaskState.TASK_STATE_RUNNING)
        return info

    async def GetCluster(self, request: GetClusterRequest) -> GetClusterResponse:
        """The cluster, without keys and tokens."""
        return GetClusterResponse(cluster=redacted(cluster_of(await self._view(stale=request.stale))))

    async def UpdateCluster(self, request: UpdateClusterRequest) -> UpdateClusterResponse:
        """Change settings, and rotate join tokens (the old ones become invalid) or the unlock key."""
        if request.HasField("spec"):
            check_spec(request.spec)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> UpdateClusterResponse:
            cluster = cluster_of(snapshot)
            changed = copy_of(cluster)
            if request.HasField("spec"):
                refuse_stale(self._store, cluster, request.version.index, "The cluster")
                changed.spec.CopyFrom(request.spec)
                is_new = changed.spec.backup != cluster.spec.backup or not cluster.spec.HasField("backup")
                if changed.spec.HasField("backup") and is_new:
                    check_policy(snapshot, changed.spec.backup, "The default backup")
                if changed.spec.encrypted_overlays and not cluster.spec.encrypted_overlays:
                    _refuse_without_keys(snapshot)
                if cluster.spec.encrypted_overlays and not changed.spec.encrypted_overlays:
                    changed.spec.allows_plain_overlays = True
            warnings = go_live(snapshot, changed, changes) if request.go_live else []
            if request.rotate_worker_token:
                printed_tokens.rotate(changed.root_ca, NodeRole.NODE_ROLE_WORKER)
            if request.rotate_manager_token:
                printed_tokens.rotate(changed.root_ca, NodeRole.NODE_ROLE_MANAGER)
            changed.unlock_key = _unlock_key(changed, rotate=request.rotate_unlock_key)
            if changed != cluster:
                changes.update(changed)
            return UpdateClusterResponse(cluster=redacted(changed), warnings=warnings)

        if request.go_live:
            await read_targets_again(self._store)
        return await write(self._store, request, UpdateClusterResponse, decide)

    async def FinalizeUpgrade(self, request: FinalizeUpgradeRequest) -> UpdateClusterResponse:
        """Raise the cluster's version to this manager's release, unless it has that."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> UpdateClusterResponse:
            cluster = copy_of(cluster_of(snapshot))
            if not is_finalized(snapshot):
                _refuse_old_nodes(snapshot, self._store.raft)
                cluster.version = str(RELEASE)
                printed_tokens.retire(cluster.root_ca, utc_now())
                cluster.oidc_logins_recorded_since.FromNanoseconds(changes.wall_ns)
                cluster.spec.namespace_policies.extend(policies_to_record(snapshot))
                note_running_services(snapshot, cluster)
                changes.update(cluster)
                for follow in with_first_reaches(snapshot):
                    changes.follow(follow)
                changes.change_set.schema_version = schema_of(cluster)
            return UpdateClusterResponse(cluster=redacted(cluster))

        return await write(self._store, request, UpdateClusterResponse, decide)

    async def GetJoinTokens(self, request: GetJoinTokensRequest) -> GetJoinTokensResponse:
        """Join tokens that have most of a day left, and the managers to join through."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> GetJoinTokensResponse:
            if printed_tokens.are_due(cluster_of(snapshot), utc_now()):
                cluster = copy_of(cluster_of(snapshot))
                printed_tokens.renew(cluster.root_ca, utc_now())
                changes.follow(cluster)  # who may see the tokens needs no permission for that
            return GetJoinTokensResponse()

        view = await self._view()
        if printed_tokens.are_due(cluster_of(view), utc_now()):
            await write(self._store, request, GetJoinTokensResponse, decide, is_audited=False)  # audited as a read
            view = await self._view()
        raft = self._store.raft
        leader_first = sorted(peers(raft), key=lambda peer: peer.node_id != raft.leader_id)
        addresses = [peer.address for peer in leader_first]
        return GetJoinTokensResponse(tokens=cluster_of(view).root_ca.join_tokens, manager_addresses=addresses)

    async def GetUnlockKey(self, request: GetUnlockKeyRequest) -> GetUnlockKeyResponse:
        """The current unlock key; empty when autolock is off."""
        return GetUnlockKeyResponse(unlock_key=cluster_of(await self._view()).unlock_key)

    async def Unlock(self, request: UnlockRequest) -> UnlockResponse:
        """Refused: a locked manager does not run this service yet, but that of autolock.py."""
        raise RefusedError("This manager is not locked.")


def _quota_usages(view: View) -> list[QuotaUsage]:
    usages = []
    for quota in sorted(quotas_of(view), key=lambda quota: quota.namespace):
        usage = usage_of(view, quota.namespace)
        usage = usage._replace(memory_bytes=min(usage.memory_bytes, 2**64 - 1))  # absurd limits may add up to more
        usages.append(QuotaUsage(quota=quota, **usage._asdict()))
    return usages


def _refuse_old_nodes(view: View, raft: RaftView) -> None:
    """Raise RefusedError when a node runs the previous release, or a manager may be going back to it."""
    if behind := nodes_behind(view):
        raise RefusedError(
            f"Not all nodes run Raftswarm {RELEASE}:",
            Remedy(
                action=f"Upgrade {first_few(behind)}, or remove the nodes that will not come back.",
                cli=f"upgrade {first_few(behind)}, or remove what will not come back with 'swarm-cli node rm'",
            ),
        )
    if missing := sorted(map(view.name_of_node, unlinked_managers(raft))):
        raise RefusedError(f"All managers must be reachable for this: bring back {first_few(missing)} first.")


def _refuse_without_keys(view: View) -> None:
    """Raise RefusedError when a node's containers would be cut off by encryption."""
    for node in view.nodes.values():
        if error := encryption_error(node):
            raise RefusedError(f"Encryption would cut off node {node_name(node)}. {error}")


def _unlock_key(cluster: Cluster, *, rotate: bool) -> str:
    """The unlock key that the cluster's settings ask for."""
    if rotate and not cluster.spec.autolock:
        raise RefusedError(
            "There is no unlock key to rotate:",
            Remedy(
                action="Turn autolock on.",
                cli="turn autolock on with 'swarm-cli cluster update --autolock on'",
                rpc="UpdateCluster",
            ),
        )
    if not cluster.spec.autolock:
        return ""
    return new_unlock_key() if rotate or not cluster.unlock_key else cluster.unlock_key


def manager_infos(raft: RaftView) -> list[ManagerInfo]:
    """Describe the members of Raft as this manager sees them."""
    managers = []
    for member in sorted(raft.members.values(), key=lambda member: member.node_id):
        info = ManagerInfo(
            node_id=member.node_id,
            address=api_address(member),
            leader=member.node_id == raft.leader_id,
            reachability=reachability(raft, member.node_id),
            voter=member.voter,
        )
        if info.reachability == Reachability.REACHABILITY_UNREACHABLE:
            info.unreachable_since.CopyFrom(timestamp(time.time_ns() - int(unready_s(raft, member) * SECOND_NS)))
        managers.append(info)
    return managers
