"""`compose up`: the deploy of `up`, after which it waits or follows the logs as docker compose does."""

from functools import partial
from typing import Any

import click
from swarm_api.compose.selection import selected
from swarm_api.naming import name_in_stack

from swarm_cli.actions.attached_project import AttachedProject, Ending
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.project_running import change_project
from swarm_cli.commands.up import bring_up, up_options
from swarm_cli.flags.param_type import SECONDS
from swarm_cli.flags.project import grace_option
from swarm_cli.render.logs import LogStyle
from swarm_cli.session import current


@click.command()
@up_options
@click.option("--quiet", "-q", is_flag=True, help="Suppress progress output.")
@click.option(
    "--wait-timeout", "timeout_s", type=SECONDS, default=0, help="Time to wait before failing. Default: no limit."
)
@grace_option
@click.option("--abort-on-container-exit", "on_exit", is_flag=True, help="Stop all services when a container exits.")
@click.option("--abort-on-container-failure", "on_failure", is_flag=True, help="Stop all services when one fails.")
@click.option("--exit-code-from", metavar="SERVICE", help="Stop when a container exits; exit with this service's code.")
@click.option("--attach", multiple=True, metavar="SERVICE", help="Follow the logs of only this service.")
@click.option("--no-attach", multiple=True, metavar="SERVICE", help="Do not follow the logs of this service.")
@click.option("--attach-dependencies", is_flag=True, help="Also follow the logs of the named services' dependencies.")
@click.option("--no-log-prefix", is_flag=True, help="Do not prefix lines with the task name.")
@click.option("--timestamps", is_flag=True, help="Show timestamps.")
def up(
    detach: bool,
    must_wait: bool,
    quiet: bool,
    timeout_s: float,
    on_exit: bool,
    on_failure: bool,
    exit_code_from: str | None,
    attach: tuple[str, ...],
    no_attach: tuple[str, ...],
    attach_dependencies: bool,
    no_log_prefix: bool,
    timestamps: bool,
    **options: Any,
) -> int:
    """Deploy the compose file, and follow the logs.

    With -d, return when new services have started, and updates of running ones have worked. That fails if an update, a
    dependency, a pull or a login fails. A new service that crashes gives a warning; --wait fails for it. Ctrl-C only
    detaches.
    """
    project, services = options["project"], options["services"]
    is_attached = not (detach or must_wait)
    aborts = bool(on_exit or on_failure or exit_code_from)
    if not is_attached and (aborts or attach or attach_dependencies):
        raise click.UsageError(
            "-d and --wait follow no containers; leave out --abort-on, --exit-code-from and --attach"
        )
    if named := [*attach, *no_attach, *filter(None, [exit_code_from])]:
        loaded = project.load(services)
        started = selected(loaded, services, with_dependencies=not options["no_deps"]) if services else loaded
        selected(started, [name for name in named if name not in no_attach], with_dependencies=False)
    wait = Wait(is_attached, quiet, timeout_s, until="working" if must_wait else "started")
    response = bring_up(wait, **options)  # if it is attached, it waits below, while it follows the logs
    if not is_attached or options["dry_run"]:
        return 0
    full_name = partial(name_in_stack, current().stack or "")
    shown = attach or (() if attach_dependencies else services)
    attached = AttachedProject(current(), response, LogStyle(prefix=not no_log_prefix, timestamps=timestamps))
    attached.follow_logs(only=set(map(full_name, shown)), without=set(map(full_name, no_attach)))
    ending = Ending(
        aborts, only_failures=on_failure and not on_exit, code_from=full_name(exit_code_from) if exit_code_from else ""
    )
    code = attached.wait(ending, timeout_s)
    if aborts:
        change_project("stop", services, project, Wait(), grace_s=options["grace_s"])
    return code
