"""Sends the requests whose services the managers pin to images."""

from typing import Any

from swarm_api.client.channel import WAIT_BUDGET_S, ManagerConnection
from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, UpdateServiceRequest

_SLOW_ATTEMPT_S = 10.0
_MOUNT_SURVEY_S = 5.0  # the leader waits this long for a silent node before it decides a deploy


def call_pinning(
    connection: ManagerConnection,
    rpc: str,
    request: DeployStackRequest | CreateServiceRequest | UpdateServiceRequest,
    *,
    is_slow: bool = False,
) -> Any:
    """Return the response of an RPC of Control, however long registries take: the managers limit that.

    With `is_slow`, the managers are known to work on the request, and get more time for each call.
    """
    request.await_images = True
    overtime_s = _MOUNT_SURVEY_S if isinstance(request, DeployStackRequest) else 0
    times = {"budget_s": WAIT_BUDGET_S, "attempt_s": _SLOW_ATTEMPT_S} if is_slow else {}
    while True:
        response: Any = connection.call(lambda stub: getattr(stub, rpc), request, overtime_s=overtime_s, **times)
        if not response.images_pending:
            return response
