"""The passphrase of a backup: from a file, from the environment, or typed without an echo."""

import os
import sys
from collections.abc import Callable
from typing import Any, TypeVar

import click
from swarm_api.files.bounded_file import read_bounded

from swarm_cli.errors import InputError

VARIABLE = "RAFTSWARM_BACKUP_PASSPHRASE"
MIN_LENGTH = 12  # a stolen backup can be tried without limit
_LONGEST_BYTES = 64 * 1024
_Command = TypeVar("_Command", bound=Callable[..., Any])


def passphrase_option(command: _Command) -> _Command:
    """`--passphrase-file FILE`."""
    return click.option(
        "--passphrase-file",
        metavar="FILE",
        help=f"Read the passphrase from a file. Default: ${VARIABLE}, or a prompt.",
    )(command)


def read_passphrase(file: str | None, *, is_new: bool) -> bytes:
    """The passphrase; a new one is typed twice.  InputError when there is none, or a new one is short."""
    if file is not None:
        try:
            found = read_bounded(file, _LONGEST_BYTES).removesuffix(b"\n").removesuffix(b"\r")
        except OSError as error:
            raise InputError(f"The passphrase file {file} cannot be read: {error.strerror}.") from error
    elif VARIABLE in os.environ:
        found = os.fsencode(os.environ[VARIABLE])
    elif sys.stdin.isatty():
        text: str = click.prompt("Passphrase of the backup", hide_input=True, confirmation_prompt=is_new, err=True)
        found = text.encode(errors="surrogateescape")
    else:
        raise InputError(f"There is no terminal to ask for the passphrase: give --passphrase-file, or set {VARIABLE}.")
    if not found:
        raise InputError("The passphrase is empty: a backup contains all secrets and the CA's key, so it needs one.")
    if is_new and len(found.decode(errors="replace")) < MIN_LENGTH:
        raise InputError(
            f"The passphrase is too short: a backup contains all secrets and the CA's key, so it needs at least "
            f"{MIN_LENGTH} characters."
        )
    return found
