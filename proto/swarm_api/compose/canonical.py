"""A project in compose's canonical form, which `docker compose config` prints, too: nothing abbreviated or relative.

Env files are read, short forms are written out, and paths are absolute.  So the result means the same in any folder.
"""

from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Any

from swarm_api.compose.convert_build import ssh_agents
from swarm_api.compose.convert_files import SECRETS_FOLDER
from swarm_api.compose.convert_mounts import FOLDER_KEY, driver_options, folder_of
from swarm_api.compose.convert_networks import used_networks
from swarm_api.compose.convert_service import environment, labels_of, long_ports
from swarm_api.compose.load import Project
from swarm_api.compose.names import DEFAULT_NETWORK, names_of
from swarm_api.compose.paths import absolute, build_context
from swarm_api.compose.reader import Octal
from swarm_api.compose.section import Section, Warnings, host_entries, pairs, scalar_text, texts, texts_by_key, words
from swarm_api.compose.validate import dependencies, named_volumes
from swarm_api.compose.volumes import Volume, long_volumes
from swarm_api.syntax.container_options import parse_device
from swarm_api.syntax.quantities import parse_duration_ns, parse_mode, parse_size

_SECTIONS = ("networks", "volumes", "secrets", "configs")
_FALSE_BY_DEFAULT = frozenset(
    {
        *("attachable", "disable", "external", "internal", "no_cache", "oom_kill_disable"),
        *("privileged", "pull", "read_only", "restart", "stdin_open", "tty"),
    }
)


def canonical(project: Project) -> dict[str, Any]:
    """The file's keys in their long forms, with `$` as `$$`; ComposeError for a value that has none."""
    warnings = Warnings(project.document)
    names = names_of(project, project.name)
    services = {
        short: _service(project, Section(service, ("services", short), warnings), service)
        for short, service in project.services.items()
    }
    found: dict[str, Any] = {"name": project.name, **project.data} | {"name": project.name, "services": services}
    used = {
        "networks": used_networks(project),
        "volumes": {name for service in services.values() for name in named_volumes(service)},
        "secrets": set(project.used("secrets", by_builds=True)),
        "configs": set(project.used("configs")),
    }
    for kind in _SECTIONS:
        full, definitions = getattr(names, kind), project.section(kind)
        if kind == "networks":
            definitions.setdefault(DEFAULT_NETWORK, {})
        found[kind] = {
            short: _definition(project, definition | {"name": full[short]})
            for short, definition in definitions.items()
            if short in used[kind]
        }
    kept = {key: value for key, value in found.items() if key != "version" and (value or key == "services")}
    return {key: _escaped(value) for key, value in kept.items()}


def _escaped(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _escaped(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_escaped(inner) for inner in value]
    if isinstance(value, Octal):
        return int(value)
    return value.replace("$", "$$") if isinstance(value, str) else value


def _definition(project: Project, definition: dict[str, Any]) -> dict[str, Any]:
    """A network, a volume, a secret or a config."""
    if "file" in definition:
        definition["file"] = absolute(project.folder, definition["file"])
    if "labels" in definition:
        definition["labels"] = texts_by_key(definition["labels"])
    if definition.get("external"):
        definition["external"] = True
    if "driver_opts" in definition:
        definition["driver_opts"] = driver_options(project, definition)
    return _without_false(definition)


def _service(project: Project, section: Section, service: Mapping[str, Any]) -> dict[str, Any]:
    found = _without_false(section.parsed(service, partial(_with_forms, **_FORMS), section.position))
    found["environment"] = environment(project, section)
    found["labels"] = labels_of(project, section)
    for key in ("env_file", "label_file", "extends"):
        found.pop(key, None)
    if "build" in found:
        found["build"] = _build(project, found["build"])
    if "develop" in found:
        found["develop"] = _develop(project, found["develop"])
    if "scale" in found and "deploy" in found:
        found["deploy"].setdefault("replicas", found["scale"])
    found["ports"] = [_port(long) for long, _ in long_ports(section)]
    found["volumes"] = [_volume(project, section, volume) for volume in long_volumes(section)]
    found["depends_on"] = {
        name: _without_false({"condition": "service_started", "required": True, **options})
        for name, options in dependencies(service).items()
    }
    if "network_mode" not in found:
        written = found.get("networks") or [DEFAULT_NETWORK]
        found["networks"] = dict.fromkeys(written) if isinstance(written, list) else written
    return {key: value for key, value in found.items() if value not in ({}, [], "") or key in ("command", "entrypoint")}


def _build(project: Project, written: Any) -> dict[str, Any]:
    build: dict[str, Any] = {"context": written} if isinstance(written, str) else dict(written)
    build["context"] = build_context(project.folder, str(build.get("context", ".")))
    if "dockerfile_inline" not in build:
        build.setdefault("dockerfile", "Dockerfile")
    if "args" in build:
        build["args"] = {
            key: project.lookup(key) if value is None else value for key, value in pairs(build["args"]).items()
        }
    if "labels" in build:
        build["labels"] = texts_by_key(build["labels"])
    if "additional_contexts" in build:
        build["additional_contexts"] = {
            name: absolute(project.folder, value) if value and value.startswith(".") else value
            for name, value in pairs(build["additional_contexts"]).items()
        }
    build = _with_forms(build, secrets=_references, extra_hosts=_hosts, shm_size=_size, ssh=ssh_agents)
    return {key: value for key, value in _without_false(build).items() if value != ""}


def _port(long: dict[str, Any]) -> dict[str, Any]:
    return _with_forms({"mode": "ingress", "protocol": "tcp", **long}, published=scalar_text)


def _volume(project: Project, section: Section, volume: Volume) -> dict[str, Any]:
    found = _with_forms(volume.keys, tmpfs=partial(_with_forms, size=_size))
    if found.get("type") == "bind":
        if folder := folder_of(project, Section(found, volume.position, section.warnings)):
            found[FOLDER_KEY] = str(folder)
        if not found.get("source", "").startswith("/"):
            found["source"] = absolute(project.folder, found.get("source", ""))
    if found.get("bind", {}).get("create_host_path") is True:
        found["bind"] = {key: value for key, value in found["bind"].items() if key != "create_host_path"}
    return found if FOLDER_KEY in found else _without_false(found)  # of the project's files, `rw` means something


def _with_forms(mapping: Mapping[str, Any], /, **forms: Callable[[Any], Any]) -> dict[str, Any]:
    """The mapping without its empty keys, and with the values of some in their long forms."""
    return {key: forms[key](value) if key in forms else value for key, value in mapping.items() if value is not None}


def _without_false(mapping: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if value is not False or key not in _FALSE_BY_DEFAULT}


def _duration(value: Any) -> str:
    """As Go prints it: `1h0m0s`, `1.5s`, `200ms`."""
    length_ns = parse_duration_ns(value)
    if 0 < length_ns < 10**9:
        return f"{Decimal(length_ns) / 10**6:f}ms"
    minutes, rest_ns = divmod(length_ns, 60 * 10**9)
    larger = f"{minutes // 60}h{minutes % 60}m" if minutes >= 60 else f"{minutes}m" if minutes else ""
    return f"{larger}{Decimal(rest_ns) / 10**9:f}s"


def _hooks(value: list[Any]) -> list[dict[str, Any]]:
    return [_without_false(_with_forms(hook, command=words, environment=pairs)) for hook in value]


def _requests(value: Any) -> list[dict[str, Any]]:
    """Requests for devices; the count -1 means all."""
    requests = (one if "device_ids" in one else {"count": -1} | one for one in ([{}] if value == "all" else value))
    return [_with_forms(request, count=lambda count: -1 if count == "all" else int(count)) for request in requests]


def _develop(project: Project, value: dict[str, Any]) -> dict[str, Any]:
    forms: dict[str, Callable[[Any], Any]] = {"ignore": texts, "include": texts, "exec": lambda hook: _hooks([hook])[0]}
    rules = [_with_forms(rule, path=partial(absolute, project.folder), **forms) for rule in value.get("watch") or ()]
    return value | {"watch": rules}


def _size(value: Any) -> str:
    return str(value) if str(value) == "-1" else str(parse_size(value))


def _mode(value: Any) -> str:
    return f"{parse_mode(value):04o}"


def _references(value: list[Any]) -> list[dict[str, Any]]:
    found = []
    for item in value:
        reference = {"source": item} if isinstance(item, str) else dict(item)
        if "mode" in reference:
            reference["mode"] = _mode(reference["mode"])
        found.append(reference)
    return found


def _secrets(value: list[Any]) -> list[dict[str, Any]]:
    references = _references(value)
    for reference in references:
        reference.setdefault("target", SECRETS_FOLDER + reference.get("source", ""))
    return references


def _devices(value: list[Any]) -> list[Any]:
    parsed = [item if isinstance(item, dict) else parse_device(str(item)) for item in value]
    return [
        item
        if isinstance(item, dict)
        else {"source": item.host_path, "target": item.container_path, "permissions": item.permissions}
        for item in parsed
    ]


def _deploy(value: dict[str, Any]) -> dict[str, Any]:
    amounts = partial(_with_forms, memory=_size, cpus=float, devices=_requests)
    timed = partial(_with_forms, delay=_duration, window=_duration, monitor=_duration)
    resources = partial(_with_forms, limits=amounts, reservations=amounts)
    policies = dict.fromkeys(("restart_policy", "update_config", "rollback_config"), timed)
    return _with_forms(value, resources=resources, labels=texts_by_key, replicas=int, **policies)


def _health(value: dict[str, Any]) -> dict[str, Any]:
    times = dict.fromkeys(("interval", "timeout", "start_period", "start_interval"), _duration)
    found = _without_false(_with_forms(value, retries=int, **times))
    return found | {"test": ["CMD-SHELL", found["test"]]} if isinstance(found.get("test"), str) else found


def _hosts(value: Any) -> list[str]:
    return sorted(host_entries(value))


#: The long form of each key of a service that has one, where the project does not matter.
_FORMS: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(("command", "entrypoint"), words),
    **dict.fromkeys(("annotations", "sysctls"), texts_by_key),
    **dict.fromkeys(("mem_limit", "mem_reservation", "memswap_limit", "shm_size"), _size),
    **dict.fromkeys(("tmpfs", "dns", "dns_search", "expose", "group_add"), texts),
    **dict.fromkeys(("post_start", "pre_stop"), _hooks),
    "cpus": float,
    "gpus": _requests,
    "logging": partial(_with_forms, options=texts_by_key),
    "pull_policy": lambda policy: "missing" if policy == "if_not_present" else policy,
    "stop_grace_period": _duration,
    "configs": _references,
    "secrets": _secrets,
    "devices": _devices,
    "deploy": _deploy,
    "healthcheck": _health,
    "extra_hosts": _hosts,
}
