"""Load compose files as a Project: read, interpolate, merge, validate, and apply profiles."""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from swarm_api.compose import MAX_PROBLEMS, ComposeError
from swarm_api.compose._notes import unset_warning
from swarm_api.compose._project_files import find_files as find_files
from swarm_api.compose._project_files import read_project_files
from swarm_api.compose._project_files import sanitized as sanitized
from swarm_api.compose.extends import resolve_extends
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.include import Inclusion, add_included
from swarm_api.compose.interpolate import Lookup, VariableUse, interpolate
from swarm_api.compose.jobs import apply_triggers, move_jobs_to_services
from swarm_api.compose.merge import in_mergeable_form, merge
from swarm_api.compose.paths import absolute
from swarm_api.compose.pre_start import STEP_OF, add_steps
from swarm_api.compose.reader import Document, OtherFiles, Position, untagged, without_tags
from swarm_api.compose.route_entries import route_secrets
from swarm_api.compose.section import Warnings
from swarm_api.compose.validate import (
    Problem,
    aliased_links,
    declare_volumes,
    dependencies,
    file_sources,
    named_volumes,
    reference_problems,
    remove_malformed,
    remove_wrong,
    sentences,
)
from swarm_api.compose.variables import EnvFiles, layered


@dataclass
class Project:
    """A compose file that is valid but for its `problems`, with all variables substituted."""

    name: str
    folder: Path  #: what relative paths in the file are relative to
    data: dict[str, Any]
    document: Document  #: for the lines of errors and warnings
    source: str  #: the files' text
    lookup: Lookup
    warnings: list[str] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)  #: left for `convert` to report
    defined: dict[str, dict[str, Any]] = field(default_factory=dict)  #: all services, whatever their profiles
    env_files: EnvFiles = field(default_factory=EnvFiles, repr=False)
    files: FileSource = field(default=DISK, repr=False)
    uses: list[VariableUse] = field(default_factory=list, repr=False)
    bases: set[str] = field(default_factory=set)  #: the services that others extend
    unset: frozenset[str] = frozenset()  #: the variables that an empty string stands in for
    switches: Lookup = field(default=lambda _: None, repr=False)  #: the variables known before the search for files

    @property
    def services(self) -> dict[str, dict[str, Any]]:
        """The services of the active profiles, by their short names."""
        return self.data.get("services") or {}

    def absolute(self, path: object) -> str:
        """Resolve a path that the file names."""
        return absolute(self.folder, path, self.files)

    def service_of_container(self, name: str) -> str | None:
        """The service with this `container_name`."""
        return self._containers.get(name)

    @cached_property
    def _containers(self) -> dict[str | None, str]:
        return {one.get("container_name"): short for short, one in reversed(self.defined.items())}

    def lender(self, entry: str) -> str | None:
        """The service that an entry of `volumes_from` means: `SERVICE[:MODE]` or `container:NAME[:MODE]`."""
        name, _, rest = entry.partition(":")
        if name == "container":
            return self.service_of_container(rest.partition(":")[0])
        return name if name in self.defined else None

    @cached_property
    def lenders(self) -> set[str | None]:
        """The services whose volumes others mount."""
        return {self.lender(entry) for one in self.defined.values() for entry in one.get("volumes_from") or ()}

    @cached_property
    def volume_users(self) -> dict[str, list[str]]:
        """The services that mount each named volume, without their `pre_start` steps."""
        users: dict[str, list[str]] = {}
        for short, service in self.defined.items():
            if STEP_OF in service:
                continue
            with suppress(ValueError):  # the service's own conversion reports a wrong mount
                for volume in set(named_volumes(service)):
                    users.setdefault(volume, []).append(short)
        return users

    @cached_property
    def link_targets(self) -> dict[str, str]:
        """The service that each alias in `links` names."""
        return {alias: target for one in self.defined.values() for target, alias in aliased_links(one)}

    @cached_property
    def link_aliases(self) -> dict[str, list[str]]:
        """The aliases that `links` give each service."""
        aliases: dict[str, list[str]] = {}
        for alias, target in self.link_targets.items():
            aliases.setdefault(target, []).append(alias)
        return aliases

    def lookup_at(self, position: Position) -> Lookup:
        """The variables of a part of the file: an included project has its own."""
        document = self.document
        while position[:2] in document.included:
            document = document.included[position[:2]]
        return document.lookup or self.lookup

    def definition(self, kind: str, name: str) -> dict[str, Any]:
        """One entry of a `section`; empty when there is none."""
        return (self.data.get(kind) or {}).get(name) or {}

    def section(self, name: str) -> dict[str, dict[str, Any]]:
        """`networks`, `volumes`, `secrets` or `configs`, with empty definitions as empty mappings."""
        return {key: value or {} for key, value in (self.data.get(name) or {}).items()}

    def used(self, name: str, *, by_builds: bool = False) -> dict[str, dict[str, Any]]:
        """The `secrets` or `configs` that containers and routes use; compose does not read the others."""
        users = [*self.services.values(), *(one.get("build") for one in self.services.values() if by_builds)]
        sources = {source for user in users if isinstance(user, dict) for source in file_sources(user, name)}
        if name == "secrets":
            sources.update(secret for service in self.services.values() for secret in route_secrets(service))
        return {key: value for key, value in self.section(name).items() if key in sources}


def load(
    paths: Sequence[str],
    *,
    name: str | None = None,
    profiles: Sequence[str] = (),
    env_files: Sequence[str] = (),
    enabled: Sequence[str] = (),
    environ: Mapping[str, str] | None = None,
    is_for_convert: bool = False,
    files: FileSource = DISK,
    folder: str = "",
) -> Project:
    """The project that these files describe, later ones overriding earlier ones; ComposeError when they are invalid.

    Without `paths`, the files are those that `find_files` finds from the working folder.
    `name` overrides COMPOSE_PROJECT_NAME, which overrides the files' `name:`, which overrides the folder's name.
    `enabled`: services that count whatever their profiles are.
    `is_for_convert`: leave what is wrong with services to `convert`, which reports it along with all other problems.
    `files`: where every file is read, and the variables unless `environ` has them.
    `folder`: what relative paths, `.env` and the default name come from; by default the first file's folder.
    """
    paths = [paths] if paths and isinstance(paths, str) else paths
    reading = _Reading(OtherFiles(files))
    written = read_project_files(paths, env_files, environ, files, reading.warn, folder)
    unset, malformed = reading.unset, reading.malformed
    try:
        project_name = written.project_name(name)
    except ComposeError as error:
        malformed.extend(map(Problem, error.problems))
        project_name = "unnamed"  # so that the rest can be checked

    def lookup(variable: str) -> str | None:
        return project_name if variable == "COMPOSE_PROJECT_NAME" else written.variables(variable)

    try:
        merged = _merged(written.documents, written.folder, lookup, reading)
        data = merged.data = without_tags(merged.data)
        defined, of_jobs = data.get("services") or {}, Warnings(merged)
        apply_triggers(defined, of_jobs)
        add_steps(defined, of_jobs)
    except ComposeError as error:
        raise ComposeError(*sentences(malformed), *error.problems) from error
    reading.warnings += [*of_jobs.sentences, *declare_volumes(merged, data)]
    _apply_profiles(data, profiles or re.findall(r"[^,\s]+", lookup("COMPOSE_PROFILES") or ""), enabled)
    source = "\n---\n".join(written.texts)
    project = Project(
        project_name,
        written.folder,
        data,
        merged,
        source,
        lookup,
        reading.warnings,
        defined=defined,
        env_files=EnvFiles(files, reading.warn),
        files=files,
        uses=reading.uses,
        bases=reading.bases,
        unset=frozenset(unset),
        switches=written.switches,
    )
    undefined = reference_problems(merged, data, is_whole=reading.is_whole)
    # An image may be missing only because its key was malformed.
    project.problems = malformed + [one for one in undefined if not (malformed and one.key == "image")]
    if project.problems and (not is_for_convert or len(project.problems) > MAX_PROBLEMS):
        raise ComposeError(*sentences(project.problems))
    project.warnings += [
        unset_warning(variable, f"The variable {variable} is not set; an empty string is used.") for variable in unset
    ]
    return project


@dataclass(slots=True)
class _Reading:
    """What all files of a project share."""

    others: OtherFiles
    unset: dict[str, None] = field(default_factory=dict)
    malformed: list[Problem] = field(default_factory=list)
    uses: list[VariableUse] = field(default_factory=list)
    bases: set[str] = field(default_factory=set)
    is_whole: bool = True  #: no `include` has failed
    warnings: list[str] = field(default_factory=list)

    def warn(self, sentence: str) -> None:
        """Note a warning once: an env file may be read for the project and for its services."""
        if sentence not in self.warnings:
            self.warnings.append(sentence)


def _merged(documents: Sequence[Document], folder: Path, lookup: Lookup, reading: _Reading, depth: int = 1) -> Document:
    """The documents as one, with their variables, and with what they extend and include."""
    unset, malformed, files = reading.unset, reading.malformed, reading.others.files

    def read_project(wanted: Inclusion) -> Document:
        parts = [document for path in wanted.paths for document in reading.others.read(path)]
        own = layered(lookup, wanted.folder, wanted.env_files, files, reading.warn)
        included = _merged(parts, wanted.folder, own, reading, depth + 1)
        included.data, included.lookup = without_tags(included.data), own
        return included

    merged = documents[0]
    for document in documents:
        earlier = None if document is merged else merged.data
        if earlier is not None and document.data is None:
            continue
        move_jobs_to_services(document, earlier)
        malformed.extend(remove_wrong(document, interpolate(document, lookup, unset.setdefault, reading.uses)))
        document.data = in_mergeable_form(document.data)
        malformed.extend(remove_malformed(document, without_tags(document.data), earlier))
        if failed := add_included(document, folder, read_project, depth, files):
            malformed.extend(map(Problem, failed))
            reading.is_whole = False
        reading.bases.update(_bases_in(document))
        malformed.extend(map(Problem, resolve_extends(document, _reader_of_others(lookup, reading), files)))
        if earlier is not None:
            merged.data = merge(earlier, document.data)
            merged.included.update(document.included)
    return merged


def _reader_of_others(lookup: Lookup, reading: _Reading) -> Callable[[Path], Document]:
    """Reads the other files of `extends` in the same way."""
    unset, malformed = reading.unset, reading.malformed

    def read(path: Path) -> Document:
        document, *_ = reading.others.read(str(path))
        move_jobs_to_services(document)
        malformed.extend(remove_wrong(document, interpolate(document, lookup, unset.setdefault, reading.uses)))
        document.data = in_mergeable_form(document.data)
        if isinstance(document.data, dict) and isinstance(services := document.data.get("services"), dict):
            services.update({name: {} for name, service in services.items() if service is None})  # a base may be empty
        malformed.extend(remove_malformed(document, without_tags(document.data)))
        reading.bases.update(_bases_in(document))
        return document

    return read


def _bases_in(document: Document) -> set[str]:
    def part(value: Any, key: str) -> Any:
        mapping = untagged(value)
        return untagged(mapping.get(key)) if isinstance(mapping, dict) else None

    services = part(document.data, "services")
    if not isinstance(services, dict):
        return set()
    extended = (part(service, "extends") for service in services.values())
    return {str(part(base, "service") or base) for base in extended if base}


def _apply_profiles(data: dict[str, Any], profiles: Sequence[str], enabled: Sequence[str]) -> None:
    """Remove the services whose profiles are not active.

    The `enabled` ones stay, and so do their dependencies that have one of their profiles.
    """
    services = data.get("services") or {}
    wanted, needed, left = set(profiles), set(), [name for name in enabled if name in services]
    implied = {profile for name in left for profile in services[name].get("profiles") or ()}
    while left:
        needed.add(name := left.pop())
        others = (dependencies(services[name]).keys() & services.keys()) - needed
        left += [one for one in others if not (its := services[one].get("profiles")) or implied.intersection(its)]
    kept = {
        name: service
        for name, service in services.items()
        if not service.get("profiles") or wanted & {*service["profiles"], "*"} or name in needed
    }
    if "services" in data:
        data["services"] = kept
