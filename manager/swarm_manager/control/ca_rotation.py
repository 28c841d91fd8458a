"""Replacing the cluster's CA, as users see it; the leader's loop takes the steps (`leader/ca_rotation.py`)."""

from swarm_api.ca_pb2 import GetCaRotationRequest, GetCaRotationResponse, RotateCaRequest, RotateCaResponse
from swarm_api.security.identity import utc_now
from swarm_api.security.trust_digest import trust_digest
from swarm_api.types_pb2 import Remedy

from swarm_manager.ca import rotation
from swarm_manager.control.writes import write
from swarm_manager.core.cluster.ca_progress import ca_progress
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import RaftView
from swarm_manager.store.lookup import shown_name
from swarm_manager.store.managers import cluster_of, unlinked_managers


class CaRotationRpcs(ServicerBase):
    """RotateCa, GetCaRotation."""

    async def RotateCa(self, request: RotateCaRequest) -> RotateCaResponse:
        """Begin to replace the CA; while that is under way, only `force` counts."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RotateCaResponse:
            cluster = cluster_of(snapshot)
            changed = copy_of(cluster)
            if not cluster.root_ca.HasField("rotation"):
                if not request.force:
                    _refuse_unpinned(snapshot, self._store.raft)
                rotation.begin(changed, utc_now(), force=request.force)
            elif request.force:
                changed.root_ca.rotation.force = True
            if changed != cluster:
                changes.update(changed)
            return RotateCaResponse()

        return await write(self._store, request, RotateCaResponse, decide)

    async def GetCaRotation(self, request: GetCaRotationRequest) -> GetCaRotationResponse:
        """Which step it is, and which nodes have not done it."""
        view = await self._view()
        cluster = cluster_of(view)
        root = cluster.root_ca
        wanted = trust_digest(rotation.trusted(root))
        progress = ca_progress(view, wanted, unlinked_managers(self._store.raft), self._store.clock.read().now_ns)
        step = GetCaRotationResponse.STEP_NONE
        if cluster.keys_exposed:  # it begins in a moment
            step = GetCaRotationResponse.STEP_TRUST
        elif root.HasField("rotation"):
            issues = root.rotation.issues
            step = GetCaRotationResponse.STEP_ISSUE if issues else GetCaRotationResponse.STEP_TRUST
        return GetCaRotationResponse(
            step=step,
            nodes=len(view.nodes),
            waiting=sorted(shown_name(node) for node in progress.waiting),
            down=sorted(shown_name(node) for node in progress.down),
            ca_digest=root.digest,
        )


def _refuse_unpinned(view: Snapshot, raft: RaftView) -> None:
    """Raise RefusedError when the others would refuse a manager's links: they do not know its identity key."""
    keys = cluster_of(view).manager_keys
    if keys and (unknown := sorted(raft.members.keys() - keys.keys())):
        raise RefusedError(
            f"Manager {view.name_of_node(unknown[0])} has had no link to the leader since the upgrade, so it would be "
            "shut out:",
            Remedy(
                action="Start or demote that manager, or go on without it.",
                cli="start it or demote it first, or go on without it with --force",
                rpc="RotateCa",
                field="force",
            ),
        )
