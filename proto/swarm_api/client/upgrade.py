"""The cluster's side of a rolling upgrade or downgrade (docs/upgrading.md); installing is the caller's.

    for node in client.upgrade.plan("0.8.0"):
        ...  # install, then restart the daemon
        client.upgrade.wait_for(node.id, "0.8.0", timeout_s=120)
    client.upgrade.finalize()

All but `finalize` also works with managers of the previous release.
"""

import contextlib

from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import DeniedError, NoManagerError, NotConvergedError, PreconditionError
from swarm_api.client.readiness import is_unreachable_manager, what_is_missing
from swarm_api.control_pb2 import FinalizeUpgradeRequest, ListRequest
from swarm_api.ids import new_id
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.releases import Release, cluster_version, node_refusal, node_version
from swarm_api.states import has_left


class Upgrade:
    """The steps of an upgrade."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def plan(self, version: str) -> list[Node]:
        """The nodes that do not run this version, in the order of their turns: followers, the leader, workers.

        PreconditionError when the cluster does not admit the version, or when a manager is unreachable while another
        would have to restart.
        """
        if refusal := node_refusal(version, self._connection.cluster_version()):
            raise PreconditionError(refusal)
        nodes = self._connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes
        due = [node for node in nodes if node_version(node) != version and not has_left(node)]
        missing = [node_name(node) for node in nodes if is_unreachable_manager(node)]
        if missing and any(_is_manager(node) and not is_unreachable_manager(node) for node in due):
            raise PreconditionError(
                f"The manager of {missing[0]} is unreachable, so restarting another could cost the quorum: bring it "
                "back, or demote it."
            )
        return sorted(due, key=lambda node: (not _is_manager(node), node.manager_status.leader, node_name(node)))

    def wait_for(self, node_id: str, version: str, timeout_s: float) -> None:
        """Return when the node is ready with this version (see readiness.py); else NotConvergedError."""
        for reason in poll(lambda: self._not_back(node_id, version), timeout_s):
            if not reason:
                return
        raise NotConvergedError(reason)

    def finalize(self) -> Release:
        """Raise the cluster's version to the managers' release, for good; PreconditionError unless all nodes run it."""
        request = FinalizeUpgradeRequest(request_id=new_id())
        cluster = self._connection.call(lambda stub: stub.FinalizeUpgrade, request).cluster
        version = cluster_version(cluster)
        with contextlib.suppress(DeniedError):  # finalizing needs no permission to list nodes
            self._refuse_half_upgraded(version)
        return version

    def _refuse_half_upgraded(self, version: Release) -> None:
        """Raise if a node is ahead of the cluster: a leader that is not upgraded yet reports success for no change."""
        nodes = self._connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes
        releases = {node_name(node): Release.of(node_version(node)) for node in nodes if not has_left(node)}
        newest = max(releases.values(), default=version)
        behind = sorted(name for name, release in releases.items() if release < newest)
        if newest > version and behind:
            raise PreconditionError(
                f"The cluster stays at version {version}, because not all nodes run {newest}: upgrade "
                f"{', '.join(behind)} first."
            )

    def _not_back(self, node_id: str, version: str) -> str:
        try:
            return what_is_missing(self._connection, node_id, version)
        except NoManagerError as error:  # the only manager restarts
            return str(error)


def _is_manager(node: Node) -> bool:
    return node.HasField("manager_status")
