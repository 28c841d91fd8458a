"""Which services come from release 0.4 or an earlier one, and keep the way in which it treated their folders."""

from swarm_api.objects_pb2 import Service

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def is_of_0_4(view: View, service: Service) -> bool:
    """Say whether a service is of release 0.4 or an earlier one. An update does not change that."""
    cluster = view.cluster
    return cluster is not None and 0 < ns(service.meta.created_at) <= ns(cluster.services_of_0_4_until)
