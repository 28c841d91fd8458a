"""Asking before something that cannot simply be undone."""

import sys
from collections.abc import Callable
from typing import Any, TypeVar

import click

from swarm_cli.errors import CliError

_Command = TypeVar("_Command", bound=Callable[..., Any])


def yes_option(command: _Command) -> _Command:
    """`--yes`."""
    return click.option("--yes", "-y", is_flag=True, help="Do not prompt for confirmation.")(command)


def ask(consequence: str, *, yes: bool) -> None:
    """Have the user confirm what will happen, unless `yes`.

    CliError when the answer is no, or when there is no terminal to ask on.
    """
    if yes:
        return
    if not sys.stdin.isatty():
        raise CliError(f"{consequence} Nothing was changed: confirm it with --yes.")
    if not click.confirm(f"{consequence} Continue?", err=True):
        raise CliError("Nothing was changed.")
