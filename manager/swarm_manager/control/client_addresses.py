"""Lets the ports of a service from before the upgrade keep the client's address, when the service is deployed."""

from collections.abc import Iterable

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.allocate.client_addresses import awaits_deploy, can_answer, is_forwarded
from swarm_manager.core.state.objects import copy_of, port_text, published_ports
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.change_sets import ChangeSetBuilder


def keep_client_addresses(view: View, changes: ChangeSetBuilder, names: Iterable[str]) -> list[str]:
    """Add that to the changes for the deployed services of these names, and return what to tell the user."""
    written = {one.id: one.object.service for one in changes.change_set.changes if one.kind == SERVICE.number}
    notes = []
    for before in filter(None, (view.named(SERVICE, name) for name in names)):
        service = written.get(before.id, before)
        if awaits_deploy(view, before) and any(map(is_forwarded, service.spec.endpoint.ports)):
            switched = copy_of(service)
            switched.keeps_client_addresses = True
            changes.amend(switched)
            notes += _notes(before)
    return notes


def only_scales(before: ServiceSpec, after: ServiceSpec) -> bool:
    """Say whether an update changes the number of replicas and nothing else, which is no deploy."""
    if before.replicated == after.replicated:
        return False
    scaled = copy_of(before)
    scaled.replicated.CopyFrom(after.replicated)
    return scaled == after


def _notes(service: Service) -> list[str]:
    ports = [port for port in published_ports(service).values() if is_forwarded(port) and can_answer(service, port)]
    if not ports:
        return []
    others = " and its other ports" if len(ports) > 1 else ""
    note = (
        f"From now on, {name_of(service)} sees the address of each client of port {port_text(ports[0])}{others}, not "
        "that of a node: if it admits only certain addresses, they must include those of its clients."
    )
    return [note]
