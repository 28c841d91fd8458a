"""Builds the images of services: on a node, or with this machine's Docker."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from swarm_api.builds_pb2 import BuildStart
from swarm_api.client.builds import build_image
from swarm_api.client.client import Client
from swarm_api.client.errors import BuildInputError, ImageError, StreamBrokenError
from swarm_api.compose.convert import convert
from swarm_api.compose.convert_build import Build
from swarm_api.compose.load import Project
from swarm_api.compose.paths import is_remote
from swarm_api.files.user_text import characters
from swarm_api.images.image_names import DOCKER_HUB, is_digest, parse_image, pinned_name
from swarm_api.project import docker
from swarm_api.project.build_order import CONTEXT_FLAG, Step, build_steps
from swarm_api.project.dockerfile import Dockerfile
from swarm_api.project.progress import Event, Progress, ignore
from swarm_api.project.push import push_image, spread_image
from swarm_api.project.ssh_agents import ssh_agents

if TYPE_CHECKING:
    from swarm_api.project.build_context import BuildContext


@dataclass(frozen=True, slots=True)
class Builder:
    """Where and how images are built."""

    local: bool = False  #: with this machine's Docker
    node: str = ""  #: empty: the managers choose
    timeout_s: float = 0  #: of each build on a node; 0: an hour
    quiet: bool = False  #: leave out what builds write


@dataclass(frozen=True, slots=True)
class _Result:
    """What a build has made."""

    digest: str
    inputs: str = ""  # the digest of what it was built from; empty: that is not known


def build(
    client: Client, project: Project, *, stack: str = "", builder: Builder | None = None, progress: Progress = ignore
) -> dict[str, str]:
    """Build the project's images for its next deploy as `stack`. Return their digests by the services' full names.

    Raises ComposeError, ImageError and the client's errors.
    """
    stack = stack or project.name
    steps = build_steps(project, stack, convert(project, stack).builds)
    return {built.service: digest for built, digest in run_builds(client, steps, builder or Builder(), progress)}


def run_builds(
    client: Client, steps: Sequence[Step], builder: Builder, progress: Progress
) -> Iterator[tuple[Build, str]]:
    """Build images in this order, note each for the next deploy, and yield it with its digest.

    Services that have the same image and the same build share one result.
    """
    local: set[str] = set()
    for step in reversed(steps):  # this machine's Docker sees only the bases that it has built
        if builder.local or step.build.service in local or needs_docker(step):
            local.update(wanted.service for wanted in (step.build, *step.bases.values()))
    latest: dict[str, tuple[object, _Result]] = {}  # by image: how it was built, and the result
    for step in steps:
        wanted, run = step.build, _on_this_machine if step.build.service in local else _on_node
        recipe = run, replace(wanted, service="", is_forced=False), step.bases
        earlier_recipe, earlier = latest.get(wanted.image, (None, None))
        try:
            result = run(client, step, builder, progress, earlier if earlier_recipe == recipe else None)
        except OSError as error:
            what = error.filename or "a secret or an ssh agent"
            raise BuildInputError(f"The image {wanted.image} could not be built: {what}: {error.strerror}.") from error
        except StreamBrokenError as error:
            raise ImageError(f"The build of {wanted.image} was interrupted; run the command again. {error}") from error
        latest[wanted.image] = recipe, result
        client.images.note(wanted.service, wanted.image, result.digest, result.inputs)
        yield wanted, result.digest


def needs_docker(step: Step) -> bool:
    """Say whether a build has an option that only this machine's Docker offers."""
    wanted = step.build
    is_typed_cache = any("=" in source for source in wanted.options.cache_from)  # type=local,src=...
    return bool(
        wanted.local_flags or is_typed_cache or (is_remote(wanted.context) and (wanted.inline or step.contexts))
    )


def _on_this_machine(client: Client, step: Step, builder: Builder, progress: Progress, same: _Result | None) -> _Result:
    if same is not None:
        return same
    wanted = step.build
    why = "" if builder.local else ", because nodes lack an option of this or a later build"
    progress(Event("step", f"Building {wanted.image} on this machine{why}"))
    contexts = (f"{CONTEXT_FLAG}{name}=docker-image://{step.bases[name].image}" for name in step.contexts)
    docker.build(replace(wanted, local_flags=(*wanted.local_flags, *contexts)), quiet=builder.quiet)
    digest = push_image(client, wanted.image, progress=progress)
    spread_image(client, pinned_name(wanted.image, digest), digest, progress)
    return _Result(digest)


def _on_node(client: Client, step: Step, builder: Builder, progress: Progress, same: _Result | None) -> _Result:
    """Have the managers build or keep an image. `same` is what this build has just made for another service."""
    wanted, show = step.build, ignore if builder.quiet else progress
    from swarm_api.project.build_context import BuildContext  # a deploy without builds needs no archives

    context = None if is_remote(wanted.context) else BuildContext(wanted, _pinned_bases(client, step))
    start, digest, inputs, node = _start(wanted, context, builder), "", "", ""
    start.known_result = same.digest if same else ""
    with ssh_agents(wanted.ssh) as ask_agent:
        for answer in build_image(client.connection, start, context or (), ask_agent):
            digest, inputs, node = answer.digest, inputs or answer.inputs, node or answer.node
            if answer.node:
                show(Event("step", f"Building {wanted.image} on {answer.node}"))
            elif answer.output:
                show(Event("output", answer.output))
    if not is_digest(digest):
        raise ImageError(f"The node named no digest for the image {wanted.image}; build it on another one.")
    if not node and same is not None:
        is_outdated = digest == same.digest and inputs != same.inputs  # a file was edited since
        inputs = "" if is_outdated else inputs
    elif not node:
        show(Event("step", f"Keeping {wanted.image}: nothing that it is built from has changed"))
    elif context is None or context.sent_digest != start.context_digest:  # a file was edited meanwhile
        inputs = ""
    return _Result(digest, inputs)


def _pinned_bases(client: Client, step: Step) -> dict[str, str]:
    """The exact names of the bases' latest builds. Under a plain name, a builder may have an old image or none."""
    pinned = {}
    for name, base in step.bases.items():
        if name in step.contexts or not step.build.options.pull:
            located = client.images.locate_build(base.service, base.image)
            if located.digest and located.node_id:
                pinned[name] = pinned_name(base.image, located.digest)
    return pinned


def _start(wanted: Build, context: "BuildContext | None", builder: Builder) -> BuildStart:
    from swarm_api.project.build_context import read_secrets

    start = BuildStart(
        service=wanted.service,
        image=wanted.image,
        node=builder.node,
        options=wanted.options,
        secrets=read_secrets(wanted),
        ssh_agents=list(wanted.ssh),
    )
    start.timeout.FromMilliseconds(round(builder.timeout_s * 1000))
    hosts = {parse_image(image).registry for image in wanted.options.cache_from}  # the node gets no other logins
    if context is None:
        start.dockerfile, start.remote_context = wanted.dockerfile, wanted.context
        hosts.add(DOCKER_HUB)
    else:
        dockerfile = Dockerfile(characters(context.recipe, "replace"), wanted.options.args)
        start.dockerfile, start.context_digest = context.dockerfile, "" if dockerfile.may_download else context.digest()
        start.base_images.extend(sorted(dockerfile.images_of(wanted.options.target)))
        hosts.update(parse_image(image).registry for image in dockerfile.all_images())
    for host in sorted(hosts):
        start.registries.add(host=host)
    return start
