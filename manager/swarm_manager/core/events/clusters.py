"""What happens to the cluster as a whole: its settings and its CA."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import CLUSTER
from swarm_api.objects_pb2 import Cluster, Restoration
from swarm_api.spec.field_diff import changed_fields

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import timestamp


def events_of_cluster(view: View, old: Cluster | None, new: Cluster) -> Iterator[ClusterEvent]:
    """What the change of the cluster's own object means."""
    if old is None:
        yield ClusterEvent(action="create")
        return
    if fields := changed_fields(old.spec, new.spec):
        yield ClusterEvent(action="update", reason=fields)
    yield from _of_floating_addresses(view, old, new)
    if new.version != old.version:
        yield ClusterEvent(action="update", reason=f"version {new.version}")
    if old.root_ca.certificate_pem and new.root_ca.certificate_pem != old.root_ca.certificate_pem:
        yield ClusterEvent(action="ca-replace")
    if new.root_ca.HasField("rotation") and not old.root_ca.HasField("rotation"):
        yield ClusterEvent(action="ca-rotate")
    if new.root_ca.rotation.issues and not old.root_ca.rotation.issues:
        yield ClusterEvent(action="ca-issue")


def _of_floating_addresses(view: View, old: Cluster, new: Cluster) -> Iterator[ClusterEvent]:
    former = {address.spec.address: address for address in old.floating_addresses}
    for address in new.floating_addresses:
        ip, cause = address.spec.address, address.reason and f", because {address.reason}"
        before = former.pop(ip, None)
        if before is None:
            yield ClusterEvent(action="address-add", reason=ip)
        elif address.spec != before.spec:
            yield ClusterEvent(action="update", reason=f"floating address {ip}")
        elif address.lease != before.lease:
            yield ClusterEvent(action="address-move", reason=f"{ip} to {view.name_of_node(address.node_id)}{cause}")
        elif address.node_id != before.node_id:
            yield ClusterEvent(action="address-release", reason=ip + cause)
    yield from (ClusterEvent(action="address-remove", reason=ip) for ip in former)


def restored(cluster: Cluster, restoration: Restoration, at_ns: int, version: int) -> ClusterEvent:
    """The event of a cluster that continues with one manager; no entry carries it, so it has its time and version."""
    taken = restoration.taken_at
    return ClusterEvent(
        at=timestamp(at_ns),
        version=version,
        kind=CLUSTER.number,
        action="restore",
        id=cluster.id,
        name=cluster.spec.annotations.name,
        reason=f"from a backup of {taken.ToDatetime():%Y-%m-%d %H:%M} UTC" if taken.seconds else "by a single manager",
    )
