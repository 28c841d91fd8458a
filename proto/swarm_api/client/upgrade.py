"""The cluster's side of a rolling upgrade or downgrade (docs/upgrading.md); installing is the caller's.

    with client.upgrade.tolerating_restarts():
        for node in client.upgrade.plan("0.2.0"):
            ...  # install, then restart the daemon
            client.upgrade.wait_for(node.id, "0.2.0", timeout_s=120)
    client.upgrade.finalize()

All but `finalize` also works with managers of the previous release.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from google.protobuf.duration_pb2 import Duration

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NoManagerError, NotConvergedError, PreconditionError
from swarm_api.control_pb2 import FinalizeUpgradeRequest, GetRequest, ListRequest
from swarm_api.ids import new_id
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import REACHABILITY_REACHABLE, Cluster, Node
from swarm_api.releases import FIRST_VERSION, Release, cluster_version, node_refusal, node_version
from swarm_api.specs_pb2 import ClusterSpec
from swarm_api.states import has_left
from swarm_api.types_pb2 import NODE_STATE_READY

_UNANNOUNCED_RESTART = Duration(seconds=60)
_POLL_INTERVAL_S = 0.25


class Upgrade:
    """The steps of an upgrade."""

    def __init__(
        self, connection: ManagerConnection, edit_cluster: Callable[[Callable[[ClusterSpec], None]], Cluster]
    ) -> None:
        self._connection = connection
        self._edit_cluster = edit_cluster

    def plan(self, version: str) -> list[Node]:
        """The nodes that do not run this version, in the order of their turns: followers, the leader, workers.

        PreconditionError when the cluster does not admit the version, or when a manager is unreachable while another
        would have to restart.
        """
        if refusal := node_refusal(version, self._connection.cluster_version()):
            raise PreconditionError(refusal)
        nodes = self._connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes
        due = [node for node in nodes if node_version(node) != version and not has_left(node)]
        missing = [node_name(node) for node in nodes if _lacks_manager(node)]
        if missing and any(_is_manager(node) and not _lacks_manager(node) for node in due):
            raise PreconditionError(
                f"The manager of {missing[0]} is unreachable, so restarting another could cost the quorum: bring it "
                "back, or demote it."
            )
        return sorted(due, key=lambda node: (not _is_manager(node), node.manager_status.leader, node_name(node)))

    @contextlib.contextmanager
    def tolerating_restarts(self) -> Iterator[None]:
        """In a cluster of 0.1, which knows no planned restarts, let silent nodes keep their tasks for a minute."""
        if self._connection.cluster_version() > Release.of(FIRST_VERSION):
            yield
            return
        before = Duration()

        def extend(spec: ClusterSpec) -> None:
            before.CopyFrom(spec.node_down_after)
            spec.node_down_after.CopyFrom(max(before, _UNANNOUNCED_RESTART, key=Duration.ToNanoseconds))

        self._edit_cluster(extend)
        try:
            yield
        finally:
            self._edit_cluster(lambda spec: spec.node_down_after.CopyFrom(before))

    def wait_for(self, node_id: str, version: str, timeout_s: float) -> None:
        """Return when the node is ready with this version, and its manager reachable; else NotConvergedError."""
        deadline = time.monotonic() + timeout_s
        while reason := self._not_back(node_id, version):
            if time.monotonic() >= deadline:
                raise NotConvergedError(reason)
            time.sleep(_POLL_INTERVAL_S)

    def finalize(self) -> Release:
        """Raise the cluster's version to the managers' release, for good; PreconditionError unless all nodes run it."""
        request = FinalizeUpgradeRequest(request_id=new_id())
        return cluster_version(self._connection.call(lambda stub: stub.FinalizeUpgrade, request).cluster)

    def _not_back(self, node_id: str, version: str) -> str:
        try:
            node = self._connection.call(lambda stub: stub.GetNode, GetRequest(id=node_id)).node
        except NoManagerError as error:  # the only manager restarts
            return str(error)
        if node.status.state != NODE_STATE_READY or node_version(node) != version:
            return f"Node {node_name(node)} has not reported with version {version}: see its daemon's log."
        if _lacks_manager(node):
            return (
                f"The manager of {node_name(node)} is not back: see its log, or with autolock run 'swarm-cli unlock' "
                "on that machine."
            )
        return ""


def _is_manager(node: Node) -> bool:
    return node.HasField("manager_status")


def _lacks_manager(node: Node) -> bool:
    return _is_manager(node) and node.manager_status.reachability != REACHABILITY_REACHABLE
