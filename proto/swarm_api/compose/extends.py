"""`extends`: a service based on another one, in the same file or another.

The other service is resolved first, including its own `extends`, then this one is merged into it.  Relative paths in
another file are relative to its folder, so they are rewritten.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.merge import merge
from swarm_api.compose.paths import additional_context, build_context
from swarm_api.compose.reader import MAX_PARTS, Document, Override, untagged, without_tags
from swarm_api.compose.route_entries import ROUTES_KEY, with_moved_pages
from swarm_api.compose.section import texts_by_key
from swarm_api.spec.privileges import split_option

#: Reads another file: its document, with all variables substituted.
ReadOther = Callable[[Path], Document]
_Key = tuple[Path, str]
_MAX_DEPTH = 300


def resolve_extends(document: Document, read_other: ReadOther, files: FileSource = DISK) -> list[str]:
    """Resolve each `extends` in the document's data.  One that cannot be is removed; returns a sentence for each."""
    services = untagged(document.data.get("services")) or {}
    resolver = _Resolver(read_other, files)
    own = files.working_folder() / document.path
    resolver.files[own] = (document, services)
    resolved = {name: resolver.service(own, name, ()) for name in services if _extends(services[name])}
    for name, service in resolved.items():
        services[name] = Override(service) if isinstance(services[name], Override) else service
    return resolver.problems


def _extends(service: Any) -> Any:
    keys = untagged(service)
    return without_tags(untagged(keys.get("extends"))) if isinstance(keys, dict) else None


class _Resolver:
    def __init__(self, read_other: ReadOther, source: FileSource) -> None:
        self._source = source
        self.problems: list[str] = []
        self._read_other = read_other
        self.files: dict[Path, tuple[Document, dict[str, Any]]] = {}
        self._unreadable: dict[Path, str] = {}
        self._resolved: dict[_Key, Any] = {}
        self._parts = 0  # of all services that extend others: a chain of them can grow with each link

    def service(self, path: Path, name: str, trail: tuple[_Key, ...]) -> Any:
        """A service with everything it extends."""
        if (path, name) in self._resolved:
            return self._resolved[path, name]
        document, services = self.files[path]
        service = untagged(services[name])
        extends = _extends(service)
        if not extends:
            return service
        where = document.where(("services", name, "extends"))
        if len(trail) > _MAX_DEPTH:
            raise TooLargeError(f"{where}: services extend each other more than {_MAX_DEPTH} deep.")
        merged = {key: value for key, value in service.items() if key != "extends"}
        try:
            other, base_name = self._base(path, name, extends, trail)
        except TooLargeError:
            raise
        except ComposeError as error:
            self.problems += [f"{where}: {problem}" for problem in error.problems]
        else:
            base = self.service(other, base_name, (*trail, (path, name))) or {}
            merged = merge(rebased(base, other.parent, path.parent, self._source), merged, ("services", name))
            if included := self.files[other][0].included.get(("services", base_name)):  # for its variables
                document.included.setdefault(("services", name), included)
        self._parts += _count(merged)
        if self._parts > MAX_PARTS:
            raise TooLargeError(f"{where}: the services that extend others have more than {MAX_PARTS} parts in total.")
        self._resolved[path, name] = merged
        return merged

    def _base(self, path: Path, name: str, extends: Any, trail: tuple[_Key, ...]) -> _Key:
        """The service that `extends` names; ComposeError when there is none."""
        if (path, name) in trail:
            raise ComposeError(f"services.{name}.extends refers back to itself.")
        wanted = {"service": extends} if isinstance(extends, str) else extends
        other, base_name = self._open(path, wanted.get("file")), str(wanted.get("service", ""))
        if base_name not in self.files[other][1]:
            raise ComposeError(f"services.{name}.extends names the service {base_name!r}, which does not exist.")
        return other, base_name

    def _open(self, path: Path, file: Any) -> Path:
        """The path of the file that `extends` names, which is read on first use."""
        if not file:
            return path
        other = Path(os.path.normpath(path.parent / str(file)))
        if other in self._unreadable:
            raise ComposeError(self._unreadable[other])
        if other not in self.files:
            try:
                document = self._read_other(other)
            except ComposeError as error:
                self._unreadable[other] = error.problems[0]
                raise
            services = untagged(document.data.get("services")) if isinstance(document.data, dict) else None
            self.files[other] = (document, services if isinstance(services, dict) else {})
        return other


def _count(value: Any) -> int:
    if isinstance(value, Override):
        return _count(value.value)
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return 1 + sum(map(_count, inner))


def rebased(service: dict[str, Any], inner: Path, outer: Path, files: FileSource = DISK) -> dict[str, Any]:
    """The service's relative paths, as seen from another folder."""
    if inner == outer:
        return service

    def moved(path: str) -> str:
        return f"./{os.path.relpath(inner / path, outer)}"  # still the project's

    moved_service = dict(service)
    volumes = service.get("volumes")
    if isinstance(volumes, list):
        moved_service["volumes"] = [_moved_volume(volume, moved) for volume in volumes]
    if (build := service.get("build")) and isinstance(build, str | dict):
        parts = {"context": build} if isinstance(build, str) else build
        context = str(parts.get("context", "."))
        moved_service["build"] = parts | {"context": build_context(inner, context, files)}
        if isinstance(others := without_tags(parts.get("additional_contexts")), (dict, list)):
            contexts = {name: additional_context(inner, path, files) for name, path in texts_by_key(others).items()}
            moved_service["build"]["additional_contexts"] = contexts
    for key in ("env_file", "label_file"):
        if named := service.get(key):
            listed = named if isinstance(named, list) else [named]
            moved_service[key] = [_moved_env_file(file, inner) for file in listed]
    if ROUTES_KEY in service:
        moved_service[ROUTES_KEY] = with_moved_pages(service[ROUTES_KEY], lambda path: moved(files.with_home(path)))
    if isinstance(options := service.get("security_opt"), list):
        moved_service["security_opt"] = [_moved_profile(option, inner, files) for option in options]
    if isinstance(steps := without_tags(service.get("pre_start")), list):
        moved_service["pre_start"] = [rebased(step, inner, outer, files) for step in steps]
    return moved_service


def _moved_profile(option: Any, inner: Path, files: FileSource) -> Any:
    """A seccomp profile next to the file that names it wins; compose looks only in the outer folder."""
    name, value = split_option(str(option))
    is_there = name == "seccomp" and files.is_file(inner / value)
    return f"seccomp={inner / value}" if is_there else option


def _moved_volume(volume: Any, moved: Callable[[str], str]) -> Any:
    if isinstance(volume, str):
        source, colon, rest = volume.partition(":")
        return f"{moved(source)}{colon}{rest}" if colon and source.startswith(".") else volume
    if isinstance(volume, dict) and volume.get("type") == "bind":
        source = str(untagged(volume.get("source")) or "")
        return volume if source[:1] in ("", "/", "~") else volume | {"source": moved(source)}
    return volume.value if isinstance(volume, Override) else volume


def _moved_env_file(file: Any, inner: Path) -> Any:
    if isinstance(file, dict):
        return file | {"path": str(inner / str(file.get("path", "")))}
    return str(inner / str(file))
