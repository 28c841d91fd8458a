"""A user's password: typed without an echo, or from standard input."""

import sys

import click
from swarm_api.defaults import MAX_PASSWORD_BYTES
from swarm_api.files.bounded_file import read_bounded

from swarm_cli.errors import InputError


def read_password(*, from_stdin: bool, is_new: bool = False, max_bytes: int = MAX_PASSWORD_BYTES) -> str:
    """The password; a new one is typed twice.  InputError when there is none."""
    not_usable = f"The password is too long, or not text: it can have up to {max_bytes} bytes of UTF-8."
    if from_stdin:
        try:
            found = read_bounded("-", max_bytes + len("\r\n")).removesuffix(b"\n").removesuffix(b"\r")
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
