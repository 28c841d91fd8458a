"""The logins of this node's own Docker configuration."""

import warnings

import docker.auth
import docker.errors

from swarm_worker.tasks.runtime import RefusedError

# The library also raises an error for a missing helper, and that is the one which users get to see.
warnings.filterwarnings("ignore", "docker-credential-.* not installed")

_UNREADABLE = (docker.errors.DockerException, OSError, ValueError, LookupError, TypeError, AttributeError)


def node_login(host: str) -> dict[str, str]:
    """Read the login for a registry each time, because tokens get renewed. It is empty if there is none.

    Raises RefusedError, which quotes neither the file nor the helper: both may show a password.
    """
    helper = None
    try:
        config = docker.auth.load_config()
        helper = config.get_credential_store(host)
        return config.resolve_authconfig(host) or {}
    except _UNREADABLE as error:
        if helper:
            raise RefusedError(f"the node's docker-credential-{helper} is missing or fails") from error
        raise RefusedError("the node's Docker configuration (config.json) cannot be read") from error
