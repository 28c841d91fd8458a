"""Logins to registries are secrets, so they are encrypted, permitted, audited and backed up as all secrets are.

The name says for which namespace and registry one is, labels say the registry and the user, the data is the password.
"""

import re

from swarm_api.naming import shortened
from swarm_api.specs_pb2 import SecretSpec

REGISTRY_LABEL = "swarm.registry.host"
USER_LABEL = "swarm.registry.user"


def login_name(namespace: str, host: str) -> str:
    """The name of the secret; the empty namespace is the whole cluster."""
    prefix = namespace and f"{namespace}_"
    return shortened(f"{prefix}registry.{re.sub('[^a-z0-9.-]', '-', host).rstrip('-.')}")


def login_namespace(name: str) -> str:
    """The namespace in a `login_name`."""
    return name.rpartition("_")[0]


def login_secret(namespace: str, host: str, username: str, password: str) -> SecretSpec:
    """The secret that holds a login."""
    spec = SecretSpec(data=password.encode())
    spec.annotations.name = login_name(namespace, host)
    spec.annotations.labels.update({REGISTRY_LABEL: host, USER_LABEL: username})
    return spec
