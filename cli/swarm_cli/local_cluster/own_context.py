"""The context of the local cluster. A record in its folder tells it from a context that a user gave the same name."""

import json
import os
from dataclasses import asdict, dataclass, field
from pathlib import Path

from swarm_api.client import access
from swarm_api.client.access import CONTEXT_VARIABLE, MANAGERS_VARIABLE, TOKEN_VARIABLE, Context, Credentials
from swarm_api.client.errors import AccessError

from swarm_cli.errors import CliError
from swarm_cli.local import contexts
from swarm_cli.local_cluster import CONTEXT
from swarm_cli.local_cluster.engine import Engine
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


@dataclass
class Record:
    """What `cluster local up` knows of its context."""

    engine: str
    managers: list[str] = field(default_factory=list)  #: all addresses that it has ever given the context
    previous: str | None = None  #: the context that was current before


def context() -> Context:
    return access.context(CONTEXT)


def record_file() -> Path:
    return context().folder / "local-cluster.json"


def record() -> Record | None:
    """Return the record; None if there is no such context, or if it leads to another cluster."""
    try:
        found = Record(**json.loads(record_file().read_bytes()))
        return None if context().exists() and not set(context().managers) <= set(found.managers) else found
    except (OSError, ValueError, TypeError, AccessError):
        return None


def record_on(engine: Engine) -> Record | None:
    """Return the record; CliError if its cluster is on another engine."""
    found = record()
    if found and found.engine != engine.host:
        raise CliError(
            f"The local cluster is on the engine at {found.engine}, and 'docker' uses {engine.host}; set DOCKER_HOST "
            f"to the first, or forget that cluster with 'swarm-cli context rm {CONTEXT}'."
        )
    return found


def claim(engine: Engine) -> Record:
    """Return the record, or a new one; CliError if the name belongs to another context."""
    found = record_on(engine)
    if found is None and context().exists():
        raise CliError(
            f"A context named {CONTEXT} exists, and is not that of a local cluster; export it, import it under "
            f"another name, and remove it with 'swarm-cli context rm {CONTEXT}'."
        )
    return found or Record(engine.host)


def store(known: Record, managers: tuple[str, ...], credentials: Credentials) -> None:
    """Write the context and make it the current one."""
    from swarm_api.files.atomic_file import write_private

    current = access.current_context()
    known.managers = sorted({*known.managers, *managers})
    if current != CONTEXT:
        known.previous = current
    try:
        context().folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(record_file(), json.dumps(asdict(known)).encode())
    except OSError as error:
        raise CliError(f"The context cannot be written to {context().folder}: {error.strerror}.") from error
    contexts.store(context(), managers, credentials)
    if current != CONTEXT:
        contexts.choose(context())
        back = f"; 'swarm-cli context use {current}' goes back" if current else ""
        echo(f"The current context is now {CONTEXT}{back}.")


def warn_if_outranked(session: Session) -> None:
    """Warn of whatever sends commands elsewhere, although the context is the current one."""
    variables = [name for name in (TOKEN_VARIABLE, MANAGERS_VARIABLE) if os.environ.get(name)]
    if os.environ.get(CONTEXT_VARIABLE, "") not in ("", CONTEXT):
        variables.append(CONTEXT_VARIABLE)
    for name in variables:
        warn(f"{name} is set, so your commands may not reach the local cluster, but another one: unset it.")
    environ = {name: value for name, value in os.environ.items() if name not in variables}
    if access.find_access(state_dir=session.state_dir, run_dir=session.run_dir, environ=environ).context is None:
        warn(
            "This machine is a manager, so your commands reach its cluster and not the local one: set "
            f"{CONTEXT_VARIABLE}={CONTEXT}."
        )


def remove(known: Record) -> None:
    """Delete the context. If it is the current one, the one before it comes back."""
    if access.current_context() == CONTEXT:
        previous = access.context(known.previous) if known.previous else None
        is_there = previous is not None and previous.exists()
        contexts.choose(previous if is_there else None)
        echo(f"The current context is {known.previous} again." if is_there else "There is no current context now.")
    contexts.remove(context())
