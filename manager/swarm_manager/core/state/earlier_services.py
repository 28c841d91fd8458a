"""Which services come from an earlier release, and keep its behaviour.

Release 0.4 did not record those of 0.3. In a cluster that it finalized, all services have its behaviour.
"""

from swarm_api.objects_pb2 import Cluster, Service
from swarm_api.releases import Release, cluster_version

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def note_earlier_services(view: View, finalized: Cluster) -> None:
    """Record in a cluster that is being finalized whether its present services are such ones."""
    if not view.services:
        return
    newest_ns = max(ns(service.meta.created_at) for service in view.services.values())
    if cluster_version(view.cluster) < Release(0, 4):
        finalized.services_of_0_3_until.FromNanoseconds(newest_ns)
    if cluster_version(view.cluster) < Release(0, 5):
        finalized.services_of_0_4_until.FromNanoseconds(newest_ns)


def is_of_0_4(view: View, service: Service) -> bool:
    """Say whether a service is of release 0.4 or an earlier one. An update does not change that."""
    cluster = view.cluster
    return cluster is not None and 0 < ns(service.meta.created_at) <= ns(cluster.services_of_0_4_until)
