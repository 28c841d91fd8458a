"""The channel of root on a manager who has named another manager.

The other one sees only this node's certificate, which may read and nothing else. So calls that need a user go through
the socket of this node's own manager, where root is an admin; it forwards them to the leader.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import grpc
from google.protobuf import descriptor_pool

from swarm_api import auth_pb2
from swarm_api.client.access import Endpoint
from swarm_api.client.errors import NoManagerError
from swarm_api.client.probe import ProbeOutcome, probe

OWN_MANAGER_IS_DOWN = (
    "This node's own manager does not answer, and the others take this request from people only: run it on another "
    "manager, or with a context ('swarm-cli context'). 'swarm-cli status' shows what is known of the cause."
)
_PROBE_TIMEOUT_S = 2.0


class RootChannel:
    """As much of a `grpc.Channel` as stubs use, over the channels to the named manager and to the node's own."""

    def __init__(self, endpoint: Endpoint, named: grpc.Channel, own: grpc.Channel) -> None:
        self._endpoint, self._named, self._own = endpoint, named, own
        self._is_same_cluster = False
        self.unary_unary = partial(_Method, self, "unary_unary")
        self.unary_stream = partial(_Method, self, "unary_stream")
        self.stream_unary = partial(_Method, self, "stream_unary")
        self.stream_stream = partial(_Method, self, "stream_stream")

    def route(self, path: str) -> grpc.Channel:
        """The channel for a call of this RPC; NoManagerError when it needs the own manager, and that is down."""
        own = Endpoint(self._endpoint.own_manager)
        if _admits_managers(path):
            return self._named
        # A wrong address must fail as it always does: its user may mean another cluster than this node's.
        self._is_same_cluster = self._is_same_cluster or _answers(self._endpoint)
        if not self._is_same_cluster:
            return self._named
        if not _answers(own):
            raise NoManagerError(OWN_MANAGER_IS_DOWN)
        return self._own

    def close(self) -> None:
        """Close both channels."""
        self._named.close()
        self._own.close()


class _Method:
    """An RPC of a stub, which chooses its channel when it is called."""

    def __init__(self, channel: RootChannel, shape: str, path: str, *args: Any, **kwargs: Any) -> None:
        self._routed: Callable[[], Any] = lambda: getattr(channel.route(path), shape)(path, *args, **kwargs)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._routed()(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:  # `with_call` and `future`
        return getattr(self._routed(), name)


def _admits_managers(path: str) -> bool:
    method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
    return "manager" in method.GetOptions().Extensions[auth_pb2.roles].split(",")


def _answers(endpoint: Endpoint) -> bool:
    return probe(endpoint, _PROBE_TIMEOUT_S).outcome is ProbeOutcome.ANSWERS
