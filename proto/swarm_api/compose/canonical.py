"""A project in compose's canonical form, which `docker compose config` prints, too: nothing abbreviated or relative.

Env files are read, short forms are written out, and paths are absolute.  So the result means the same in any folder.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.convert_build import ssh_agents
from swarm_api.compose.convert_mounts import FOLDER_KEY, driver_options, folder_of
from swarm_api.compose.convert_networks import used_networks
from swarm_api.compose.convert_service import device_of, environment, labels_of, long_ports
from swarm_api.compose.load import Project
from swarm_api.compose.names import DEFAULT_NETWORK, names_of
from swarm_api.compose.paths import additional_context, build_context
from swarm_api.compose.reader import Octal
from swarm_api.compose.route_entries import ROUTES_KEY, with_moved_pages
from swarm_api.compose.section import Section, Warnings, host_entries, pairs, scalar_text, texts, texts_by_key
from swarm_api.compose.validate import dependencies, named_volumes
from swarm_api.compose.variables import filled
from swarm_api.compose.volumes import Volume, long_volumes
from swarm_api.compose.words import words
from swarm_api.defaults import SECRETS_FOLDER
from swarm_api.syntax.quantities import parse_duration_ns, parse_mode, parse_size
from swarm_api.text.durations import go_duration

_SECTIONS = ("networks", "volumes", "secrets", "configs")
#: Compose leaves out what is zero, false or empty; but these keys then mean something else than when they are absent.
_KEPT_IF_ZERO = frozenset(
    {
        *("init", "attach", "required", "create_host_path", "enable_ipv4", "enable_ipv6"),
        *("replicas", "scale", "parallelism", "max_attempts", "retries", "count", "command", "entrypoint", "mode"),
        *("deploy", "healthcheck", "logging", "bind", "volume", "tmpfs", "limits", "reservations"),
        *("restart_policy", "update_config", "rollback_config", "provenance", "sbom", "content"),
    }
)
#: Mappings whose keys the author chooses, to values, or to mappings with keys of the format.
_OF_VALUES = frozenset(
    {"environment", "labels", "annotations", "args", "sysctls", "options", "driver_opts", "storage_opt", "ulimits"}
)
_OF_MAPPINGS = frozenset({"networks", "depends_on", "models"})


def canonical(project: Project) -> dict[str, Any]:
    """The file's keys in their long forms, with `$` as `$$`; ComposeError for a value that has none."""
    warnings = Warnings(project.document)
    names = names_of(project, project.name)
    services = {
        short: _service(project, Section(service, ("services", short), warnings), service)
        for short, service in project.services.items()
    }
    if warnings.problems:
        raise ComposeError(*warnings.problems)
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
    kept = {key: value for key, value in found.items() if key != "version" and (value or key not in _SECTIONS)}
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
        definition["file"] = project.absolute(definition["file"])
    if "labels" in definition:
        definition["labels"] = texts_by_key(definition["labels"])
    if definition.get("external"):
        definition["external"] = True
    if "driver_opts" in definition:
        definition["driver_opts"] = driver_options(project, definition)
    return _without_defaults(definition)


def _service(project: Project, section: Section, service: Mapping[str, Any]) -> dict[str, Any]:
    found = section.parsed(service, partial(_with_forms, **_FORMS), section.position)
    found["environment"] = environment(project, section)
    found["labels"] = labels_of(project, section)
    for key in ("env_file", "label_file", "extends"):
        found.pop(key, None)
    if "build" in found:
        found["build"] = _build(project, found["build"])
    if "develop" in found:
        found["develop"] = _develop(project, found["develop"])
    if ROUTES_KEY in found:
        found[ROUTES_KEY] = with_moved_pages(found[ROUTES_KEY], project.absolute)
    if "scale" in found and "deploy" in found:
        found["deploy"].setdefault("replicas", found["scale"])
    found["ports"] = [_port(long) for long, _ in long_ports(section)]
    found["depends_on"] = {
        name: {"condition": "service_started", "required": True, **options}
        for name, options in dependencies(service).items()
    }
    if "network_mode" not in found:
        written = found.get("networks") or [DEFAULT_NETWORK]
        found["networks"] = dict.fromkeys(written) if isinstance(written, list) else written
    found = _without_defaults(found | {"volumes": [_volume(project, section, one) for one in long_volumes(section)]})
    return found | {key: None for key, value in service.items() if value is None and key.startswith("x-")}


def _build(project: Project, written: Any) -> dict[str, Any]:
    build: dict[str, Any] = {"context": written} if isinstance(written, str) else dict(written)
    build["context"] = build_context(project.folder, str(build.get("context", ".")), project.files)
    if "dockerfile_inline" not in build:
        build.setdefault("dockerfile", "Dockerfile")
    if "args" in build:
        build["args"] = _with_forms(filled(pairs(build["args"]), project.lookup))
    if "labels" in build:
        build["labels"] = texts_by_key(build["labels"])
    if "additional_contexts" in build:
        contexts = texts_by_key(build["additional_contexts"])
        build["additional_contexts"] = {
            name: additional_context(project.folder, one, project.files) for name, one in contexts.items()
        }
    return _with_forms(build, secrets=_references, extra_hosts=_hosts, shm_size=_size, ssh=ssh_agents)


def _port(long: dict[str, Any]) -> dict[str, Any]:
    return _with_forms({"mode": "ingress", "protocol": "tcp", **long}, published=scalar_text)


def _volume(project: Project, section: Section, volume: Volume) -> dict[str, Any]:
    found = _with_forms(volume.keys, tmpfs=partial(_with_forms, size=_size))
    if found.get("type") == "bind":
        if folder := folder_of(project, Section(found, volume.position, section.warnings)):
            found[FOLDER_KEY] = str(folder)
        if not found.get("source", "").startswith("/"):
            found["source"] = project.absolute(found.get("source", ""))
    if found.get("bind", {}).get("create_host_path") is True:
        found["bind"] = {key: value for key, value in found["bind"].items() if key != "create_host_path"}
    return found


def _with_forms(mapping: Mapping[str, Any], /, **forms: Callable[[Any], Any]) -> dict[str, Any]:
    """The mapping without its empty keys, and with the values of some in their long forms."""
    return {key: forms[key](value) if key in forms else value for key, value in mapping.items() if value is not None}


def _without_defaults(mapping: Mapping[str, Any]) -> dict[str, Any]:
    """The mapping, and those in it, without the keys whose values say nothing."""
    found = {}
    for key, written in mapping.items():
        value = written if key in _OF_VALUES or key.startswith("x-") else _inner_without_defaults(key, written)
        is_said = key == "read_only" and FOLDER_KEY in mapping  # of the project's files, `rw` means something
        if value or key.startswith("x-") or is_said or (key in _KEPT_IF_ZERO and _is_zero_of(key, value)):
            found[key] = value
    return found


def _is_zero_of(key: str, value: Any) -> bool:
    """Whether an empty value is a setting: `tmpfs` is also a list, and `mode` also a text."""
    return key in ("command", "entrypoint", "content") or isinstance(value, dict | int)


def _inner_without_defaults(key: str, value: Any) -> Any:
    if isinstance(value, list):
        return [_without_defaults(item) if isinstance(item, dict) else item for item in value]
    if isinstance(value, dict) and key in _OF_MAPPINGS:
        return {name: inner and _without_defaults(inner) for name, inner in value.items()}
    return _without_defaults(value) if isinstance(value, dict) else value


def _duration(value: Any) -> str:
    return go_duration(parse_duration_ns(value))


def _hooks(value: list[Any]) -> list[dict[str, Any]]:
    return [_with_forms(hook, command=words, environment=pairs) for hook in value]


def _requests(value: Any) -> list[dict[str, Any]]:
    """Requests for devices; the count -1 means all."""
    requests = (one if "device_ids" in one else {"count": -1} | one for one in ([{}] if value == "all" else value))
    return [
        _with_forms(one, count=lambda count: -1 if count == "all" else int(count), options=texts_by_key)
        for one in requests
    ]


def _develop(project: Project, value: dict[str, Any]) -> dict[str, Any]:
    forms: dict[str, Callable[[Any], Any]] = {"ignore": texts, "include": texts, "exec": lambda hook: _hooks([hook])[0]}
    rules = [_with_forms(rule, path=project.absolute, **forms) for rule in value.get("watch") or ()]
    return value | {"watch": rules}


def _size(value: Any) -> str:
    """In bytes; empty for 0, which is the default of every size."""
    return str(value) if str(value) == "-1" else str(parse_size(value) or "")


def _references(value: list[Any]) -> list[dict[str, Any]]:
    found = []
    for item in value:
        reference = {"source": item} if isinstance(item, str) else dict(item)
        if "mode" in reference:
            reference["mode"] = f"{parse_mode(reference['mode']):04o}"
        found.append(reference)
    return found


def _secrets(value: list[Any]) -> list[dict[str, Any]]:
    references = _references(value)
    for reference in references:
        reference.setdefault("target", SECRETS_FOLDER + reference.get("source", ""))
    return references


def _devices(value: list[Any]) -> list[Any]:
    parsed = [item if isinstance(item, dict) else device_of(str(item)) for item in value]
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
    update = partial(timed, delay=lambda delay: _duration(delay) if parse_duration_ns(delay) else "")
    policies = {"restart_policy": timed, "update_config": update, "rollback_config": update}
    return _with_forms(value, resources=resources, labels=texts_by_key, replicas=int, **policies)


def _health(value: dict[str, Any]) -> dict[str, Any]:
    times = dict.fromkeys(("interval", "timeout", "start_period", "start_interval"), _duration)
    found = _with_forms(value, retries=int, **times)
    return found | {"test": ["CMD-SHELL", found["test"]]} if isinstance(found.get("test"), str) else found


def _hosts(value: Any) -> list[str]:
    return sorted(host_entries(value))


#: The long form of each key of a service that has one, where the project does not matter.
_FORMS: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(("command", "entrypoint"), words),
    **dict.fromkeys(("annotations", "sysctls"), texts_by_key),
    **dict.fromkeys(("mem_limit", "mem_reservation", "memswap_limit", "shm_size"), _size),
    **dict.fromkeys(("tmpfs", "dns_search", "expose", "group_add"), texts),
    **dict.fromkeys(("post_start", "pre_stop"), _hooks),
    "cpus": float,
    "dns": lambda servers: list(filter(None, texts(servers))),
    "mem_swappiness": scalar_text,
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
