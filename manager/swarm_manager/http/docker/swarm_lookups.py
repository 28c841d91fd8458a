"""What the routes of Swarm mode read from the cluster and from requests."""

from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus

import grpc
from swarm_api.control_pb2 import GetRequest, ListRequest
from swarm_api.objects_pb2 import Service
from swarm_api.types_pb2 import Version

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.services import Networks
from swarm_manager.rpc.status import StatusError

OUT_OF_SEQUENCE = "update out of sequence"  # scripts and libraries try again when an error ends like this


def is_listed(service: Service) -> bool:
    """Return whether Docker's clients know this as a service. For them, a removed one is gone at once."""
    return not service.pending_delete and not service.spec.task.HasField("standalone")


async def find_service(call: Call, name: str) -> Service:
    """Return a service by its name, its id or a prefix of that."""
    with not_found_as(message := f"service {name} not found"):
        service = (await call.ask(CONTROL.GetService, GetRequest(id=name))).service
    if not is_listed(service):
        raise DockerError(HTTPStatus.NOT_FOUND, message)
    return service


async def visible_networks(call: Call) -> Networks:
    """Return the networks that the caller may see, which may be none."""
    with unless_denied():
        return {network.id: network for network in (await call.ask(CONTROL.ListNetworks, ListRequest())).networks}
    return {}


@contextmanager
def unless_denied() -> Iterator[None]:
    """Skip the rest of a block that asks for what the caller may not see."""
    try:
        yield
    except StatusError as error:
        if error.code is not grpc.StatusCode.PERMISSION_DENIED:
            raise


def based_on(call: Call) -> Version:
    """Return the version that an update is based on."""
    if not (index := call.integer("version")):
        raise BadRequestError("An update needs the parameter 'version': the Version.Index of the object as it was read")
    return Version(index=index)


@contextmanager
def conflicts_out_of_sequence() -> Iterator[None]:
    """End the door's sentence about a conflict with an engine's words."""
    try:
        yield
    except StatusError as error:
        if error.code is not grpc.StatusCode.ABORTED:
            raise
        raise DockerError(HTTPStatus.CONFLICT, f"{str(error).rstrip('.')}: {OUT_OF_SEQUENCE}") from error
