"""Building the image of a service: on a node, or with this machine's Docker."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from google.protobuf.duration_pb2 import Duration
from swarm_api.builds_pb2 import BuildStart
from swarm_api.client.builds import build_image
from swarm_api.client.errors import StreamBrokenError
from swarm_api.compose.convert_build import Build
from swarm_api.compose.paths import is_remote
from swarm_api.images.image_names import DIGEST, DOCKER_HUB, parse_image, pinned_name
from swarm_api.types_pb2 import RegistrySource

from swarm_cli.actions.pin_images import Pins
from swarm_cli.actions.push_images import push_images, spread_image
from swarm_cli.errors import CliError, InputError
from swarm_cli.local import docker
from swarm_cli.local.build_context import BuildContext, base_images, read_secrets
from swarm_cli.local.ssh_agents import ssh_agents
from swarm_cli.render.output import echo
from swarm_cli.session import Session


@dataclass(frozen=True, slots=True)
class Builder:
    """Where and how images are built."""

    local: bool = False
    node: str = ""  # empty: the managers choose
    timeout: Duration | None = None
    quiet: bool = False


def build_all(session: Session, builds: Iterable[Build], builder: Builder) -> Iterator[tuple[Build, str]]:
    """Build images in their order, as one may be the base of the next, and note their digests for deploys."""
    pins = Pins(session)
    for wanted in builds:
        digest = _build(session, wanted, builder)
        pins.note(wanted.service, wanted.image, digest)
        yield wanted, digest


def _build(session: Session, wanted: Build, builder: Builder) -> str:
    """Build an image, so that a node has it; its digest."""
    try:
        if not builder.local and not _needs_docker(wanted):
            return _on_node(session, wanted, builder)
        why = "" if builder.local else ", because nodes lack one of its options"
        echo(f"Building {wanted.image} on this machine{why}", err=True)
        docker.build(wanted, quiet=builder.quiet)
    except OSError as error:
        what = error.filename or "a secret or an ssh agent"
        raise InputError(f"The image {wanted.image} could not be built: {what}: {error.strerror}.") from error
    except StreamBrokenError as error:
        raise CliError(f"The build of {wanted.image} was interrupted; run the command again. {error}") from error
    digest = push_images(session, [wanted.image])[wanted.image]
    spread_image(session, pinned_name(wanted.image, digest), digest)
    return digest


def _needs_docker(wanted: Build) -> bool:
    is_typed_cache = any("=" in source for source in wanted.options.cache_from)  # type=local,src=...
    return bool(wanted.local_flags or is_typed_cache or (wanted.inline and is_remote(wanted.context)))


def _on_node(session: Session, wanted: Build, builder: Builder) -> str:
    context = None if is_remote(wanted.context) else BuildContext(wanted)
    start = BuildStart(
        service=wanted.service,
        image=wanted.image,
        node=builder.node,
        options=wanted.options,
        dockerfile=context.dockerfile if context else wanted.dockerfile,
        remote_context="" if context else wanted.context,
        secrets=read_secrets(wanted),
        ssh_agents=list(wanted.ssh),
        registries=_registries(wanted, context),
        timeout=builder.timeout,
    )
    digest = ""
    with ssh_agents(wanted.ssh) as ask_agent:
        for answer in build_image(session.client.connection, start, context or (), ask_agent):
            digest = answer.digest
            if not builder.quiet:
                echo(
                    f"Building {wanted.image} on {answer.node}\n" if answer.node else answer.output, err=True, nl=False
                )
    if not DIGEST.fullmatch(digest):
        raise CliError(f"The node named no digest for the image {wanted.image}; build it on another one.")
    return digest


def _registries(wanted: Build, context: BuildContext | None) -> Iterable[RegistrySource]:
    """The registries that the build may read from: the node gets no other logins."""
    hosts = {parse_image(image).registry for image in wanted.options.cache_from}
    if context is None:
        hosts.add(DOCKER_HUB)
    else:
        images = base_images(context.recipe.decode(errors="replace"), wanted.options.args)
        hosts.update(parse_image(image).registry for image in images)
    return [RegistrySource(host=host) for host in sorted(hosts)]
