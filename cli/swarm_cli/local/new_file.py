"""New files that a user named."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from swarm_api.files.atomic_file import replacing

from swarm_cli.errors import CliError, InputError


@contextlib.contextmanager
def new_file(path: Path, *, force: bool | None = None) -> Iterator[IO[bytes]]:
    """A file to write to, which takes its name, durably, when the block ends well (`atomic_file.replacing`).

    CliError when it cannot be written, or when the name is taken and not `force`; None: the command has no `--force`.
    """
    _refuse_taken(path, force=force)
    try:
        with replacing(path) as file:
            yield file
            _refuse_taken(path, force=force)  # writing takes a while
    except OSError as error:
        raise CliError(f"{path} cannot be written: {error.strerror or error}; nothing was left there.") from error


def _refuse_taken(path: Path, *, force: bool | None) -> None:
    if path.is_dir():
        raise InputError(f"{path} is a folder: name a file.")
    if path.exists() and not force:
        remedy = "choose another name" if force is None else "choose another name, or replace it with --force"
        raise CliError(f"{path} exists already: {remedy}.")
