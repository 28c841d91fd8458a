"""Where the image of a service is looked for, and with which logins."""

from swarm_api.images.image_names import parse_image
from swarm_api.images.registry_logins import REGISTRY_LABEL, USER_LABEL, login_name
from swarm_api.kinds import SECRET, name_of
from swarm_api.namespaces import namespaces_of
from swarm_api.naming import BUILDER_LABEL
from swarm_api.objects_pb2 import Node, Secret
from swarm_api.specs_pb2 import SecretSpec
from swarm_api.types_pb2 import RegistrySource, RegistrySources

from swarm_manager.core.state.previews import preview_around
from swarm_manager.core.state.snapshot import View


def sources_of(view: View, service: str, image: str, new_login: SecretSpec | None = None) -> RegistrySources:
    """The mirrors of the image's registry, then the registry.  Each gets only its own login."""
    registry = parse_image(image).registry
    mirrors = view.cluster.spec.registry_mirrors if view.cluster else ()
    hosts = [*(one.mirror for one in mirrors if one.registry == registry), registry]
    sources = [source_of(view, service, host) for host in hosts]
    if new_login is not None and new_login.annotations.labels.get(REGISTRY_LABEL) == registry:
        _log_in(sources[-1], new_login)
    return RegistrySources(sources=sources)


def source_of(view: View, service: str, host: str) -> RegistrySource:
    """How the service of this name talks to a registry."""
    source = RegistrySource(host=host, insecure=is_insecure(view, host))
    if (preview := preview_around(view, service)) is not None:
        source.login_namespace = preview.preview.of
    if (login := login_of(view, service, host)) is not None:
        _log_in(source, login.spec)
    return source


def _log_in(source: RegistrySource, login: SecretSpec) -> None:
    source.username = login.annotations.labels.get(USER_LABEL, "")
    source.password = login.data.decode(errors="replace")


def login_of(view: View, service: str, host: str) -> Secret | None:
    """The login of the service's narrowest namespace that has one. A preview has only those made for previews."""
    preview = preview_around(view, service)
    namespaces = namespaces_of(service)
    if preview is not None:
        namespaces = [*namespaces[: namespaces.index(name_of(preview)) + 1], preview.preview.of]
    for namespace in namespaces:
        secret = view.named(SECRET, login_name(namespace, host))
        if secret is not None and secret.spec.annotations.labels.get(REGISTRY_LABEL) == host:  # hosts may share a name
            return secret
    return None


def is_labelled_builder(node: Node) -> bool:
    """Whether the operator has chosen the node for builds, and so trusts it with every login."""
    return node.spec.annotations.labels.get(BUILDER_LABEL) == "true"


def is_insecure(view: View, host: str) -> bool:
    """Whether the registry may speak plain HTTP, or have any certificate."""
    return view.cluster is not None and host in view.cluster.spec.insecure_registries
