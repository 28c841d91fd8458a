"""`--with-registry-auth`: the login that comes with a service becomes one of the cluster's."""

import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import grpc
from swarm_api.control_pb2 import CreateSecretRequest, RemoveRequest, UpdateSecretRequest
from swarm_api.images.image_names import parse_image
from swarm_api.images.registry_logins import login_secret
from swarm_api.naming import STACK_LABEL
from swarm_api.specs_pb2 import SecretSpec, ServiceSpec

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.fields import Fields, parse_json
from swarm_manager.rpc.status import StatusError


@asynccontextmanager
async def with_login(call: Call, spec: ServiceSpec) -> AsyncIterator[list[str]]:
    """Store the request's login, and give the warnings. A new one is removed if the block is refused."""
    auth = registry_auth(call)
    if not auth.text("password"):
        has_token = auth.text("identitytoken") or auth.text("registrytoken")
        yield ["Raftswarm ignores a registry's token; log in with a password."] if has_token else []
        return
    registry = parse_image(spec.task.container.image).registry
    login = login_secret(spec.annotations.name, registry, auth.text("username"), auth.text("password"))
    if stack := spec.annotations.labels.get(STACK_LABEL):  # `docker stack rm` removes it
        login.annotations.labels[STACK_LABEL] = stack
    is_new = await _store(call, login)
    try:
        yield [f"The login to {registry} is kept as the secret {login.annotations.name}."] if is_new else []
    except StatusError as error:
        if is_new and error.code not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
            with suppress(StatusError):
                await call.ask(CONTROL.RemoveSecret, RemoveRequest(id=login.annotations.name))
        raise


def registry_auth(call: Call) -> Fields:
    """Return the login that the client has sent, which may be empty."""
    try:
        text = base64.urlsafe_b64decode(call.request.headers.get("X-Registry-Auth", "") + "==")
    except ValueError as error:
        raise BadRequestError("The header X-Registry-Auth must be JSON in base64") from error
    return Fields(parse_json(text or b"{}", "The header X-Registry-Auth"), "X-Registry-Auth")


async def _store(call: Call, login: SecretSpec) -> bool:
    """Create or update the secret. Return whether it is new."""
    try:
        await call.ask(CONTROL.CreateSecret, CreateSecretRequest(spec=login))
    except StatusError as error:
        if error.code is not grpc.StatusCode.ALREADY_EXISTS:
            raise
        await call.ask(CONTROL.UpdateSecret, UpdateSecretRequest(id=login.annotations.name, spec=login))
        return False
    return True
