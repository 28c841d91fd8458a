"""`compose up` and `compose run`: both send the compose file to the managers."""

from functools import partial
from typing import Any

import click
from swarm_api.compose.selection import selected, with_settings
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.naming import name_in_stack

from swarm_cli.actions.attached_project import AttachedProject, Ending
from swarm_cli.actions.deploy import deploy
from swarm_cli.actions.wait import Wait
from swarm_cli.commands import exec as processes
from swarm_cli.commands.compose.variants import call, enter_project, env_option, variant, wait_timeout_option
from swarm_cli.commands.project import refuse_on_windows
from swarm_cli.commands.project_running import change_project
from swarm_cli.commands.up import up
from swarm_cli.flags.common import registry_auth_option
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.project import chosen_project, grace_option
from swarm_cli.render.logs import LogStyle
from swarm_cli.session import current

_pull_option = click.option(
    "--pull",
    type=click.Choice(["always", "missing", "never", "policy"]),
    callback=lambda _ctx, _param, value: None if value == "policy" else value,
    help="When to pull images. Default: as the compose file says.",
)


@variant(up, without=["pull", "detach", "must_wait", "timeout_s"])
@_pull_option
@click.option("--detach", "-d", is_flag=True, help="Return when the services have started, and follow no logs.")
@click.option("--wait", "must_wait", is_flag=True, help="Return when the services run and are healthy.")
@wait_timeout_option
@grace_option
@click.option("--abort-on-container-exit", "on_exit", is_flag=True, help="Stop all services when a container exits.")
@click.option("--abort-on-container-failure", "on_failure", is_flag=True, help="Stop all services when one fails.")
@click.option("--exit-code-from", metavar="SERVICE", help="Stop when a container exits; exit with this service's code.")
@click.option("--attach", multiple=True, metavar="SERVICE", help="Follow the logs of only this service.")
@click.option("--no-attach", multiple=True, metavar="SERVICE", help="Do not follow the logs of this service.")
@click.option("--attach-dependencies", is_flag=True, help="Also follow the logs of the named services' dependencies.")
@click.option("--no-log-prefix", is_flag=True, help="Do not prefix lines with the task name.")
@click.option("--timestamps", is_flag=True, help="Show timestamps.")
@registry_auth_option
def up_(
    grace_s: int | None,
    on_exit: bool,
    on_failure: bool,
    exit_code_from: str | None,
    attach: tuple[str, ...],
    no_attach: tuple[str, ...],
    attach_dependencies: bool,
    no_log_prefix: bool,
    timestamps: bool,
    **arguments: Any,
) -> int:
    """Deploy the compose file, and follow the logs.

    With -d, return when every replica has started the new release. That fails if a dependency, a pull or a login fails.
    A release that starts and then crashes gives a warning; --wait fails for it. Ctrl-C only detaches.
    """
    services, is_attached = arguments["services"], not (arguments["detach"] or arguments["must_wait"])
    aborts = bool(on_exit or on_failure or exit_code_from)
    if not is_attached and (aborts or attach or attach_dependencies):
        raise click.UsageError(
            "-d and --wait follow no containers; leave out --abort-on, --exit-code-from and --attach"
        )
    if named := [*attach, *no_attach, *filter(None, [exit_code_from])]:
        loaded = chosen_project().load(services)
        started = selected(loaded, services, with_dependencies=not arguments["no_deps"]) if services else loaded
        selected(started, [name for name in named if name not in no_attach], with_dependencies=False)
    settings = DeployStackRequest(as_compose=True)
    if grace_s is not None:
        settings.stop_grace_period.FromSeconds(grace_s)
    arguments["no_deps"] &= bool(services)
    response = call(up, **arguments, as_compose=settings)
    if not is_attached or arguments["dry_run"]:
        return 0
    full_name = partial(name_in_stack, enter_project())
    shown = attach or (() if attach_dependencies else services)
    attached = AttachedProject(current(), response, LogStyle(prefix=not no_log_prefix, timestamps=timestamps))
    attached.follow_logs(only=set(map(full_name, shown)), without=set(map(full_name, no_attach)))
    ending = Ending(
        aborts, only_failures=on_failure and not on_exit, code_from=full_name(exit_code_from) if exit_code_from else ""
    )
    code = attached.wait(ending, arguments["timeout_s"])
    if aborts:
        change_project("stop", services, chosen_project(), Wait(), grace_s=grace_s, as_compose=True)
    return code


@variant(processes.run, without=["env"])
@env_option
@click.option("--build", is_flag=True, help="Build the images first. Default: only missing images.")
@_pull_option
@click.option("--no-deps", is_flag=True, help="Do not start the service's dependencies.")
@click.option("--remove-orphans", "prune", is_flag=True, help="Remove services that are no longer in the compose file.")
@click.option("--interactive", "-i", is_flag=True, expose_value=False, help="Pass standard input, as by default.")
@click.option(
    "--tty", "-t", is_flag=True, expose_value=False, help="Allocate a pseudo-TTY if there is one, as by default."
)
@click.option("--no-stdin", is_flag=True, help="Do not read standard input.")
@click.option("--quiet", "-q", is_flag=True, help="Suppress progress output.")
@registry_auth_option
@mount_changes_option
def run_(
    service: str,
    build: bool,
    pull: str | None,
    no_deps: bool,
    prune: bool,
    quiet: bool,
    with_registry_auth: bool,
    allow_mount_changes: bool,
    **arguments: Any,
) -> int:
    """Run a command in a new task, with the service as the file has it.

    Missing images are built, and dependencies that do not run are started. The task has the service's volumes, but
    none of its traffic. No service that runs is changed. The task is removed when the command exits.
    """
    refuse_on_windows()
    loaded = with_settings(
        chosen_project().load([service], is_for_convert=True), {}, None if pull == "always" else pull
    )
    loaded = selected(loaded, [service], with_dependencies=not no_deps)
    current().stack = loaded.name
    if arguments["entrypoint"] == []:
        arguments["entrypoint"] = [""]  # how the engine is told to drop that of the image

    def make_job(start: RunStart) -> str:
        settings = DeployStackRequest(as_compose=True)
        asked = settings.one_off
        asked.service = name_in_stack(loaded.name, service)
        asked.user, asked.working_dir = start.user, start.working_dir
        asked.command.extend(start.command)
        asked.entrypoint.extend(start.entrypoint)
        asked.env.extend(start.env)
        asked.stdin, asked.tty = start.stdin, start.HasField("terminal")
        return deploy(
            current(),
            loaded,
            loaded.name,
            Wait(quiet=quiet),
            prune=prune,
            build=build or None,
            pull=pull == "always",
            allow_mount_changes=allow_mount_changes,
            with_registry_auth=with_registry_auth,
            settings=settings,
        ).job_id

    return int(call(processes.run, service=service, **arguments, make_job=make_job))
