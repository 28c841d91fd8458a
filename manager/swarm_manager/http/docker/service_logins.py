"""`--with-registry-auth`: the login that comes with a service becomes one of the cluster's."""

import base64

from swarm_api.images.registry_logins import own_login
from swarm_api.specs_pb2 import SecretSpec, ServiceSpec

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.translate.fields import Fields, parse_json


def read_login(call: Call, spec: ServiceSpec) -> tuple[SecretSpec | None, list[str]]:
    """Return the request's login as a secret of the service, and the warnings."""
    auth = registry_auth(call)
    if not auth.text("password"):
        has_token = auth.text("identitytoken") or auth.text("registrytoken")
        return None, ["Raftswarm ignores a registry's token; log in with a password."] if has_token else []
    return own_login(spec, auth.text("username"), auth.text("password")), []


def registry_auth(call: Call) -> Fields:
    """Return the login that the client has sent, which may be empty."""
    try:
        text = base64.urlsafe_b64decode(call.request.headers.get("X-Registry-Auth", "") + "==")
    except ValueError as error:
        raise BadRequestError("The header X-Registry-Auth must be JSON in base64") from error
    return Fields(parse_json(text or b"{}", "The header X-Registry-Auth"), "X-Registry-Auth")
