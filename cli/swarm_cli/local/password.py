"""A user's password and a backup's passphrase: typed without an echo, or given by a script."""

import os
import sys
from collections.abc import Callable
from typing import Any, TypeVar

import click
from swarm_api.defaults import MAX_PASSWORD_BYTES, MIN_PASSPHRASE_LENGTH
from swarm_api.files._stored_secrets import secret_bytes
from swarm_api.files.bounded_file import read_bounded

from swarm_cli.errors import InputError

VARIABLE = "RAFTSWARM_BACKUP_PASSPHRASE"
_MAX_PASSPHRASE_BYTES = 64 * 1024
_IS_EMPTY = "The passphrase is empty: a backup contains all secrets and the CA's key, so it needs one."
_Command = TypeVar("_Command", bound=Callable[..., Any])


def read_password(*, from_stdin: bool, is_new: bool = False, max_bytes: int = MAX_PASSWORD_BYTES) -> str:
    """The password; a new one is typed twice.  InputError when there is none."""
    not_usable = f"The password is too long, or not text: it can have up to {max_bytes} bytes of UTF-8."
    if from_stdin:
        try:
            found = secret_bytes(read_bounded("-", 4 * max_bytes))  # UTF-16 takes more bytes
        except OSError as error:
            raise InputError(not_usable) from error
    elif sys.stdin.isatty():
        typed: str = click.prompt("Password", hide_input=True, confirmation_prompt=is_new, err=True)
        found = typed.encode(errors="surrogateescape")
    else:
        raise InputError("There is no terminal to ask for the password: give it with --password-stdin.")
    if not found:
        raise InputError("The password is empty.")
    try:
        text = found.decode()
    except UnicodeDecodeError as error:
        raise InputError(not_usable) from error
    if len(found) > max_bytes:
        raise InputError(not_usable)
    return text


def passphrase_option(command: _Command) -> _Command:
    """`--passphrase-file FILE`."""
    return click.option(
        "--passphrase-file",
        metavar="FILE",
        help=f"Read the passphrase from a file. Default: ${VARIABLE}, or a prompt.",
    )(command)


def read_passphrase(file: str | None, *, is_new: bool) -> bytes:
    """The passphrase; a new one is typed twice.  InputError when there is none, or a new one is short."""
    given = _given_passphrase(file, is_new=is_new)
    found = _as_typed(given)
    if not found:
        raise InputError(_IS_EMPTY)
    # Blanks count towards the length, so that no passphrase of an existing script becomes too short.
    counted = given if file is None else secret_bytes(given)
    if is_new and len(counted.decode(errors="replace")) < MIN_PASSPHRASE_LENGTH:
        raise InputError(
            f"The passphrase is too short: a backup contains all secrets and the CA's key, so it needs at least "
            f"{MIN_PASSPHRASE_LENGTH} characters."
        )
    return found


def passphrases_to_try(file: str | None) -> list[bytes]:
    """Return the passphrase of an existing backup, and then what earlier releases made of the same input."""
    given = _given_passphrase(file, is_new=False)
    forms = [_as_typed(given)]
    if file is None:
        forms.append(given)
    else:
        forms.append(secret_bytes(given))  # 0.3 kept blanks
        forms.append(given.removesuffix(b"\n").removesuffix(b"\r"))  # 0.1 and 0.2 also kept the file's encoding
    if not any(forms):
        raise InputError(_IS_EMPTY)
    return list(dict.fromkeys(filter(None, forms)))


def _given_passphrase(file: str | None, *, is_new: bool) -> bytes:
    if file is not None:
        return _passphrase_file(file)
    if VARIABLE in os.environ:
        return os.fsencode(os.environ[VARIABLE])
    if not sys.stdin.isatty():
        raise InputError(f"There is no terminal to ask for the passphrase: give --passphrase-file, or set {VARIABLE}.")
    text: str = click.prompt("Passphrase of the backup", hide_input=True, confirmation_prompt=is_new, err=True)
    return text.encode(errors="surrogateescape")


def _as_typed(given: bytes) -> bytes:
    """Return UTF-8 without blanks around it, as restic reads a password file. What is not text keeps its bytes."""
    found = secret_bytes(given)
    try:
        return found.decode().strip().encode()
    except UnicodeDecodeError:
        return found


def _passphrase_file(file: str) -> bytes:
    try:
        return read_bounded(file, _MAX_PASSPHRASE_BYTES)
    except OSError as error:
        raise InputError(f"The passphrase file {file} cannot be read: {error.strerror}.") from error
