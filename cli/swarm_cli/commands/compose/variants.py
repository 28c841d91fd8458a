"""Makes a command of `compose` from a short one, and finds the services that it means."""

import os
from collections.abc import Callable, Collection, Sequence
from typing import Any

import click
from swarm_api.compose.selection import selected
from swarm_api.kinds import name_of
from swarm_api.naming import name_in_file
from swarm_api.objects_pb2 import Service

from swarm_cli.commands.exec import named_variable
from swarm_cli.flags.param_type import SECONDS, Number, ParamType
from swarm_cli.flags.project import chosen_project
from swarm_cli.session import current

_OF_PROJECT = ("files", "project_name", "profiles", "env_files")  # they stand before the command

index_option = click.option("--index", type=Number(1, 2**32), help="Number of the replica.")
wait_timeout_option = click.option(
    "--wait-timeout", "timeout_s", type=SECONDS, default=0, help="Time to wait before failing. Default: no limit."
)


def _with_values(_ctx: click.Context, _param: click.Parameter, given: tuple[str, ...]) -> tuple[str, ...]:
    """A KEY that has no value here is left out, so that it does not empty the service's own variable."""
    if all("=" in text for text in given):
        return given
    lookup = chosen_project().load().lookup if chosen_project().has_file else os.environ.get
    known = (text for text in given if "=" in text or lookup(text) is not None)
    return tuple(text if "=" in text else f"{text}={lookup(text)}" for text in known)


env_option = click.option(
    "--env",
    "-e",
    multiple=True,
    type=ParamType("key[=value]", named_variable),
    callback=_with_values,
    help="Set an environment variable; KEY alone takes its value from the shell or from .env.",
)


def variant(short: click.Command, *, without: Collection[str] = ()) -> Callable[[Callable[..., Any]], click.Command]:
    """Return a decorator that makes a command with the parameters of the short one, and its help by default."""

    def decorate(callback: Callable[..., Any]) -> click.Command:
        help_text = callback.__doc__ or short.help
        command = click.command(short.name, context_settings=short.context_settings, help=help_text)(callback)
        command.params[:0] = [param for param in short.params if param.name not in (*_OF_PROJECT, *without)]
        return command

    return decorate


def call(short: click.Command, /, **arguments: Any) -> Any:
    """Run the short command for the project of `compose`."""
    if any(param.name == "project_name" for param in short.params):
        arguments["project"] = chosen_project()
    assert short.callback is not None
    return short.callback(**arguments)


def enter_project() -> str:
    """Let the names of services mean only those of the project, and return its stack."""
    stack = current().stack = chosen_project().stack()
    return stack


def deployed(names: Sequence[str], *, only_active: bool = False) -> dict[str, Service]:
    """Return the deployed ones of these services, or of all, by their names in the file. Raises ComposeError."""
    loaded = chosen_project().load(names) if chosen_project().has_file and (names or only_active) else None
    stack = current().stack = loaded.name if loaded else chosen_project().unchecked_stack()
    members = (service for service in current().client.services.of_stack(stack) if not service.pending_delete)
    found = {name_in_file(stack, name_of(one)): one for one in members if not one.spec.task.one_off}
    absent = [name for name in names if name not in found]
    if loaded and absent:
        selected(loaded, absent, with_dependencies=False)  # a mistyped name is an error
    meant = names or (loaded.services if loaded else found)
    return {name: found[name] for name in sorted(meant) if name in found}


def replica(service: str, index: int | None) -> str:
    """Return the name of one replica, or of the service."""
    return service if index is None else f"{service}.{index}"
