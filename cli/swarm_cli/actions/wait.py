"""Waiting for services, as `--detach`, `--quiet` and `--timeout` say."""

import contextlib
import sys
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass

import click
from click.core import ParameterSource
from swarm_api.objects_pb2 import Service

from swarm_cli.actions.last_lines import last_lines_on_failure
from swarm_cli.render.output import echo, note, warn
from swarm_cli.render.progress import progress
from swarm_cli.session import Session

STABLE_S = 0.5  # a container that exits immediately does not count as running


@dataclass(frozen=True, slots=True)
class Wait:
    """How a command waits."""

    detach: bool = False
    quiet: bool = False
    timeout_s: float = 0.0  #: 0: no limit
    until: str = ""  #: "started" or "working", as docker compose waits; by default, until converged


def wait_for(
    session: Session,
    service_ids: Sequence[str],
    wait: Wait,
    *,
    created: Container[str] = (),
    said: Container[str] = (),
) -> None:
    """Wait until the command's write has converged in all services; NotConvergedError after the timeout.

    A timeout that the user did not choose leaves out the time that new tasks have to listen. On a terminal it
    ends early if a service cannot start; a script may be removing the cause meanwhile. It does not limit the waits of
    docker compose. The anonymous volumes of the `created` services are named. Warnings in `said` are left out.
    """
    if wait.detach or not service_ids:
        return
    is_quiet = wait.quiet or session.format != "table"
    is_limited = wait.timeout_s and not (wait.until and _has_default_timeout())
    with goes_on_when_interrupted(), last_lines_on_failure(session.client), progress(quiet=is_quiet) as shown:
        services = session.client.wait_converged(
            [Service(id=service_id) for service_id in service_ids],
            timeout_s=wait.timeout_s if is_limited else None,
            stable_s=STABLE_S,
            on_progress=shown.show,
            since_version=session.client.written_version,
            after_proofs=_has_default_timeout(),
            until_dead_end=_has_default_timeout() and sys.stdin is not None and sys.stdin.isatty() and not wait.until,
            until=wait.until,
        )
    for service in services:
        if service.since_start:
            warn(f"{service.name}: {service.since_start.rstrip('.')}. See 'swarm-cli service ps {service.name}'.")
        if service.paused:
            warn(f"{service}; 'swarm-cli unpause' resumes it.")
        for sentence in service.folder_warnings:
            if sentence not in said:
                warn(sentence)
        if service.anonymous_targets and service.service_id in created and not wait.quiet:
            note(
                f"{service.name} has an anonymous volume at {', '.join(service.anonymous_targets)}. A replica that "
                "writes there keeps its data and stays on its node."
            )


@contextlib.contextmanager
def goes_on_when_interrupted() -> Iterator[None]:
    """While this command only waits: say after Ctrl-C that what it waits for continues."""
    try:
        yield
    except KeyboardInterrupt:
        echo("\nInterrupted; what was started continues in the background.", err=True)
        raise


def wait_until_stopped(session: Session, service_ids: Sequence[str], wait: Wait) -> None:
    """Wait until no containers of the services' tasks are left running; NotConvergedError after the timeout.

    A timeout that the user did not choose begins after the grace periods, however long the chain of dependencies.
    A node that is down cannot be waited for; a warning names it.
    """
    if wait.detach or not service_ids:
        return
    is_default = _has_default_timeout()
    with goes_on_when_interrupted():
        down = session.client.wait_stopped(service_ids, timeout_s=wait.timeout_s or None, after_grace=is_default)
    for name in down:
        warn(f"Node {name} is down; containers that still run there are stopped when it returns.")


def _has_default_timeout() -> bool:
    context = click.get_current_context(silent=True)
    return context is not None and context.get_parameter_source("timeout_s") is ParameterSource.DEFAULT
