"""Read Docker engines through the `docker` command, which knows the user's contexts, certificates and ssh."""

import json
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from swarm_api.naming import TASK_ID_LABEL

from swarm_cli.errors import CliError, InputError

Json = dict[str, Any]

SWARM_TASK_LABEL = "com.docker.swarm.task.id"
_TIMEOUT_S = 120
_IDS_PER_CALL = 200
_VANISHED = re.compile(r"no such (container|image|volume|task|object)|(task|network) \S+ not found", re.IGNORECASE)


@dataclass(slots=True)
class Engine:
    """What `docker inspect` says on one machine. Containers and images are by id, the others by name."""

    host: str
    info: Json
    containers: dict[str, Json] = field(default_factory=dict)
    images: dict[str, Json] = field(default_factory=dict)
    volumes: dict[str, Json] = field(default_factory=dict)
    networks: dict[str, Json] = field(default_factory=dict)
    changes: dict[str, list[str] | None] = field(default_factory=dict)  #: of `docker diff`, or None if that failed


@dataclass(slots=True)
class Survey:
    """All that was read. Engines are by host name, nodes and networks by id, tasks by their service's id."""

    engines: dict[str, Engine]
    nodes: dict[str, Json] = field(default_factory=dict)
    services: list[Json] = field(default_factory=list)
    tasks: dict[str, list[Json]] = field(default_factory=dict)
    networks: dict[str, Json] = field(default_factory=dict)
    secrets: dict[str, Json] = field(default_factory=dict)  #: specs by name
    configs: dict[str, Json] = field(default_factory=dict)


def read_survey(hosts: Sequence[str]) -> Survey:
    """Read these engines, and the Swarm that one of them manages. The empty host is Docker's default."""
    engines = [_read_engine(host) for host in dict.fromkeys(hosts)]
    _require_distinct([engine.info["Name"] for engine in engines])
    survey = Survey({engine.info["Name"]: engine for engine in engines})
    manager = next((engine for engine in engines if engine.info["Swarm"].get("ControlAvailable")), None)
    if manager is not None:
        _read_swarm(manager, survey)
    for name, engine in survey.engines.items():
        swarm = engine.info["Swarm"]
        if swarm.get("LocalNodeState", "inactive") != "inactive" and swarm.get("NodeID") not in survey.nodes:
            raise InputError(
                f"{name} is in a Swarm that was not read; name one Swarm at a time, with an unlocked manager as --host."
            )
    return survey


def read_file(engine: Engine, container: str, path: str) -> bytes:
    """Return a file of a running container. `docker cp` does not see Swarm's secrets, so this runs `cat`."""
    return _docker(engine.host, "exec", "--user=0", container, "cat", path)


def _read_engine(host: str) -> Engine:
    info = json.loads(_docker(host, "info", "--format", "{{json .}}"))
    if errors := info.get("ServerErrors"):
        raise CliError(f"Docker cannot be read: {errors[0]}")
    containers = _read_all(host, "container", "--all")
    images = _inspect(host, "image", [container["Image"] for container in containers])
    return Engine(
        host,
        {"Swarm": {}} | info,
        {container["Id"]: container for container in containers},
        {image["Id"]: image for image in images},
        {volume["Name"]: volume for volume in _read_all(host, "volume")},
        {network["Name"]: network for network in _read_all(host, "network")},
        {container["Id"]: _changed_paths(host, container["Id"]) for container in containers if not is_task(container)},
    )


def is_task(container: Json) -> bool:
    """Say whether Docker Swarm or Raftswarm made this container."""
    labels = container["Config"].get("Labels") or {}
    return SWARM_TASK_LABEL in labels or TASK_ID_LABEL in labels


def _changed_paths(host: str, container: str) -> list[str] | None:
    try:
        listing = _docker(host, "diff", container).decode(errors="replace")
    except CliError:
        return None
    return [line[2:] for line in listing.splitlines() if line.startswith(("A /", "C /"))]


def _read_swarm(manager: Engine, survey: Survey) -> None:
    host = manager.host
    survey.nodes = {node["ID"]: node for node in _read_all(host, "node")}
    ready = [node for node in survey.nodes.values() if node["Status"]["State"] == "ready"]
    _require_distinct([node["Description"]["Hostname"] for node in ready])
    survey.services = _read_all(host, "service")
    survey.networks = {network["Id"]: network for network in manager.networks.values()}
    # `host` and `bridge` have a second id in the Swarm, which no listing shows.
    attached = (entry for service in survey.services for entry in service["Spec"]["TaskTemplate"].get("Networks") or ())
    for target in {attachment["Target"] for attachment in attached} - survey.networks.keys():
        for network in _inspect(host, "network", [target]):
            survey.networks[target] = network
    survey.secrets = {secret["Spec"]["Name"]: secret["Spec"] for secret in _read_all(host, "secret")}
    survey.configs = {config["Spec"]["Name"]: config["Spec"] for config in _read_all(host, "config")}
    for services in _batches([service["ID"] for service in survey.services]):
        ids = _docker(host, "service", "ps", "--quiet", "--no-trunc", *services).decode().split()
        for task in _inspect(host, "task", ids):
            survey.tasks.setdefault(task["ServiceID"], []).append(task)


def _require_distinct(names: list[str]) -> None:
    if twice := next((name for name in names if names.count(name) > 1), None):
        raise InputError(f"Two machines are called {twice}, so their data cannot be told apart; rename or omit one.")


def _read_all(host: str, kind: str, *flags: str) -> list[Json]:
    return _inspect(host, kind, _docker(host, kind, "ls", "--quiet", *flags).decode().split())


def _inspect(host: str, kind: str, ids: list[str]) -> list[Json]:
    command = ("inspect", "--type=task") if kind == "task" else (kind, "inspect")
    answers = (_docker(host, *command, *batch, may_vanish=True) for batch in _batches(ids))
    return [document for answer in answers for document in json.loads(answer)]


def _batches(ids: list[str]) -> list[list[str]]:
    distinct = list(dict.fromkeys(ids))
    return [distinct[start : start + _IDS_PER_CALL] for start in range(0, len(distinct), _IDS_PER_CALL)]


def _docker(host: str, *words: str, may_vanish: bool = False) -> bytes:
    """Return the command's output. With `may_vanish`, objects that went since they were listed are no error."""
    command = ["docker", *([f"--host={host}"] if host else []), *words]
    shown = f"'docker {words[0]}'" + (f" on {host}" if host else "")
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S, check=False)
    except FileNotFoundError:
        raise CliError("There is no 'docker' command on this machine to read the engines; install Docker.") from None
    except subprocess.TimeoutExpired:
        raise CliError(f"{shown} gave no answer within {_TIMEOUT_S} s; check that engine.") from None
    errors = done.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {done.returncode}"]
    has_vanished = may_vanish and all(_VANISHED.search(line) for line in errors)
    if done.returncode and not has_vanished:
        raise CliError(f"{shown} failed: {errors[0]}")
    return done.stdout
