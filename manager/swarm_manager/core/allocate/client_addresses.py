"""Which published ports put a node's address in place of their client's."""

from swarm_api.defaults import PLAIN_RUNTIMES
from swarm_api.objects_pb2 import Cluster, Service
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def has_return_paths(view: View) -> bool:
    """Say whether all nodes can send an answer back through the node that has taken the connection."""
    return cluster_version(view.cluster) >= Release(0, 8)


def keeps_client_address(view: View, service: Service, port: PortConfig) -> bool:
    """Say whether tasks on other nodes see the clients of a port in ingress mode."""
    return has_return_paths(view) and not awaits_deploy(view, service) and can_answer(service, port)


def awaits_deploy(view: View, service: Service) -> bool:
    """Say whether the service was there before the upgrade, and has had no deploy that lets it see its clients."""
    if view.cluster is None or not view.cluster.HasField("services_of_0_7_until") or service.keeps_client_addresses:
        return False
    return ns(service.meta.created_at) <= ns(view.cluster.services_of_0_7_until)


def note_running_services(view: View, cluster: Cluster) -> None:
    """Record in the cluster, as its version is raised from 0.7, which services await a deploy."""
    if view.services:
        newest_ns = max(ns(service.meta.created_at) for service in view.services.values())
        cluster.services_of_0_7_until.FromNanoseconds(newest_ns)


def can_answer(service: Service, port: PortConfig) -> bool:
    """Say whether the tasks answer under the address that was called. Only TCP needs no routes for that."""
    return port.protocol == PortConfig.PROTOCOL_TCP or service.spec.task.container.runtime in PLAIN_RUNTIMES


def is_forwarded(port: PortConfig) -> bool:
    """Say whether nodes send the port's clients from other machines to the tasks of other nodes."""
    is_for_all = port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS and not port.host_ip
    return is_for_all and port.local != PortConfig.LOCAL_ONLY
