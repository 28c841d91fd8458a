"""Logins to registries are secrets, so they are encrypted, permitted, audited and backed up as all secrets are.

The name says for which namespace and registry one is, labels say the registry and the user, the data is the password.
"""

import re
from collections.abc import Iterable

from swarm_api.images.image_names import parse_image
from swarm_api.naming import STACK_LABEL, shortened
from swarm_api.objects_pb2 import Secret
from swarm_api.registries_pb2 import RegistryLogin
from swarm_api.specs_pb2 import SecretSpec, ServiceSpec

REGISTRY_LABEL = "swarm.registry.host"
USER_LABEL = "swarm.registry.user"


def login_name(namespace: str, host: str) -> str:
    """The name of the secret; the empty namespace is the whole cluster."""
    prefix = namespace and f"{namespace}_"
    return shortened(f"{prefix}registry.{re.sub('[^a-z0-9.-]', '-', host).rstrip('-.')}")


def login_namespace(name: str) -> str:
    """The namespace in a `login_name`."""
    return name.rpartition("_")[0]


def namespace_error(namespace: str, host: str) -> str | None:
    """Say why the namespace cannot have a login to this registry, if it cannot."""
    if login_namespace(login_name(namespace, host)) != namespace:
        return f"The namespace {namespace} is too long to have a login; use one that contains it."
    return None


def logins_among(secrets: Iterable[Secret]) -> list[RegistryLogin]:
    """Return the logins that these secrets hold, by host and namespace."""
    logins = []
    for secret in secrets:
        name, labels = secret.spec.annotations.name, secret.spec.annotations.labels
        host, namespace = labels.get(REGISTRY_LABEL), login_namespace(name)
        if host and name == login_name(namespace, host):
            username = labels.get(USER_LABEL, "")
            logins.append(RegistryLogin(host=host, namespace=namespace, username=username, secret=name))
    return sorted(logins, key=lambda login: (login.host, login.namespace))


def own_login(service: ServiceSpec, username: str, password: str) -> SecretSpec:
    """Return the secret for a login that only this service uses. It is removed with the service's stack."""
    registry = parse_image(service.task.container.image).registry
    login = login_secret(service.annotations.name, registry, username, password)
    if stack := service.annotations.labels.get(STACK_LABEL):
        login.annotations.labels[STACK_LABEL] = stack
    return login


def login_secret(namespace: str, host: str, username: str, password: str) -> SecretSpec:
    """The secret that holds a login."""
    spec = SecretSpec(data=password.encode())
    spec.annotations.name = login_name(namespace, host)
    spec.annotations.labels.update({REGISTRY_LABEL: host, USER_LABEL: username})
    return spec
