"""The client's requests about registries."""

from collections.abc import Callable
from typing import Any

import grpc
from google.protobuf.message import Message

from swarm_api.client.channel import ManagerConnection, broken_stream
from swarm_api.registries_pb2 import CheckLoginRequest, PublishImageRequest, ResolveImageRequest, SetLoginRequest
from swarm_api.registries_pb2_grpc import RegistriesStub
from swarm_api.types_pb2 import RegistrySource


class Registries:
    """Registries, as the nodes reach them.  PreconditionError says what a registry answered."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def check_login(self, host: str, username: str, password: str) -> None:
        """Return if the registry accepts the login."""
        login = RegistrySource(host=host, username=username, password=password)
        self._call("CheckLogin", CheckLoginRequest(login=login))

    def log_in(self, host: str, username: str, password: str, *, namespace: str = "") -> None:
        """Store a login for the services of a namespace, or for all, if the registry accepts it."""
        self._call("SetLogin", SetLoginRequest(host=host, namespace=namespace, username=username, password=password))

    def resolve(
        self, service: str, image: str, *, pull: bool = False, on_warning: Callable[[str], object] = lambda _: None
    ) -> str:
        """The image's digest now, asked with the logins of the service's namespace.

        With `pull`, a manager and the service's nodes fetch it; `on_warning` learns of those that did not.
        """
        resolved = self._call("ResolveImage", ResolveImageRequest(service=service, image=image, pull=pull))
        for warning in resolved.warnings:
            on_warning(warning)
        return str(resolved.digest)

    def publish(self, service: str, image: str, digest: str, node_id: str) -> None:
        """Send an image from a node to its registry."""
        self._call("PublishImage", PublishImageRequest(service=service, image=image, digest=digest, node_id=node_id))

    def _call(self, method: str, request: Message) -> Any:
        """One attempt without a deadline: a transfer may take minutes, and the node gives up when it stalls."""
        self._connection.refuse_old_cluster()
        self._connection.refuse_new_feature(request)
        try:
            return getattr(RegistriesStub(self._connection.current_channel()), method)(request)
        except grpc.RpcError as error:
            raise broken_stream(error) from None
