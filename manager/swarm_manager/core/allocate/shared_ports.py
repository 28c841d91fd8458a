"""Standalone containers of one group share their published ports, as the replicas of a service do.

One of them holds the port, and the nodes forward its connections to all.  When that one stops, another takes it over.
"""

from swarm_api.objects_pb2 import Service
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.state.objects import port_key
from swarm_manager.core.state.snapshot import View


def sharers(view: View, service: Service, port: PortConfig) -> list[Service]:
    """Return the other started containers of the service's group that publish this very port on all nodes."""
    group = service.spec.task.standalone.port_group
    if not group or port.publish_mode != PortConfig.PUBLISH_MODE_INGRESS:
        return []
    others = (view.services[key] for key in sorted(view.services_by_port.get(port_key(port), ())) if key != service.id)
    return [
        other
        for other in others
        if other.spec.task.standalone.port_group == group and port in other.spec.endpoint.ports
    ]
