"""The logins that `docker login` has left on this machine, for `--with-registry-auth`."""

import base64
import json
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

from swarm_api.client.resources import LoginFor
from swarm_api.images.image_names import DOCKER_HUB, parse_image, registry_host
from swarm_api.images.registry_logins import own_login
from swarm_api.specs_pb2 import SecretSpec, ServiceSpec

from swarm_cli.errors import CliError
from swarm_cli.render.output import warn

_HUB_SERVER = "https://index.docker.io/v1/"  # what Docker calls its own registry in this file
_TOKEN_USER = "<token>"  # noqa: S105 - how a credential helper says that its secret is no password
_HELPER_TIMEOUT_S = 60


def docker_logins() -> LoginFor:
    """Return a function that gives a service the user's login to its image's registry. Raises CliError."""
    path = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"

    @cache
    def login_to(registry: str) -> tuple[str, str]:
        try:
            config = json.loads(path.read_bytes().strip() or "{}") if path.exists() else {}
            username, password = _find(config, registry)
        except (OSError, ValueError, AttributeError, TypeError, subprocess.TimeoutExpired) as error:
            raise CliError(f"The login to {registry} in {path} cannot be read ({error}); run 'docker login'.") from None
        if username == _TOKEN_USER:
            warn(f"Raftswarm ignores the token for {registry}; log in with a password.")
            return "", ""
        return username, password

    def login_for(spec: ServiceSpec) -> SecretSpec | None:
        try:
            registry = parse_image(spec.task.container.image).registry
        except ValueError:  # the managers refuse the image, and say why
            return None
        username, password = login_to(registry)
        return own_login(spec, username, password) if password else None

    return login_for


def _find(config: dict[str, Any], registry: str) -> tuple[str, str]:
    server = _HUB_SERVER if registry == DOCKER_HUB else registry
    if helper := (config.get("credHelpers") or {}).get(server) or config.get("credsStore"):
        return _ask_helper(helper, server)
    entries = (entry for key, entry in (config.get("auths") or {}).items() if registry_host(key) == registry)
    entry: dict[str, str] = next(entries, {})
    if entry.get("identitytoken"):
        return _TOKEN_USER, ""
    username, _, password = base64.b64decode(entry.get("auth") or "").decode().partition(":")
    return username or entry.get("username", ""), password or entry.get("password", "")


def _ask_helper(helper: str, server: str) -> tuple[str, str]:
    command = [f"docker-credential-{helper}", "get"]
    answer = subprocess.run(
        command, input=server, capture_output=True, text=True, timeout=_HELPER_TIMEOUT_S, check=False
    )
    if answer.returncode == 0:
        found = json.loads(answer.stdout)
        return found.get("Username", ""), found.get("Secret", "")
    if "credentials not found" not in answer.stdout:  # the words of the helpers' protocol
        raise ValueError(f"{command[0]} says: {(answer.stdout + answer.stderr).strip()}")
    return "", ""
