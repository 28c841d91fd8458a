"""`build`, `pull`, `push` and `images` of docker compose."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import click
from google.protobuf.duration_pb2 import Duration
from swarm_api.client.errors import DeniedError, PreconditionError
from swarm_api.compose import DEFAULT_FILES, ComposeError
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.load import Project
from swarm_api.compose.selection import selected
from swarm_api.defaults import BUILD_TIMEOUT_S
from swarm_api.images.checks import present_check, registry_word
from swarm_api.images.image_names import all_names, listed_name, local_name, pinned_digest, spare_name
from swarm_api.kinds import name_of
from swarm_api.project.build_order import build_steps
from swarm_api.project.builds import Builder, run_builds
from swarm_api.specs_pb2 import ContainerSpec

from swarm_cli.commands.project import local_option, meant_services, refuse_on_windows, some_services
from swarm_cli.errors import CliError
from swarm_cli.flags.common import each, reading_options, wide_option
from swarm_cli.flags.param_type import DURATION
from swarm_cli.flags.project import project_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.output import echo, warn
from swarm_cli.render.project_events import show_event
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current


@click.command()
@some_services
@project_options
@click.option("--build-arg", "args", multiple=True, metavar="NAME[=VALUE]", help="Set a build argument.")
@click.option("--ssh", multiple=True, metavar="default|ID=PATH", help="SSH agent or key to expose to the build.")
@click.option("--no-cache", is_flag=True, help="Do not use the build cache.")
@click.option("--pull", "fresh", is_flag=True, help="Always attempt to pull newer base images.")
@click.option("--push", "then_push", is_flag=True, help="Push the images to their registries afterwards.")
@click.option("--node", default="", metavar="NODE", help="Node to build on. Default: the same node for every build.")
@local_option
@click.option("--timeout", type=DURATION, help=f"Maximum time for each build. Default: {BUILD_TIMEOUT_S // 60}m.")
@click.option("--quiet", "-q", is_flag=True, help="Suppress progress output.")
def build(
    services: tuple[str, ...],
    project: ProjectChoice,
    args: tuple[str, ...],
    ssh: tuple[str, ...],
    no_cache: bool,
    fresh: bool,
    then_push: bool,
    node: str,
    local: bool,
    timeout: Duration | None,
    quiet: bool,
) -> None:
    """Build the images of the compose project on a node.

    Run 'up' to update the services. SERVICE is a name in the compose file. Default: all services.
    """
    refuse_on_windows()
    if local and (node or timeout):
        raise click.UsageError("--node and --timeout are for builds on nodes; leave out --local")
    loaded = _loaded(project, services)
    conversion = convert(loaded, loaded.name)
    agents = {name: path for name, _, path in (text.partition("=") for text in ssh)}
    steps = build_steps(loaded, loaded.name, conversion.builds)
    steps = [replace(step, build=replace(step.build, ssh={**step.build.ssh, **agents})) for step in steps]
    if not steps:
        warn(f"{_none_of(services)} has a 'build' key, so nothing is built.")
    for step in steps:
        step.build.options.no_cache |= no_cache
        step.build.options.pull |= fresh
        for name, is_given, value in (text.partition("=") for text in args):
            if is_given or name in os.environ:
                step.build.options.args[name] = value if is_given else os.environ[name]
    builder = Builder(local, node, timeout.ToMilliseconds() / 1000 if timeout else 0, quiet)
    shown = set()  # services may share a build
    for built, digest in run_builds(current().client, steps, builder, show_event):
        if (built.image, digest) not in shown:
            echo(f"Built {built.image} {digest}")
        shown.add((built.image, digest))
    if then_push:
        _push(conversion, services)


@click.command()
@some_services
@project_options
@click.option("--ignore-buildable", is_flag=True, help="Ignore images that can be built.")
@click.option("--ignore-pull-failures", is_flag=True, help="Ignore images that fail to pull.")
@click.option("--quiet", "-q", is_flag=True, help="Do not print the digests.")
def pull(
    services: tuple[str, ...], project: ProjectChoice, ignore_buildable: bool, ignore_pull_failures: bool, quiet: bool
) -> None:
    """Pull the latest images of the compose project into the cluster.

    Run 'up' to update the services. SERVICE is a name in the compose file. Default: all services.
    """
    _refuse_images(services, "A node pulls an image when a task needs it")
    conversion = _converted(project, services)
    buildable = {one.image for one in conversion.builds}
    left_out = {one.image for one in conversion.builds if ignore_buildable or one.is_forced or not one.is_named}
    wanted = {
        spec.annotations.name: container.image
        for spec in conversion.request.services
        if (container := spec.task.container).pull_policy != ContainerSpec.PULL_POLICY_NEVER
        and container.image not in left_out
    }

    def pull_one(service: str) -> None:
        image = wanted[service]
        try:
            digest = current().client.registries.resolve(service, image, pull=True, on_warning=warn)
        except PreconditionError as error:
            if not ignore_pull_failures and image not in buildable:
                raise
            warn(str(error))
            return
        current().client.images.note(service, image, digest)
        if not quiet:
            echo(f"Pulled {image} {digest}")

    each(list(wanted), "pull", pull_one)


@click.command()
@some_services
@project_options
def push(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Push the project's built images to their registries.

    Only services with both 'build' and 'image' are pushed. SERVICE is a name in the compose file. Default: all
    services.
    """
    _refuse_images(services, "'swarm-cli image push' copies an image to the nodes")
    _push(_converted(project, services), services)


def _push(conversion: Conversion, services: Sequence[str]) -> None:
    wanted = {one.service: one.image for one in conversion.builds if one.is_named}
    if not wanted:
        warn(f"{_none_of(services)} has both 'build' and 'image', so nothing is pushed.")

    def push_one(service: str) -> None:
        image = wanted[service]
        located = current().client.images.locate_build(service, image)
        if not located.node_id:
            raise CliError(f"No node has the image {image}; 'swarm-cli build' builds it.")
        current().client.registries.publish(service, image, located.digest, located.node_id)
        echo(f"Pushed {image}")

    each(list(wanted), "push", push_one)


@click.command()
@some_services
@project_options
@reading_options
@wide_option
def images(services: tuple[str, ...], project: ProjectChoice) -> None:
    """List the images of the project's services, and where they are."""
    try:
        deployed = meant_services(project, services)
    except ComposeError as error:
        if project.files or any(Path(name).exists() for name in DEFAULT_FILES):
            raise
        raise CliError(f"{error} 'swarm-cli image ls' lists all images of the nodes.") from error
    if not deployed:
        return
    listed, rows = [], []
    with suppress(DeniedError):  # then the column of nodes stays empty
        listed = current().client.images.list()
    table = Table([*map(Column, ("SERVICE", "IMAGE", "DIGEST")), Column("NODES", may_wrap=True), Column("REGISTRY")])
    for service in deployed.values():
        container = service.spec.task.container
        digest = pinned_digest(container.image, container.image_pin)
        names = {listed_name(local_name(container)), spare_name(local_name(container)), digest} - {""}
        nodes = [node.node for node in listed if any(names.intersection(all_names(copy)) for copy in node.images)]
        name, word = name_of(service), registry_word(present_check(service))
        rows.append({"service": name, "image": container.image, "digest": digest, "nodes": nodes, "registry": word})
        table.add(name, container.image, digest.partition(":")[2][:12], ", ".join(nodes), word)
    current().show({"images": rows}, lambda: table)


def _refuse_images(services: Sequence[str], instead: str) -> None:
    """`docker pull` and `docker push` take images; no service has a tag or a registry in its name."""
    for name in services:
        if ":" in name or "/" in name:
            raise click.UsageError(f"{name} is an image, not a service of a compose file. {instead}")


def _none_of(services: Sequence[str]) -> str:
    return "No service that you named" if services else "No service"


def _loaded(project: ProjectChoice, services: Sequence[str]) -> Project:
    loaded = project.load(services, is_for_convert=True)
    return selected(loaded, services, with_dependencies=False) if services else loaded


def _converted(project: ProjectChoice, services: Sequence[str]) -> Conversion:
    loaded = _loaded(project, services)
    return convert(loaded, loaded.name)
