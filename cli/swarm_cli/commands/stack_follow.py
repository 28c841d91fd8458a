"""`swarm-cli stack follow`, `sync` and `unfollow`: the cluster deploys each new commit of a branch."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click
from click.core import ParameterSource
from swarm_api.client._polling import poll
from swarm_api.client.errors import NotConvergedError, NotFoundError
from swarm_api.compose.variables import read_env_file
from swarm_api.defaults import MAX_PREVIEWS, PREVIEWS
from swarm_api.follow_state_pb2 import PreviewSpec
from swarm_api.stack_follows_pb2 import FollowChange, FollowStatus

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted, wait_for
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import format_option, wait_options
from swarm_cli.flags.object_names import STACK
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.render.document import print_document
from swarm_cli.render.follows import follow_table, preview_table
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current

_UNDER_WAY = (FollowStatus.STATE_CHECKING, FollowStatus.STATE_DEPLOYING, FollowStatus.STATE_UPDATING)


@click.command("follow")
@click.argument("name", type=STACK, metavar="STACK")
@click.argument("url", metavar="[URL]", required=False)
@click.option("--branch", default="", metavar="BRANCH", help="Branch to deploy. Default: the repository's HEAD.")
@click.option("--branches", metavar="PATTERN", help="Make a preview of each such branch, as in 'preview/*'.")
@click.option("--limit", type=click.IntRange(1, MAX_PREVIEWS), help=f"Most previews at a time. Default: {PREVIEWS}.")
@click.option(
    "--allow",
    multiple=True,
    metavar="KIND:NAME[:rw]",
    help="Let previews use a secret, config, network, volume or folder. Replaces all that was allowed.",
)
@click.option("--path", default="", metavar="PATH", help="Compose file or its folder, within the repository.")
@click.option("--env", "-e", multiple=True, metavar="KEY=VALUE", help="Set a variable for the compose file.")
@click.option("--env-file", "env_files", multiple=True, metavar="FILE", help="Read such variables from a file.")
@click.option("--env-rm", multiple=True, metavar="KEY", help="Remove a variable.")
@click.option("--secret", default="", metavar="SECRET", help="Secret with an ssh private key, a token or user:token.")
@click.option("--host-key", "host_keys", multiple=True, metavar="LINE", help="The ssh server's line of known_hosts.")
@click.option("--overwrite", is_flag=True, help="Replace a deploy by hand, drop settings, or approve the commit.")
@yes_option
@format_option
@wait_options
def follow(
    name: str,
    url: str | None,
    branch: str,
    path: str,
    env: tuple[str, ...],
    env_files: tuple[str, ...],
    secret: str,
    host_keys: tuple[str, ...],
    overwrite: bool,
    yes: bool,
    detach: bool,
    quiet: bool,
    timeout_s: float,
    env_rm: tuple[str, ...] = (),
    branches: str | None = None,
    limit: int | None = None,
    allow: tuple[str, ...] = (),
) -> None:
    """Deploy each new commit of a git repository.

    The cluster reads the branch every minute, and deploys its head as 'up --build' would, with your rights. The URL is
    one of https or ssh. With a URL, the command replaces all settings. Without one, it changes only those that you
    give. If you give none, it shows the settings, the state and the log of the last attempt.

    The command waits until the services of the first commit run.

    With --branches, each matching branch becomes the stack STACK-LABEL, with the variable RAFTSWARM_BRANCH. When the
    branch is gone, that stack is removed with its volumes. The command then waits only until the branches are listed.
    """
    if branches == "":
        raise InputError("The pattern of --branches is empty; give one such as 'preview/*'.")
    previews = PreviewSpec(branches=branches or "", limit=limit or 0, allowed=allow)
    variables = _variables(env_files, env)
    if url is None:
        change = FollowChange(
            branch=_if_given("branch", branch),
            path=_if_given("path", path),
            secret=_if_given("secret", secret),
            host_keys="\n".join(host_keys) or None,
            variables=variables,
            remove_variables=env_rm,
            previews=previews if previews.ListFields() else None,
        )
        if change.ListFields() or env_files or overwrite:
            _change(name, change, Wait(detach, quiet, timeout_s), overwrite=overwrite)
        else:
            _show(name)
        return
    if env_rm:
        raise InputError("With a URL, all settings are replaced; leave it out to use --env-rm.")
    pinned = "\n".join(host_keys) or _confirmed_host_keys(name, url, yes=yes)
    warnings = current().client.follows.follow(
        name,
        url,
        branch=branch,
        path=path,
        variables=variables,
        secret=secret,
        host_keys=pinned,
        overwrite=overwrite,
        branches=previews.branches,
        limit=previews.limit,
        allow=allow,
    )
    for warning in warnings:
        warn(warning)
    _wait(name, Wait(detach, quiet, timeout_s))


@click.command("sync")
@click.argument("name", type=STACK, metavar="STACK")
@click.option("--resume", is_flag=True, help="Follow again after a stop or a rollback, and so undo that.")
@format_option
@wait_options
def sync(name: str, resume: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Deploy the head of a followed branch now.

    It also tries a failed commit again. The command waits until the services run.
    """
    current().client.follows.sync(name, resume=resume)
    _wait(name, Wait(detach, quiet, timeout_s))


@click.command("unfollow")
@click.argument("name", type=STACK, metavar="STACK")
def unfollow(name: str) -> None:
    """Stop following a repository.

    The stack keeps running. So do all previews, which become plain stacks.
    """
    follows = current().client.follows
    previews = follows.get(name).previews
    follows.unfollow(name)
    echo(name)
    if kept := [preview.stack for preview in previews if preview.has_stack]:
        warn(f"These keep running: {', '.join(kept)}; 'swarm-cli -p STACK down --volumes' removes one with its data.")


def _if_given(option: str, value: str) -> str | None:
    return None if click.get_current_context().get_parameter_source(option) is ParameterSource.DEFAULT else value


def _change(name: str, change: FollowChange, wait: Wait, *, overwrite: bool) -> None:
    follows = current().client.follows
    for warning in follows.change(name, change, overwrite=overwrite):
        warn(warning)
    if follows.get(name).state != FollowStatus.STATE_SUSPENDED:
        _wait(name, wait)


def _show(name: str) -> None:
    session = current()
    status = session.client.follows.get(name)
    session.show(status, lambda: follow_table(status))
    if session.format == "table":
        _show_previews(status)
    if session.format == "table" and status.follow.attempt.log:
        echo()
        echo(status.follow.attempt.log.rstrip("\n"))


def _show_previews(status: FollowStatus) -> None:
    if status.previews or status.follow.skipped:
        echo()
        current().show(status, lambda: preview_table(status))


def _variables(env_files: Sequence[str], assignments: Sequence[str]) -> dict[str, str]:
    """Return the variables of the files, read as `up --env-file` does, and then those of the flags."""
    variables: dict[str, str] = {}
    for file in env_files:
        read = read_env_file(Path(file), os.environ.get, variables, warn=warn)
        variables.update({key: value for key, value in read.items() if value is not None})
    for assignment in assignments:
        key, equals, value = assignment.partition("=")
        if not equals and key not in os.environ:
            raise InputError(f"The variable {key!r} has no value here; give it as {key}=VALUE.")
        variables[key] = value if equals else os.environ[key]
    return variables


def _confirmed_host_keys(name: str, url: str, *, yes: bool) -> str:
    """Return the keys of a new ssh server once the user has accepted them. Those that are pinned stay."""
    follows = current().client.follows
    with suppress(NotFoundError):
        if follows.get(name).follow.spec.url == url:
            return ""
    shown = follows.scan_host_keys(url)
    if shown.host_keys:
        fingerprints = ", ".join(shown.fingerprints)
        ask(f"The cluster will trust the server of {url} by these host keys: {fingerprints}.", yes=yes)
        if yes:
            echo(f"Trusting the host keys {fingerprints}.", err=True)
    return shown.host_keys


def _wait(name: str, wait: Wait) -> None:
    """Print the log of the attempt that was asked for, and wait for the verdict on its commit."""
    if wait.detach:
        return
    session = current()
    follows, is_quiet = session.client.follows, wait.quiet or session.format != "table"
    with goes_on_when_interrupted():
        status = follows.wait(name, lambda text: None if is_quiet else echo(text, nl=False))
        if status.state == FollowStatus.STATE_UPDATING and not is_quiet:
            echo(status.reason)
        later = poll(lambda: follows.get(name), wait.timeout_s or None, patient=session.client.connection)
        while status.state in _UNDER_WAY and (newer := next(later, None)) is not None:
            status = newer
    # The state says nothing of a service that has broken since its revision.
    if status.state == FollowStatus.STATE_CURRENT and not status.follow.spec.HasField("previews"):
        wait_for(session, [service.id for service in session.client.services.of_stack(name)], wait)
    if session.format != "table":
        print_document(status, session.format)
    if status.state in _UNDER_WAY:
        raise NotConvergedError(f"{status.reason} That goes on; 'swarm-cli stack follow {name}' shows how it ends.")
    if status.state != FollowStatus.STATE_CURRENT:
        raise CliError(f"{status.reason} To go on, {status.remedy.cli}.")
    if not is_quiet:
        echo(status.reason)
        _show_previews(status)
