"""Users who lose their rights while they work.

Once a manager has acknowledged that a user was removed or disabled, has no role any more, or that its certificate was
revoked, no call of that user that begins later may be served, whichever manager leads by then.
"""

import random
import threading
import time
from collections.abc import Callable
from typing import Any

import grpc
from swarm_api import ca_pb2
from swarm_api import control_pb2 as api
from swarm_api.client.access import Credentials
from swarm_api.client.manager_channel import is_retried
from swarm_api.ids import new_id
from swarm_api.security import identity
from swarm_api.specs_pb2 import ConfigSpec, RoleBinding, UserSpec
from swarm_api.types_pb2 import Annotations

from tests.nemesis.reach import Managers, Settings
from tests.nemesis.recording import Complaint, Recorder

CALL_S = 5.0
INTERVAL_S = 0.02
TIMEOUT_S = 20.0
AFTERWARDS_S = 1.5


class _Lost(Exception):
    """No manager said what became of a change, or it failed for certain after an answer had been lost."""


class Dismissal:
    """Makes a user, lets it work, takes its rights away, and lets it try to continue; again and again."""

    def __init__(self, settings: Settings, recorder: Recorder) -> None:
        self._settings = settings
        self._rng = random.Random(f"{settings.seed} dismissals")
        self._admin = Managers(settings.managers, settings.own, self._rng)
        self._recorder = recorder
        self._refused = 0

    def work(self, stop: threading.Event) -> None:
        """Until told to stop, but not before one user was refused: under faults, a slow machine may finish no round."""
        while not (stop.is_set() and self._refused):
            try:
                self._dismiss()
            except _Lost:
                time.sleep(INTERVAL_S)
        self._recorder.refused("a dismissed user", self._refused)

    def _dismiss(self) -> None:
        user, credentials = self._hired()
        own = Managers(self._settings.managers, credentials, self._rng)
        self._try_to_work(own, self._rng.uniform(0.2, 1.0), may=True)
        self._take_rights(user, credentials)
        self._try_to_work(own, AFTERWARDS_S, may=False)
        own.close()

    def _hired(self) -> tuple[Any, Credentials]:
        """A new user, and its certificate."""
        spec = UserSpec(annotations=Annotations(name=f"clerk-{new_id()}"), roles=[RoleBinding(role="deployer")])
        request = api.CreateUserRequest(spec=spec, request_id=new_id())
        user = self._settled(lambda: self._admin.any()[1].CreateUser, request).user
        key_pem, csr_pem = identity.new_key_and_csr()
        wanted = ca_pb2.IssueUserCertificateRequest(csr_pem=csr_pem, name=spec.annotations.name)
        answer = self._settled(lambda: self._admin.any_ca().IssueUserCertificate, wanted)
        return user, Credentials(answer.ca_pem, answer.certificate_pem, key_pem)

    def _take_rights(self, user: Any, credentials: Credentials) -> None:
        name, disabled, idle = user.spec.annotations.name, UserSpec(), UserSpec()
        disabled.CopyFrom(user.spec)
        disabled.disabled = True
        idle.annotations.CopyFrom(user.spec.annotations)
        fingerprint = identity.fingerprint(credentials.certificate_pem)
        revocation = ca_pb2.RevokeUserCertificateRequest(fingerprint=fingerprint, request_id=new_id())
        ways: list[tuple[Callable[[], Any], Any]] = [
            (lambda: self._admin.any()[1].RemoveUser, api.RemoveRequest(id=name, request_id=new_id())),
            (lambda: self._admin.any()[1].UpdateUser, _update(user, disabled)),
            (lambda: self._admin.any()[1].UpdateUser, _update(user, idle)),
            (lambda: self._admin.any_ca().RevokeUserCertificate, revocation),
        ]
        self._settled(*self._rng.choice(ways))

    def _settled(self, call: Callable[[], Any], request: Any) -> Any:
        """The answer of a change, in as many attempts as it takes."""
        give_up_at = time.monotonic() + TIMEOUT_S
        while True:
            try:
                return call()(request, timeout=CALL_S)
            except grpc.RpcError as error:
                if not is_retried(error) or time.monotonic() > give_up_at:
                    raise _Lost from error
            time.sleep(INTERVAL_S)

    def _try_to_work(self, own: Managers, seconds: float, *, may: bool) -> None:
        """Write and read in the user's name; not one call may be served when it may not."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(INTERVAL_S)
            manager, stub = own.any()
            config = ConfigSpec(annotations=Annotations(name=f"clerk-{new_id()}"), data=b"x")
            calls: list[tuple[Any, Any]] = [
                (stub.CreateConfig, api.CreateConfigRequest(spec=config, request_id=new_id())),
                (stub.ListServices, api.ListRequest()),
            ]
            call, request = self._rng.choice(calls)
            invoked = time.monotonic()
            try:
                call(request, timeout=CALL_S)
            except grpc.RpcError as error:
                self._refused += error.code() is grpc.StatusCode.PERMISSION_DENIED and not may
                continue
            if not may:
                what = f"{type(request).__name__} of a user whose rights were taken away"
                self._recorder.complaint(Complaint(manager, what, invoked, time.monotonic(), is_late=False))


def _update(user: Any, spec: UserSpec) -> api.UpdateUserRequest:
    return api.UpdateUserRequest(id=user.id, spec=spec, request_id=new_id())
