"""Secrets and configs of a compose file, and the references of a service."""

import re
from typing import Any

from swarm_api import defaults
from swarm_api.compose.load import Project
from swarm_api.compose.names import Names
from swarm_api.compose.section import Section, texts_by_key
from swarm_api.defaults import SECRETS_FOLDER
from swarm_api.specs_pb2 import ConfigSpec, SecretSpec
from swarm_api.syntax.quantities import parse_mode
from swarm_api.types_pb2 import ConfigReference, FileTarget, SecretReference

_DEFAULT_MODE = 0o444


def secret_spec(project: Project, name: str, section: Section) -> SecretSpec:
    """A secret of the stack, with its data."""
    spec = SecretSpec(data=_data(project, section, "secret"))
    _annotate(spec, name, section)
    return spec


def config_spec(project: Project, name: str, section: Section) -> ConfigSpec:
    """A config of the stack, with its data."""
    spec = ConfigSpec(data=_data(project, section, "config"))
    _annotate(spec, name, section)
    return spec


def _annotate(spec: SecretSpec | ConfigSpec, name: str, section: Section) -> None:
    spec.annotations.name = name
    spec.annotations.labels.update(texts_by_key(section.take("labels")))
    driver = section.take("template_driver")
    if driver not in (None, "golang"):
        raise section.error(
            f"the template driver {driver!r} is not supported; use golang", (*section.position, "template_driver")
        )
    spec.templating = driver == "golang"
    for key in ("name", "external"):
        section.take(key)
    section.finish()


def _data(project: Project, section: Section, what: str) -> bytes:
    sources = [key for key in ("file", "environment", "content") if key in section]
    if len(sources) != 1:
        raise section.error(f"a {what} needs exactly one of 'file', 'environment' and 'content', or 'external'")
    source, value = sources[0], str(section.take(sources[0]))
    data = value.encode()
    if source == "file":
        path = project.folder / project.files.with_home(value)
        try:
            data = project.files.read(path, defaults.MAX_SECRET_SIZE_BYTES)
        except OSError as error:
            reason = f"the file {path} cannot be read ({error.strerror})"
            raise section.error(reason, (*section.position, source)) from error
    elif source == "environment":
        found = project.lookup_at(section.position)(value)
        if found is None:
            raise section.error(f"the variable {value} is not set", (*section.position, source))
        if not found:
            section.warnings.add(section.position, f"is empty, because the variable {value} is empty.")
        data = found.encode()
    if len(data) > defaults.MAX_SECRET_SIZE_BYTES:
        raise section.error(f"the {what} has {len(data)} bytes; at most {defaults.MAX_SECRET_SIZE_BYTES} are allowed")
    return data


def secret_references(names: Names, section: Section) -> list[SecretReference]:
    """The secrets of a service; each is a file in /run/secrets unless a target says otherwise."""
    return [
        SecretReference(secret_name=names.secrets[source], target=target)
        for source, target in _references(section, "secrets", SECRETS_FOLDER)
    ]


def config_references(names: Names, section: Section) -> list[ConfigReference]:
    """The configs of a service; each is a file in / unless a target says otherwise."""
    return [
        ConfigReference(config_name=names.configs[source], target=target)
        for source, target in _references(section, "configs", "/")
    ]


def _references(section: Section, key: str, folder: str) -> list[tuple[str, FileTarget]]:
    return [_reference(item, Section({}, position, section.warnings), folder) for item, position in section.items(key)]


def _reference(item: Any, place: Section, folder: str) -> tuple[str, FileTarget]:
    long = Section({"source": item} if isinstance(item, str) else item, place.position, place.warnings)
    source = str(long.take("source", ""))
    target = str(long.take("target", source))
    written = long.take("mode")
    mode = None if written is None else long.parsed(written, parse_mode, (*place.position, "mode"))
    if type(written) is int and re.fullmatch("[0-7]{3,4}", str(written)):
        place.warnings.add(
            (*place.position, "mode"),
            f"is the decimal number {written}, which means {mode:04o}; write 0{written} if you mean that.",
        )
    reference = FileTarget(
        name=target if target.startswith("/") else folder + target,
        uid=str(long.take("uid", "0")),
        gid=str(long.take("gid", "0")),
        mode=_DEFAULT_MODE if mode is None else mode,
    )
    long.finish()
    return source, reference
