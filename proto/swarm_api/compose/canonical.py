"""A project in compose's canonical form, which `docker compose config` prints, too: nothing abbreviated or relative.

Env files are read, short forms are written out, and paths are absolute.  So the result means the same in any folder.
"""

import posixpath
from collections.abc import Callable, Mapping
from typing import Any

from swarm_api.compose.convert_files import SECRETS_FOLDER
from swarm_api.compose.convert_mounts import FOLDER_KEY, folder_of, long_form
from swarm_api.compose.convert_networks import used_networks
from swarm_api.compose.convert_service import environment, labels_of
from swarm_api.compose.load import Project
from swarm_api.compose.names import DEFAULT_NETWORK, names_of
from swarm_api.compose.paths import absolute, build_context
from swarm_api.compose.reader import Octal, Position
from swarm_api.compose.section import Section, Warnings, pairs, scalar_text, texts, texts_by_key, words
from swarm_api.compose.validate import dependencies, named_volumes
from swarm_api.enums import label
from swarm_api.syntax.container_options import parse_device
from swarm_api.syntax.ports import parse_short
from swarm_api.syntax.quantities import parse_mode, parse_size
from swarm_api.types_pb2 import PortConfig

_SECTIONS = ("networks", "volumes", "secrets", "configs")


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
    }
    for kind in _SECTIONS:
        full, definitions = getattr(names, kind), project.section(kind)
        if kind == "networks":
            definitions.setdefault(DEFAULT_NETWORK, {})
        found[kind] = {
            short: _definition(project, definition | {"name": full[short]})
            for short, definition in definitions.items()
            if kind not in used or short in used[kind]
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
    return definition


def _service(project: Project, section: Section, service: Mapping[str, Any]) -> dict[str, Any]:
    found = {key: _FORMS[key](value) if key in _FORMS else value for key, value in service.items() if value is not None}
    found["environment"] = pairs(environment(project, section))
    found["labels"] = labels_of(project, section)
    for key in ("env_file", "label_file", "extends", "develop"):  # the last is about the folder, and for one machine
        found.pop(key, None)
    if "build" in found:
        found["build"] = _build(project, found["build"])
    if "ports" in found:
        found["ports"] = [port for item, position in section.items("ports") for port in _ports(section, item, position)]
    if "volumes" in found:
        found["volumes"] = [_volume(project, section, *one) for one in section.items("volumes")]
    found["depends_on"] = {
        name: {"condition": "service_started", "required": True, **options}
        for name, options in dependencies(service).items()
    }
    if "network_mode" not in found:
        written = found.get("networks") or [DEFAULT_NETWORK]
        found["networks"] = dict.fromkeys(written) if isinstance(written, list) else written
    return {key: value for key, value in found.items() if value != {}}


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
    if "secrets" in build:
        build["secrets"] = _references(build["secrets"])
    return build


def _ports(section: Section, item: Any, position: Position) -> list[dict[str, Any]]:
    if isinstance(item, dict):
        written = {"mode": "ingress", "protocol": "tcp", **item}
        return [{**written, "published": scalar_text(item["published"])} if "published" in item else written]
    return [_port(port) for port in section.parsed(scalar_text(item), parse_short, position)]


def _port(port: PortConfig) -> dict[str, Any]:
    found: dict[str, Any] = {"mode": "ingress", "target": port.target_port}
    if port.host_ip:
        found["host_ip"] = port.host_ip
    if port.published_port:
        found["published"] = str(port.published_port)
    return {**found, "protocol": label(PortConfig.Protocol, port.protocol)}


def _volume(project: Project, section: Section, item: Any, position: Position) -> dict[str, Any]:
    found = dict(item) if isinstance(item, dict) else section.parsed(item, long_form, position)
    if found.get("type") == "bind":
        if folder := folder_of(project, Section(found, position, section.warnings)):
            found[FOLDER_KEY] = str(folder)
        found["source"] = absolute(project.folder, found.get("source", ""))
    return found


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
        reference["target"] = posixpath.join(SECRETS_FOLDER, reference.get("target", reference.get("source", "")))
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
    resources = {
        kind: amounts | ({"memory": _size(amounts["memory"])} if "memory" in amounts else {})
        for kind, amounts in (value.get("resources") or {}).items()
        if amounts
    }
    return {**value, "resources": resources} if resources else value


def _health(value: dict[str, Any]) -> dict[str, Any]:
    test = value.get("test")
    return {**value, "test": ["CMD-SHELL", test]} if isinstance(test, str) else value


def _hosts(value: Any) -> list[str]:
    if isinstance(value, dict):
        return [f"{name}={address}" for name, addresses in value.items() for address in texts(addresses)]
    return [str(item) if "=" in str(item) else str(item).replace(":", "=", 1) for item in value]


#: The long form of each key of a service that has one, where the project does not matter.
_FORMS: dict[str, Callable[[Any], Any]] = {
    **dict.fromkeys(("command", "entrypoint"), words),
    **dict.fromkeys(("annotations", "sysctls"), texts_by_key),
    **dict.fromkeys(("mem_limit", "mem_reservation", "memswap_limit", "shm_size"), _size),
    **dict.fromkeys(("tmpfs", "dns", "dns_search", "expose"), texts),
    "configs": _references,
    "secrets": _secrets,
    "devices": _devices,
    "deploy": _deploy,
    "healthcheck": _health,
    "extra_hosts": _hosts,
}
