"""The last lines of the tasks that made a command fail: a CI job keeps nothing but the command's output."""

import contextlib
import threading
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING

from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.containers_pb2 import LogSelection

from swarm_cli.render.output import echo

if TYPE_CHECKING:
    from swarm_api.client.log_merge import LogLine

_MAX_TASKS = 3
_MAX_LINES = 50  # a stack trace and the fields of a database's error follow the message
_MAX_LINE_LENGTH = 500
_TIMEOUT_S = 10.0


@contextlib.contextmanager
def last_lines_on_failure(client: Client) -> Iterator[None]:
    """Print to standard error the end of the logs that an error refers to, if they can be read."""
    try:
        yield
    except ClientError as error:
        for task_id in error.log_task_ids[:_MAX_TASKS]:
            lines = _read(client, task_id)
            is_quoted = len(lines) == 1 and f": {lines[0].text.decode(errors='replace').strip()}" in str(error)
            if lines and not is_quoted:
                _print(lines)
        raise


def _read(client: Client, task_id: str) -> list["LogLine"]:
    """Return what comes in time. Neither a refusal nor an engine that hangs may hide the command's own error."""
    from swarm_api.client.log_merge import LogOptions  # a command that succeeds needs nothing for logs

    lines: list[LogLine] = []

    def collect() -> None:
        with contextlib.suppress(ClientError):
            lines.extend(chain.from_iterable(client.logs(LogSelection(tasks=[task_id]), LogOptions(tail=_MAX_LINES))))

    reader = threading.Thread(target=collect, name="last lines", daemon=True)
    reader.start()
    reader.join(_TIMEOUT_S)
    return lines[-_MAX_LINES:]


def _print(lines: list["LogLine"]) -> None:
    from swarm_api.client.log_merge import name_of

    from swarm_cli.render.logs import without_colours

    source = lines[0].source
    echo(f"Last lines of {name_of(source)} ('swarm-cli task logs {source.id}' shows all):", err=True)
    for line in lines:
        text = without_colours(line.text.decode(errors="replace"))
        ellipsis = "..." if len(text) > _MAX_LINE_LENGTH else ""
        echo(f"  | {text[:_MAX_LINE_LENGTH]}{ellipsis}", err=True)
