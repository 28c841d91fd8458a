"""Turns the engine's JSON answers into the worker's own values. Pure."""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from swarm_api import naming
from swarm_api.defaults import STOP_GRACE_PERIOD_S
from swarm_api.ids import ID_LENGTH
from swarm_api.objects_pb2 import BridgeEndpoint, EngineDescription
from swarm_api.spec.values import without_quoted_arguments

from swarm_worker.core.events import Container, Health, Phase
from swarm_worker.core.runs import EndedRun, awaits_start, period_of
from swarm_worker.core.telling_line import telling_line
from swarm_worker.engine.early_checks import DEFAULT_RETRIES, is_out_of_retries, late_check

Json = dict[str, Any]

_PHASES = {"created": Phase.CREATED, "running": Phase.RUNNING, "paused": Phase.RUNNING, "restarting": Phase.RUNNING}
_HEALTH = {"starting": Health.STARTING, "healthy": Health.HEALTHY, "unhealthy": Health.UNHEALTHY}

LAST_LINES = 8
LINES_SEARCHED = 100  # for an error's message
_MAX_LINE_LENGTH = 250  # each manager keeps them in memory for every failed task
_ESCAPE_SEQUENCES = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[@-Z\\^_])")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_TCP_PORT = re.compile(r"([0-9]{1,5})(?:/tcp)?")
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


def container(inspected: Json, runs: Sequence[EndedRun] = ()) -> Container:
    """A container as `GET /containers/ID/json` describes it, without what is left of its ended `runs`."""
    task_id, first_task_id = _task_of(inspected), first_task_of(inspected)
    if first_task_id:
        inspected = inspected | {"State": _own_state(inspected["State"], task_id, runs)}
    state, config = inspected["State"], inspected["Config"]
    grace = config.get("StopTimeout")
    writable = [mount for mount in inspected.get("Mounts") or () if mount.get("RW")]
    return Container(
        id=inspected["Id"],
        task_id=task_id,
        phase=_PHASES.get(state["Status"], Phase.EXITED),
        pid=state.get("Pid") or 0,
        exit_code=state.get("ExitCode") or 0,
        oom_killed=bool(state.get("OOMKilled")),
        error=state.get("Error") or "",
        paused=bool(state.get("Paused")),
        health=_corrected_health(inspected),
        health_output=health_output(inspected),
        stop_signal=config.get("StopSignal") or "SIGTERM",
        stop_grace_s=float(grace if grace is not None else STOP_GRACE_PERIOD_S),
        task_name=(config.get("Labels") or {}).get(naming.TASK_NAME_LABEL, ""),
        writes=frozenset(filter(None, (mount.get("Name") or mount.get("Source") for mount in writable))),
        first_task_id=first_task_id,
        earlier_task_ids=tuple(run.task_id for run in runs if run.task_id != task_id),
        log_since_ns=period_of(task_id, runs).since_ns,
        late_check=late_check(config) if first_task_id else None,
        since=(state.get("StartedAt" if _PHASES.get(state["Status"]) is Phase.RUNNING else "FinishedAt") or "")[:19],
        started_at=_time(state.get("StartedAt") or ""),
        finished_at=_time(state.get("FinishedAt") or ""),
        is_check_interrupted=is_check_interrupted(inspected),
        is_out_of_retries=is_out_of_retries(inspected),
        usual_first_check_ms=_usual_first_check_ms(config),
        image_id=inspected.get("Image") or "",
        runtime=(inspected.get("HostConfig") or {}).get("Runtime") or "",
        bridge=_bridge(inspected),
        exposed_ports=_exposed_ports(config),
    )


def task_named(name: str, labels: Mapping[str, str]) -> str:
    """Return the id of the task that has a container now: that in its name, unless another program has renamed it."""
    slot, _, task_id = name.removeprefix("/").rpartition(".")
    is_ours = slot == labels.get(naming.TASK_NAME_LABEL) and len(task_id) == ID_LENGTH
    return task_id if is_ours else labels.get(naming.TASK_ID_LABEL, "")


def listed_task(summary: Json) -> str:
    """Return the id of the task that has a container of `GET /containers/json`."""
    own_names = (name for name in summary.get("Names") or () if name.count("/") == 1)  # the others are links
    return task_named(next(own_names, ""), summary.get("Labels") or {})


def _task_of(inspected: Json) -> str:
    return task_named(inspected.get("Name") or "", inspected["Config"].get("Labels") or {})


def first_task_of(inspected: Json) -> str:
    """Return the task for which a container was created, if another one has taken it over."""
    first: str = (inspected["Config"].get("Labels") or {}).get(naming.TASK_ID_LABEL, "")
    return "" if first == _task_of(inspected) else first


def may_have_rejoined(inspected: Json) -> bool:
    """Say whether a container may have joined a network after its creation; see mac_addresses.py."""
    return naming.STANDALONE_LABEL in (inspected["Config"].get("Labels") or {}) or bool(first_task_of(inspected))


def _own_state(state: Json, task_id: str, runs: Sequence[EndedRun]) -> Json:
    if awaits_start(task_id, _time(state["StartedAt"]), runs):
        return {"Status": "created"}
    if not state.get("Health"):
        return state
    started_at = datetime.fromisoformat(state["StartedAt"])
    checks = [one for one in state["Health"].get("Log") or () if datetime.fromisoformat(one["Start"]) >= started_at]
    return state | {"Health": state["Health"] | {"Log": checks}}


def _usual_first_check_ms(config: Json) -> int:
    text = (config.get("Labels") or {}).get(naming.USUAL_FIRST_CHECK_LABEL, "")
    return int(text) if re.fullmatch(r"[0-9]{1,9}", text) else 0  # any image may set the label


def _exposed_ports(config: Json) -> frozenset[int]:
    ports = (int(found[1]) for found in map(_TCP_PORT.fullmatch, config.get("ExposedPorts") or ()) if found)
    return frozenset(port for port in ports if port < 2**16)


def _bridge(inspected: Json) -> BridgeEndpoint | None:
    if (joined := endpoints(inspected).get("bridge")) is None:
        return None
    return BridgeEndpoint(
        address=joined["IPAddress"],
        prefix_length=joined.get("IPPrefixLen") or 0,
        gateway=joined.get("Gateway") or "",
        mac_address=joined.get("MacAddress") or "",
    )


def _time(text: str) -> str:
    return "" if text.startswith("0001-") else text


def endpoints(inspected: Json) -> dict[str, Json]:
    """The networks in which a running container has an address, by name."""
    networks = (inspected.get("NetworkSettings") or {}).get("Networks") or {}
    return {name: joined for name, joined in networks.items() if joined.get("IPAddress")}


def health(state: Json) -> Health:
    """The result of its health check; NONE when it has none."""
    return _HEALTH.get((state.get("Health") or {}).get("Status", ""), Health.NONE)


def is_check_interrupted(inspected: Json) -> bool:
    """Whether the engine calls a container unhealthy only because of a pause, as it does until a check succeeds."""
    state = inspected["State"]
    retries = (inspected["Config"].get("Healthcheck") or {}).get("Retries") or DEFAULT_RETRIES
    is_unhealthy = bool(state.get("Running")) and health(state) is Health.UNHEALTHY
    return is_unhealthy and state["Health"].get("FailingStreak", retries) < retries


def _corrected_health(inspected: Json) -> Health:
    if is_check_interrupted(inspected):
        return _health_before_pause(inspected["State"])
    return Health.UNHEALTHY if is_out_of_retries(inspected) else health(inspected["State"])


def _health_before_pause(state: Json) -> Health:
    has_passed = any(entry.get("ExitCode") == 0 for entry in state["Health"].get("Log") or ())
    return Health.HEALTHY if has_passed else Health.STARTING


def health_output(inspected: Json, limit: int = 400) -> str:
    """What the last failed check printed, at most `limit` characters."""
    log = (inspected["State"].get("Health") or {}).get("Log") or []
    failed = [check_output(inspected, entry) for entry in log if entry.get("ExitCode")]
    return failed[-1].strip()[:limit] if failed else ""


def check_output(inspected: Json, entry: Json) -> str:
    """Return what one run of a health check printed, without the engine's quote of the check's arguments."""
    output = str(entry.get("Output") or "")
    match (inspected["Config"].get("Healthcheck") or {}).get("Test"):
        case ["CMD", program, *_]:
            return without_quoted_arguments([program], output)
    return output


def last_lines(log: bytes) -> str:
    """The last lines of a container's output as plain text: without colours, empty lines and overwritten progress."""
    text = _ESCAPE_SEQUENCES.sub("", log.decode(errors="replace"))
    lines = (line.rstrip().rpartition("\r")[2].expandtabs(4) for line in text.split("\n"))
    printable = (_CONTROL.sub("", line).rstrip()[:_MAX_LINE_LENGTH] for line in lines)
    filled = [line for line in printable if line]
    last = filled[-LAST_LINES:]
    if (message := telling_line(filled)) and message not in last:  # a stack trace must not push it out
        last[:2] = message, "..."
    return "\n".join(last)


def slot_of(task_name: str) -> int:
    """Return the slot in a name such as `web.3`; 0 for the task of a global service."""
    place = task_name.rpartition(".")[2]
    return int(place) if place.isdecimal() else 0


def architecture(machine: str) -> str:
    """The OCI name of an architecture, from the kernel's or Docker's name."""
    return _ARCHITECTURES.get(machine, machine)


def engine_description(info: Json) -> EngineDescription:
    """What `GET /info` says about the engine itself."""
    pairs = (label.partition("=") for label in info.get("Labels") or [])
    plugins = info.get("Plugins") or {}
    return EngineDescription(
        version=info.get("ServerVersion") or "",
        labels={name: value for name, _, value in pairs},
        plugins=sorted(f"{kind}/{name}" for kind, names in plugins.items() for name in names or ()),
        storage_driver=info.get("Driver") or "",
        kernel_version=info.get("KernelVersion") or "",
        cgroup_version=info.get("CgroupVersion") or "",
    )


def host_ports(containers: list[Json]) -> set[tuple[str, int]]:
    """The ports of the node that containers of `GET /containers/json` have, each with its protocol."""
    ports = (port for container in containers for port in container.get("Ports") or ())
    return {(str(port["Type"]), int(port["PublicPort"])) for port in ports if port.get("PublicPort")}


def generic_resources(info: Json) -> dict[str, int]:
    """The engine's `node-generic-resources` in `GET /info`, by kind: each named resource counts as one."""
    found: dict[str, int] = {}
    for resource in info.get("GenericResources") or []:
        discrete, named = resource.get("DiscreteResourceSpec"), resource.get("NamedResourceSpec")
        kind = str((discrete or named or {}).get("Kind") or "")
        if kind:
            found[kind] = found.get(kind, 0) + (int(discrete.get("Value") or 0) if discrete else 1)
    return found


def image_names(image: Json, key: str) -> list[str]:
    """An image's `RepoTags` or `RepoDigests`, without the placeholders of older engines."""
    return sorted(name for name in image.get(key) or () if not name.startswith("<none>"))


def stream_error(line: Json) -> str:
    """The failure that a line of a pull, push, load or build reports, if any. API 1.48 deprecates the field `error`."""
    detail = line.get("errorDetail") or {}
    return str(detail.get("message") or line.get("error") or detail or "")
