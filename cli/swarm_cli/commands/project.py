"""The commands of docker compose, such as `up`, `ps` and `down`: for the compose file of the working folder."""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any

import click
from swarm_api.client.errors import NotFoundError
from swarm_api.client.resources import make_filter
from swarm_api.compose import NoFileError
from swarm_api.compose.load import Project
from swarm_api.compose.selection import pulled, selected, with_settings
from swarm_api.containers_pb2 import LogSelection
from swarm_api.control_pb2 import StackChange
from swarm_api.defaults import MAX_STOP_TIMEOUT_S
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL, name_in_file, name_in_stack
from swarm_api.objects_pb2 import OBJECT_KIND_VOLUME, Service, Volume
from swarm_api.spec.modes import is_job, is_scaled_to_zero, is_stopped
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_over, is_wanted
from swarm_api.text.enums import from_label
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import PortConfig, TaskState

from swarm_cli.actions.deploy import deploy, remove
from swarm_cli.actions.process import names_in_project
from swarm_cli.actions.remove_images import pinned_images, remove_images
from swarm_cli.actions.scale import parse_targets, scale_one
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.actions.show_tasks import project_task_options, show_tasks, task_names
from swarm_cli.actions.volumes import remove_volume
from swarm_cli.actions.wait import Wait, name_if_down, wait_for, wait_until_stopped
from swarm_cli.commands.service_running import change, port_argument, show_ports
from swarm_cli.commands.stack import show_stacks, stack_services
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import (
    each,
    format_option,
    list_options,
    object_filter,
    removal_options,
    wait_limits,
    wait_options,
)
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.param_type import Number
from swarm_cli.flags.project import ProjectChoice, project_log_options, project_options
from swarm_cli.render.output import echo, warn
from swarm_cli.render.stacks import show_changes
from swarm_cli.render.volumes import volume_users
from swarm_cli.session import current

_grace_option = click.option(
    "--timeout",
    "-t",
    "grace_s",
    type=click.IntRange(0, MAX_STOP_TIMEOUT_S),
    metavar="SECONDS",
    help="Time to wait before killing the containers. Default: their stop_grace_period.",
)
local_option = click.option("--local", is_flag=True, help="Build with this machine's Docker instead of on a node.")
some_services = click.argument("services", nargs=-1, metavar="[SERVICE]...")


@click.command()
@some_services
@project_options
@click.option("--scale", "scales", multiple=True, metavar="SERVICE=N", help="Scale SERVICE to N tasks.")
@click.option("--no-deps", is_flag=True, help="Do not deploy the dependencies of the named services.")
@click.option("--force-recreate", is_flag=True, help="Replace the tasks even if nothing has changed.")
@click.option(
    "--pull",
    type=click.Choice(["always", "missing", "never"]),
    help="Image pull policy; 'always' replaces the tasks.",
)
@click.option(
    "--remove-orphans", "--prune", "prune", is_flag=True, help="Remove services that are no longer in the compose file."
)
@click.option("--dry-run", is_flag=True, help="Print the changes as 'stack plan' does, without making them.")
@click.option(
    "--build/--no-build",
    default=None,
    help="Build images before deploying. Default: only missing images.",
)
@local_option
@format_option
@click.option("--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for tasks to run.")
@click.option("--wait", "must_wait", is_flag=True, help="Wait until the tasks run and are healthy, even with --detach.")
@partial(wait_limits, timeout_flags=["--timeout", "--wait-timeout"])
@mount_changes_option
def up(
    allow_mount_changes: bool,
    services: tuple[str, ...],
    project: ProjectChoice,
    scales: tuple[str, ...],
    no_deps: bool,
    force_recreate: bool,
    pull: str | None,
    prune: bool,
    dry_run: bool,
    build: bool | None,
    local: bool,
    detach: bool,
    must_wait: bool,
    quiet: bool,
    timeout_s: float,
) -> None:
    """Deploy the compose file in this folder, and wait until its services run.

    With SERVICE, deploy only that service and its dependencies.
    """
    if no_deps and not services:
        raise click.UsageError("--no-deps needs the names of services")
    if local and build is False:
        raise click.UsageError("--local is for builds; leave out --no-build")
    loaded = with_settings(project.load(services, is_for_convert=True), dict(parse_targets(scales)), pull)
    if services:
        loaded = selected(loaded, services, with_dependencies=not no_deps)
    wait = Wait(detach and not must_wait, quiet, timeout_s)
    replace = set((services or loaded.services) if force_recreate else ())  # as in compose, not what those depend on
    if pull == "always":  # nodes pull only for new tasks
        replace.update(pulled(loaded))
    deploy(
        current(),
        loaded,
        loaded.name,
        wait,
        prune=prune,
        dry_run=dry_run,
        build=build,
        local=local,
        replace=replace,
        allow_mount_changes=allow_mount_changes,
    )


@click.command()
@some_services
@project_options
@click.option("--all", "-a", "show_all", is_flag=True, help="Include tasks that have ended and were replaced.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the tasks' services.")
@project_task_options
def ps(services: tuple[str, ...], project: ProjectChoice, show_all: bool, only_services: bool, **options: Any) -> None:
    """List the tasks of the compose project.

    SERVICE is a name in the compose file. Default: all services.
    """
    if only_services and current().format != "table":
        raise click.UsageError("--services prints only names; leave out --format")
    tasks = current().client.tasks.list(service_ids=[one.id for one in deployed_services(project, services)])
    shown = [task for task in tasks if show_all or is_wanted(task) or not is_over(task)]
    show_tasks(current(), shown, services_of=project.stack() if only_services else "", **options)


@click.command()
@click.option("--all", "-a", "show_all", is_flag=True, help="Include projects that were stopped.")
@list_options("name", "label")
def ls(show_all: bool, filters: dict[str, list[str]]) -> None:
    """List the compose projects in the cluster."""
    stopped, active = set(), set()
    for service in () if show_all else current().client.services.list(make_filter(labels={STACK_LABEL: ""})):
        spec = service.spec
        if is_stopped(spec):
            stopped.add(spec.annotations.labels[STACK_LABEL])
        elif _can_stop(spec):
            active.add(spec.annotations.labels[STACK_LABEL])
    show_stacks(filters, without=stopped - active)


@click.command()
@some_services
@project_log_options
@log_options
def logs(services: tuple[str, ...], project: ProjectChoice, **options: Any) -> None:
    """Print the logs of services, tasks or a compose project.

    SERVICE is a name in the compose file; without project options, it can also be any service or task, such as
    shop_web.2. Default: all services.
    """
    session = current()
    if not services:
        try:
            stack = project.stack()
        except NoFileError:
            raise InputError(
                "There is no compose file here; name a service, as in 'swarm-cli logs SERVICE', or a file with --file."
            ) from None
        show_logs(session, LogSelection(stack=stack), **options)
        return
    if project != ProjectChoice():
        session.stack = project.stack()
    show_logs(session, LogSelection(services=names_in_project(session, services)), **options)


@click.command()
@click.argument("targets", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@project_options
@wait_options
def scale(targets: tuple[str, ...], project: ProjectChoice, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale services of the compose project."""
    parsed = parse_targets(targets)
    found = deployed_services(project, [short for short, _ in parsed])
    ids = [scale_one(name_of(service), replicas).id for service, (_, replicas) in zip(found, parsed, strict=True)]
    wait_for(current(), ids, Wait(detach, quiet, timeout_s))


@click.command()
@some_services
@project_options
@_grace_option
@partial(wait_options, timeout_flag="--wait-timeout")
def stop(
    services: tuple[str, ...], project: ProjectChoice, grace_s: int | None, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Stop the tasks of the compose project until 'start' or 'up'.

    SERVICE is a name in the compose file. Default: all services.
    """
    ids = change(_stoppable(project, services), "stop", grace_s=grace_s)
    wait_until_stopped(current(), ids, Wait(detach, quiet, timeout_s and timeout_s + (grace_s or 0)))


@click.command()
@some_services
@project_options
@wait_options
def start(services: tuple[str, ...], project: ProjectChoice, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Start the stopped services of the compose project with their previous number of tasks.

    SERVICE is a name in the compose file; its dependencies are also started. Default: all services.
    """
    named = _stoppable(project, services)
    needed = _stopped_dependencies(project, named) if services else []
    wait_for(current(), change((*needed, *named), "start"), Wait(detach, quiet, timeout_s))


def _stopped_dependencies(project: ProjectChoice, names: Sequence[str]) -> list[str]:
    """The project's other services that these depend on, directly or not, and that were stopped; all by full name."""
    others = {name_of(one): one.spec for one in deployed_services(project, ())}
    left, stopped = [others.pop(name) for name in names if name in others], []
    while left:
        for dependency in left.pop().depends_on:
            if (spec := others.pop(dependency.service, None)) is not None:
                left.append(spec)
                if is_stopped(spec):
                    stopped.append(dependency.service)
    return stopped


@click.command()
@some_services
@project_options
@_grace_option
@partial(wait_options, timeout_flag="--wait-timeout")
def restart(
    services: tuple[str, ...], project: ProjectChoice, grace_s: int | None, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Replace all tasks of the compose project, a few at a time, and start stopped services.

    SERVICE is a name in the compose file. Default: all services.
    """
    found = deployed_services(project, services)
    ids = change(tuple(name_of(one) for one in found if is_stopped(one.spec)), "start")
    ids += change(tuple(name_of(one) for one in found if not is_stopped(one.spec)), "restart", grace_s=grace_s)
    wait_for(current(), ids, Wait(detach, quiet, timeout_s and timeout_s + (grace_s or 0)))


def _stoppable(project: ProjectChoice, services: Sequence[str]) -> tuple[str, ...]:
    """The full names of these services; of the whole project, those that can be stopped and started."""
    chosen = []
    for service in deployed_services(project, services):
        if services or _can_stop(service.spec):
            chosen.append(name_of(service))
        elif is_job(service.spec):
            warn(f"{name_of(service)} is a job, which runs to its end; it is left as it is.")
    return tuple(chosen)


def _can_stop(spec: ServiceSpec) -> bool:
    return spec.HasField("schedule") or not (is_job(spec) or is_scaled_to_zero(spec))


def deployed_services(project: ProjectChoice, names: Sequence[str]) -> list[Service]:
    """The project's services with these names in the compose file, or all; CliError when one is not deployed."""
    stack = project.stack()
    deployed = {
        name_of(one): one for one in stack_services(stack) if not one.pending_delete and not one.spec.task.one_off
    }
    wanted = [name_in_stack(stack, short) for short in names]
    _require(wanted, deployed, stack)
    if not deployed:
        raise CliError(f"The services of the stack {stack} are being removed; 'swarm-cli up' deploys them again.")
    return [deployed[name] for name in wanted or deployed]


def _require(names: Sequence[str], known: Collection[str], stack: str) -> None:
    for name in names:
        if name not in known:
            short = name_in_file(stack, name)
            hint = did_you_mean(name_in_file(stack, short), (name_in_file(stack, one) for one in known))
            raise CliError(f"There is no service {short!r}{hint or f' in the stack {stack}.'}")


@click.command()
@some_services
@project_options
@click.option("--signal", "-s", default="KILL", show_default=True, help="Signal to send, by name or number.")
def kill(services: tuple[str, ...], project: ProjectChoice, signal: str) -> None:
    """Send a signal to the tasks of the compose project.

    A task that exits is replaced according to its restart policy, unless 'stop' was used. SERVICE is a name in the
    compose file. Default: all services.
    """
    states = (TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING)
    _each_task(
        deployed_services(project, services),
        "signal",
        partial(current().client.containers.signal, signal=signal),
        states,
    )


@click.command()
@some_services
@project_options
def pause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Pause the tasks of the compose project until 'unpause'.

    Paused tasks receive no traffic. SERVICE is a name in the compose file. Default: all services.
    """
    _each_task(deployed_services(project, services), "pause", current().client.containers.pause)


@click.command()
@some_services
@project_options
def unpause(services: tuple[str, ...], project: ProjectChoice) -> None:
    """Unpause the tasks of the compose project.

    SERVICE is a name in the compose file. Default: all services.
    """
    _each_task(
        deployed_services(project, services), "unpause", partial(current().client.containers.pause, paused=False)
    )


def _each_task(
    services: Sequence[Service],
    what: str,
    act: Callable[[str], None],
    states: Collection[int] = (TaskState.TASK_STATE_RUNNING,),
) -> None:
    """Call `act` with the id of each of the services' tasks in these states, except on nodes that are down."""
    listed = current().client.tasks.list(service_ids=[one.id for one in services])
    chosen = [task for task in listed if task.status.state in states]
    lost = set(filter(partial(name_if_down, current()), {task.node_id for task in chosen}))
    names = task_names(current(), [task for task in chosen if task.node_id not in lost])
    ids: dict[str, list[str]] = {}  # during an update, two tasks may have the same name
    for task_id, name in names.items():
        ids.setdefault(name, []).append(task_id)
    if not ids:
        echo("No task runs.", err=True)

    def act_on(name: str) -> None:
        for task_id in ids[name]:
            act(task_id)
            echo(name)

    each(list(ids), what, act_on)


@click.command()
@click.argument("service")
@port_argument
@project_options
@click.option("--protocol", type=click.Choice(["tcp", "udp", "sctp"]), help="Protocol of the port. Default: tcp.")
@click.option("--index", type=Number(min=1), help="Index of the task if the service has multiple replicas.")
@format_option
def port(
    service: str, target: PortConfig | None, project: ProjectChoice, protocol: str | None, index: int | None
) -> None:
    """Print the public port of a service in the compose project."""
    if protocol is not None:
        if target is None:
            raise click.UsageError("--protocol needs a port")
        target.protocol = from_label(PortConfig.Protocol, protocol)
    show_ports(deployed_services(project, [service])[0], target, index)


@click.command()
@some_services
@project_options
@click.option("--volumes", "-v", "with_volumes", is_flag=True, help="Also delete the project's volumes and their data.")
@click.option(
    "--rmi",
    type=click.Choice(["local", "all"]),
    help="Also remove images; 'local' removes only built images without a custom name.",
)
@click.option("--remove-orphans", is_flag=True, help="Also remove services that are no longer in the compose file.")
@_grace_option
@partial(removal_options, timeout_flag="--wait-timeout")
def down(
    services: tuple[str, ...],
    project: ProjectChoice,
    with_volumes: bool,
    rmi: str | None,
    remove_orphans: bool,
    grace_s: int | None,
    detach: bool,
    timeout_s: float,
) -> None:
    """Remove everything that 'up' created, except volumes and images.

    With SERVICE, remove only that service, its dependents, and the objects that no other service uses. With
    --project-name and without --file, all services of the stack are removed.
    """
    if detach and (with_volumes or rmi):
        flag = "--volumes" if with_volumes else "--rmi"
        raise click.UsageError(f"{flag} waits until the containers have stopped; leave out --detach")
    has_file = bool(project.files or not project.name)
    loaded = project.load(services) if has_file or rmi else None
    stack = loaded.name if loaded else project.stack()
    members = current().client.services.of_stack(stack)
    deployed = {name_of(one): one.spec for one in members if not one.pending_delete}
    orphans = _orphans(loaded, deployed) if loaded and has_file else set()
    keep = (
        set(deployed) - _with_dependents(_full_names(stack, services, loaded, deployed), deployed)
        if services
        else orphans
    )
    if remove_orphans:
        keep -= orphans
    elif left := sorted(orphans & keep):
        warn(f"Not in the compose file, so not removed: {', '.join(left)}; 'down --remove-orphans' removes them.")
    pinned = pinned_images(current(), stack) if rmi else {}
    try:
        limit_s = timeout_s and timeout_s + (grace_s or 0)
        remove(current(), stack, detach=detach, timeout_s=limit_s, grace_s=grace_s, keep=keep)
    except NotFoundError:  # scripts begin with 'down'; and volumes may be left from before
        echo(f"The project {stack} is not deployed.", err=True)
    gone = {name_in_stack(stack, short) for short in services} | (set(deployed) - keep)
    if with_volumes:
        own = current().client.volumes.list(object_filter({"label": [f"{STACK_LABEL}={stack}"]}))
        staying = [deployed[name] for name in keep]
        chosen = [one for one in own if not services or _is_only_of(one, gone, staying)]
        each(list(map(name_of, chosen)), "removal", _remove_volume)
    if loaded and rmi:
        shorts = [short for short in loaded.services if not services or name_in_stack(stack, short) in gone]
        remove_images(current(), selected(loaded, shorts, with_dependencies=False), pinned, only_unnamed=rmi == "local")


def _orphans(project: Project, deployed: Mapping[str, ServiceSpec]) -> set[str]:
    """The names of the stack's services that the compose file does not have."""
    defined = {name_in_stack(project.name, short) for short in project.defined}
    return {name for name, spec in deployed.items() if not spec.task.one_off} - defined


def _full_names(stack: str, shorts: Sequence[str], project: Project | None, deployed: Collection[str]) -> set[str]:
    """The full names of services that the file or the cluster has; CliError for another."""
    known = {*deployed, *(name_in_stack(stack, short) for short in (project.defined if project else ()))}
    names = [name_in_stack(stack, short) for short in shorts]
    _require(names, known, stack)
    return set(names)


def _with_dependents(names: Collection[str], deployed: Mapping[str, ServiceSpec]) -> set[str]:
    """These services, and those that cannot start without one of them."""
    found = set(names)
    while more := {
        name
        for name, spec in deployed.items()
        if name not in found and any(one.service in found and not one.optional for one in spec.depends_on)
    }:
        found |= more
    return found


def _is_only_of(volume: Volume, services: Collection[str], staying: Sequence[ServiceSpec]) -> bool:
    """Whether these services have written the volume, and no other has, or mounts it."""
    users = volume_users(volume)
    is_mounted = any(mount.source == name_of(volume) for spec in staying for mount in spec.task.container.mounts)
    return bool(users) and users.issubset(services) and not is_mounted


def _remove_volume(name: str) -> None:
    remove_volume(current(), name)
    show_changes([StackChange(kind=OBJECT_KIND_VOLUME, name=name, action=StackChange.ACTION_REMOVED)])
