"""Nodes that were put out of the cluster, or demoted, and still call with the certificates they had.

Not one of these calls may be served, whatever happens to the managers meanwhile.  A manager that does not know better
yet may refuse for any reason that says "try again".
"""

import contextlib
import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import grpc
from swarm_api import ca_pb2
from swarm_api import control_pb2 as api
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.channel import open_channel
from swarm_api.client.manager_channel import is_retried
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.ids import new_id
from swarm_api.security import identity
from swarm_api.security.join_token import JoinToken
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import Annotations, NodeRole

from tests.nemesis.reach import Managers, Settings
from tests.nemesis.recording import Complaint, Recorder

CALL_S = 5.0
INTERVAL_S = 0.03


@dataclass(frozen=True)
class Outcast:
    """Who calls, and the certificate from before."""

    name: str
    credentials: Credentials


def put_out(address: str, credentials: Credentials) -> list[Outcast]:
    """Join two managers through this one; remove one of them, and demote the other."""
    with open_channel(Endpoint(address, credentials)) as channel:
        control = ControlStub(channel)
        token = control.GetJoinTokens(api.GetJoinTokensRequest(), timeout=CALL_S).tokens.manager
        (removed, removed_id), (demoted, demoted_id) = (_joined(address, credentials.ca_pem, token) for _ in range(2))
        for node_id in (removed_id, demoted_id):
            node = control.GetNode(api.GetRequest(id=node_id), timeout=CALL_S).node
            node.spec.role = NodeRole.NODE_ROLE_WORKER
            change = api.UpdateNodeRequest(id=node_id, version=node.meta.version, spec=node.spec)
            control.UpdateNode(change, timeout=CALL_S)
        control.RemoveNode(api.RemoveNodeRequest(id=removed_id, force=True), timeout=CALL_S)
    with open_channel(Endpoint(address, demoted)) as channel:  # as its daemon does, and keeps a copy of the old one
        request = ca_pb2.RenewNodeCertificateRequest(csr_pem=identity.new_key_and_csr()[1])
        assert CaStub(channel).RenewNodeCertificate(request, timeout=CALL_S).role == NodeRole.NODE_ROLE_WORKER
    return [Outcast("a removed manager", removed), Outcast("a demoted manager", demoted)]


def _joined(address: str, ca_pem: bytes, token: str) -> tuple[Credentials, str]:
    leaf, key = identity.joiner_leaf(JoinToken.parse(token).secret, identity.JOINER_MANAGER, identity.utc_now())
    key_pem, csr_pem = identity.new_key_and_csr()
    request = ca_pb2.IssueNodeCertificateRequest(csr_pem=csr_pem, hostname="outcast", request_id=new_id())
    with open_channel(Endpoint(address, Credentials(ca_pem, leaf, key))) as channel:
        answer = CaStub(channel).IssueNodeCertificate(request, timeout=CALL_S)
    return Credentials(answer.ca_pem, answer.certificate_pem, key_pem), answer.node_id


class Intruder:
    """Calls all managers in the name of an outcast."""

    def __init__(self, outcast: Outcast, settings: Settings, recorder: Recorder) -> None:
        self._name = outcast.name
        self._rng = random.Random(f"{settings.seed} {outcast.name}")
        self._managers = Managers(settings.managers, outcast.credentials, self._rng)
        self._recorder = recorder

    def work(self, stop: threading.Event) -> None:
        """Until told to stop."""
        refused = 0
        while not stop.wait(INTERVAL_S):
            manager, stub = self._managers.any()
            method, request = self._rng.choice(_calls(stub))
            refused += self._is_refused(manager, method, request)
        self._recorder.refused(self._name, refused)

    def _is_refused(self, manager: str, method: Callable[..., Any], request: Any) -> bool:
        """Whether the manager said that this caller may not do this."""
        invoked = time.monotonic()
        what = f"{type(request).__name__} of {self._name}"
        try:
            answer = method(request, timeout=CALL_S)
            with contextlib.suppress(TypeError):
                next(answer)  # of a stream
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.PERMISSION_DENIED:
                return True
            if is_retried(error):
                return False
            what = f"{what}: {error.code().name} {error.details()}"
        self._recorder.complaint(Complaint(manager, what, invoked, time.monotonic(), is_late=False))
        return False


def _calls(stub: ControlStub) -> list[tuple[Any, Any]]:
    """What only managers and admins may do: read secrets of the cluster, change it, read a copy, follow it."""
    config = ConfigSpec(annotations=Annotations(name=f"intruder-{new_id()}"), data=b"x")
    return [
        (stub.GetJoinTokens, api.GetJoinTokensRequest()),
        (stub.CreateConfig, api.CreateConfigRequest(spec=config, request_id=new_id())),
        (stub.ListServices, api.ListRequest(stale=True)),
        (stub.Watch, api.WatchRequest()),
    ]
