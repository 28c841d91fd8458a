"""Writing the contexts of this machine; swarm_api.client.access reads them."""

import json
import shutil
from dataclasses import astuple

from swarm_api.client.access import (
    CONTEXT_FILE,
    Context,
    Credentials,
    current_context,
    current_context_file,
)

from swarm_cli.errors import CliError

FILES = ("ca.crt", "client.crt", "client.key")  # in the order of the fields of Credentials


def store(made: Context, addresses: tuple[str, ...], credentials: Credentials) -> None:
    """Write a context's folder, 0700, its files 0600; of one that exists, replace the files."""
    from swarm_api.files.atomic_file import write_private

    is_new = not made.folder.exists()
    try:
        made.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, pem in zip(FILES, astuple(credentials), strict=True):
            write_private(made.folder / name, pem)
        write_private(made.folder / CONTEXT_FILE, f"managers = {json.dumps(list(addresses))}\n".encode())
    except OSError as error:
        if is_new:
            shutil.rmtree(made.folder, ignore_errors=True)
        raise CliError(f"The context cannot be written to {made.folder}: {error.strerror}.") from error


def choose(chosen: Context | None) -> None:
    """Set the current context, or unset it."""
    marker = current_context_file()
    if chosen is None:
        marker.unlink(missing_ok=True)
    else:
        marker.write_text(f"{chosen.name}\n")


def remove(one: Context) -> None:
    """Delete a context's folder; if it was the current one, there is none now."""
    shutil.rmtree(one.folder)
    if current_context() == one.name:
        choose(None)
