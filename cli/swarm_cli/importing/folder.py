"""The folder that an import writes: compose files, configs, secrets and the report."""

import base64
import posixpath
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from swarm_api.compose import ComposeError
from swarm_api.compose._notes import Objection
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.defaults import SECRETS_FOLDER

from swarm_cli.errors import CliError, InputError
from swarm_cli.importing.data import local_data
from swarm_cli.importing.move import compose_file, plan_move, secret_names, swarm_nodes
from swarm_cli.importing.stacks import Stacks, data_file
from swarm_cli.importing.survey import Survey, read_file
from swarm_cli.render.document import format_document
from swarm_cli.render.output import one_line

REPORT = "report.txt"


@dataclass(frozen=True, slots=True)
class Written:
    """The report, and what it asks the user to supply before the move."""

    report: str
    missing: list[str]


def require_new(folder: Path) -> None:
    """Refuse a name that is taken."""
    if folder.exists() or folder.is_symlink():
        raise InputError(f"{folder} exists already: name a new folder.")


def write_folder(folder: Path, survey: Survey, stacks: Stacks, *, with_secrets: bool) -> Written:
    """Write the whole folder or nothing. Only its owner can read it, because variables hold passwords, too."""
    secrets, reasons = _read_secrets(survey, stacks) if with_secrets else ({}, {})
    lacking = [name for name in secret_names(stacks) if name not in secrets]
    otherwise = "no task runs with it on a node that was read" if with_secrets else "or import with --secrets"
    missing = [*_unread_nodes(survey), *stacks.problems]
    missing += [
        f"Put the secret {name} into {data_file('secrets', name)} ({reasons.get(name, otherwise)})." for name in lacking
    ]
    files = {
        compose_file(name): format_document(document, "yaml").encode() for name, document in stacks.documents.items()
    }
    files |= {
        data_file("configs", name): base64.b64decode(spec.get("Data", "")) for name, spec in survey.configs.items()
    }
    files |= {data_file("secrets", name): secrets.get(name, b"for the check") for name in secret_names(stacks)}
    try:
        with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".import-") as temporary:
            draft = Path(temporary).resolve() / "draft"
            draft.mkdir(mode=0o700)
            for name, data in files.items():
                _write(draft / name, data)
            warnings, problems = _check(draft, stacks)
            for name in lacking:
                (draft / data_file("secrets", name)).unlink()
            report = "\n".join(map(one_line, _report(survey, stacks, warnings, missing + problems))) + "\n"
            _write(draft / REPORT, report.encode())
            draft.rename(folder)
    except OSError as error:
        raise CliError(f"{folder} cannot be written: {error.strerror or error}; nothing was left there.") from error
    return Written(report, missing + problems)


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(exist_ok=True)
    path.touch(mode=0o600)
    path.write_bytes(data)


def _read_secrets(survey: Survey, stacks: Stacks) -> tuple[dict[str, bytes], dict[str, str]]:
    """Return the secrets that running tasks show, and why others could not be read."""
    values: dict[str, bytes] = {}
    reasons = {}
    engines = {id_: engine for engine in survey.engines.values() for id_ in engine.containers}
    wanted = set(secret_names(stacks))
    for name, container, path in _secret_places(survey, stacks):
        if name in wanted and name not in values and container in engines:
            try:
                values[name] = read_file(engines[container], container, path)
            except CliError as error:
                reasons[name] = f"'cat' in its task did not work: {error}"
    return values, reasons


def _secret_places(survey: Survey, stacks: Stacks) -> Iterator[tuple[str, str, str]]:
    """Yield the name of a secret, a container that has it, and its path there."""
    for task in (task for tasks in survey.tasks.values() for task in tasks if task["Status"]["State"] == "running"):
        container = task["Status"]["ContainerStatus"]["ContainerID"]
        # The task's own spec: during an update, it may have an older secret at the service's path.
        for reference in task["Spec"]["ContainerSpec"].get("Secrets") or ():
            yield reference["SecretName"], container, posixpath.join(SECRETS_FOLDER, reference["File"]["Name"])
    for workload in stacks.workloads:
        containers = [replica.container["Id"] for replica in workload.replicas if replica.container]
        for name, path in workload.copied_secrets.items():
            yield from ((name, container, path) for container in containers)


def _unread_nodes(survey: Survey) -> Iterator[str]:
    for name, node in swarm_nodes(survey).items():
        if node["Status"]["State"] != "ready":
            yield f"{name} is down, so the move leaves it out; bring it back or remove it, and import again."
        elif name not in survey.engines:
            yield f"{name} was not read, so its anonymous volumes and plain containers are unknown; add its --host."


def _check(folder: Path, stacks: Stacks) -> tuple[list[str], list[str]]:
    """Read the files as a deploy does, and return its warnings and errors."""
    warnings: list[str] = []
    problems: list[str] = []
    for stack in stacks.documents:
        try:
            project = load([str(folder / compose_file(stack))], environ={}, profiles=["jobs"], is_for_convert=True)
            for warning in convert(project, stack).warnings:
                (problems if isinstance(warning, Objection) else warnings).append(warning)
        except ComposeError as error:
            problems += error.problems
    return [text.replace(f"{folder}/", "") for text in warnings], [text.replace(f"{folder}/", "") for text in problems]


def _data(stacks: Stacks) -> Iterator[str]:
    for workload in stacks.workloads:
        local = list(local_data(workload))
        nodes = ", ".join(workload.data_nodes) or "an unknown node"
        for mount in workload.keys.get("volumes", ()):
            if mount in local:
                kind = "path" if mount["type"] == "bind" else "volume"
                yield f"{workload.full_name} {mount['target']}: {kind} {mount['source']} on {nodes}"
            elif mount.get("source") in workload.volumes:
                yield f"{workload.full_name} {mount['target']}: volume {mount['source']}, which is tied to no node"


def _report(survey: Survey, stacks: Stacks, warnings: list[str], missing: list[str]) -> Iterator[str]:
    sections = {
        "Stacks": [
            f"{compose_file(name)}: {', '.join(document['services'])}" for name, document in stacks.documents.items()
        ],
        "Data": list(_data(stacks)),
        "Differences": list(dict.fromkeys([*stacks.notes, *warnings])),
        "Before you move": missing,
    }
    for title, lines in sections.items():
        if lines:
            yield from (title, *(f"  {line}" for line in lines), "")
    steps = plan_move(survey, stacks)
    yield "The move"
    yield f"  Back up your data and install Raftswarm everywhere. Work as root; on {steps[0].node}, in this folder."
    yield "  Fill in words in capitals, and stop if a command fails. Services are down from 'docker stop' on."
    for number, step in enumerate(steps, 1):
        yield from ("", f"  {number}. On {step.node}: {step.purpose}", *(f"     {line}" for line in step.commands))
