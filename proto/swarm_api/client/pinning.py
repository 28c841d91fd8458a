"""Sends the requests whose services the managers pin to images."""

from typing import Any

from swarm_api.client.channel import ManagerConnection
from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, UpdateServiceRequest


def call_pinning(
    connection: ManagerConnection, rpc: str, request: DeployStackRequest | CreateServiceRequest | UpdateServiceRequest
) -> Any:
    """Return the response of an RPC of Control, however long registries take: the managers limit that."""
    if not connection.is_finalized():
        from swarm_api.client.compat import images

        return images.call_pinning(connection, rpc, request)
    request.await_images = True
    while True:
        response: Any = connection.call(lambda stub: getattr(stub, rpc), request)
        if not response.images_pending:
            return response
