"""What the manager makes of labels: its checks, its route table, and the assignments of a routing node."""

import contextlib
import contextvars
from typing import NamedTuple

from swarm_api.control_pb2 import CreateServiceResponse
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Network, Service
from swarm_api.syntax.routes import parse_route
from swarm_manager.control import label_reach
from swarm_manager.control.checks import route_checks
from swarm_manager.core.dispatch import Assignments
from swarm_manager.errors import RefusedError
from swarm_manager.rpc import auth
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.manager.stores import MemoryStore, cluster, node


class Deployed(NamedTuple):
    services: list  # those that the manager has admitted
    warnings: list[str]
    assignments: list[Assignment]


def deploy(services, ports):
    """Create the services in turn, in one network."""
    store, settings = MemoryStore(), cluster()
    settings.spec.routing.read_labels = True
    store.put(settings, node("n1"), Network(id="shared", spec={"annotations": {"name": "shared"}}))
    admitted, warnings, as_admin = [], [], contextvars.Context()
    as_admin.run(auth.set_caller, auth.LOCAL_ADMIN)
    for labelled in services:
        service, changes = _service(labelled, ports[labelled.name]), ChangeSetBuilder()
        changes.create(service)
        reply = CreateServiceResponse(service=service)
        with contextlib.suppress(RefusedError):
            as_admin.run(label_reach.review, store.snapshot, changes, reply)
            as_admin.run(route_checks.review, store.snapshot, changes, reply)
            store.put(changes.change_set.changes[0].object.service)
            admitted.append(labelled)
            warnings += reply.warnings
    routes = [item for item in Assignments(store.snapshot).for_node("n1").values() if item.HasField("route")]
    return Deployed(admitted, warnings, [*routes, *map(_endpoint, store.snapshot.services)])


def _service(labelled, port):
    service = Service(id=f"{labelled.stack}_{labelled.name}")
    service.spec.annotations.name = service.id
    service.spec.annotations.labels[STACK_LABEL] = labelled.stack
    service.spec.task.container.labels.update(labelled.labels)
    service.spec.task.networks.add(target="shared", aliases=[labelled.name])
    service.spec.routes.extend(map(parse_route, labelled.routes))
    service.spec.exposed_port = port
    return service


def _endpoint(service_id):
    ids = {"network_id": "in", "service_id": service_id, "task_id": service_id}
    return Assignment(endpoint=ids | {"address": "127.0.0.1", "serving": True})
