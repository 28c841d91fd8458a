"""A project as the request that deploys it.  Specs refer to other objects by their full names (names.py)."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeVar

from google.protobuf.message import Message

from swarm_api.compose import MAX_PROBLEMS, ComposeError, TooLargeError
from swarm_api.compose._file_scan import FileScan
from swarm_api.compose._key_warnings import check_own_keys, with_own_key
from swarm_api.compose.carried_files import CarriedFiles
from swarm_api.compose.convert_build import Build, build_of
from swarm_api.compose.convert_deploy import has_number, restart_origin
from swarm_api.compose.convert_files import config_spec, secret_spec
from swarm_api.compose.convert_mounts import add_per_replica, check_volumes, folder_mounts
from swarm_api.compose.convert_networks import drop_addresses, network_spec, used_networks
from swarm_api.compose.convert_service import service_spec
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.jobs import is_manual_job
from swarm_api.compose.load import Project
from swarm_api.compose.names import DEFAULT_NETWORK, built_image, names_of
from swarm_api.compose.pre_start import check_step_volumes
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.used_variables import unset_near
from swarm_api.compose.validate import says_what_to_run, sentences
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES
from swarm_api.naming import name_error
from swarm_api.spec.modes import has_one_task
from swarm_api.spec.stack_parts import looks_unnamed
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.field_names import in_keys

_Spec = TypeVar("_Spec", bound=Message)


@dataclass(frozen=True, slots=True)
class Conversion:
    """The request, and warnings for the user."""

    request: DeployStackRequest
    warnings: list[str]
    builds: list[Build]  # images that have to be made first


def convert(
    project: Project,
    stack: str,
    *,
    prune: bool = False,
    dry_run: bool = False,
    can_upload: bool = False,
) -> Conversion:
    """The request that deploys the project as `stack`; ComposeError names all values that cannot be deployed.

    With `can_upload` the caller acts on the `upload` in the answer, so a large folder need not be a path of the nodes.
    """
    reason = name_error(stack, "stack")
    if reason:
        raise ComposeError(reason)
    malformed = sentences(map(with_own_key, project.problems))
    warnings = Warnings(project.document, dict.fromkeys(project.warnings), malformed)
    project = _without_wrong_keys(project)
    names = names_of(project, stack)
    carried = CarriedFiles(names, files=FileScan(project.files), can_upload=can_upload)
    request = DeployStackRequest(name=stack, source=project.source, prune=prune, dry_run=dry_run)

    def add(kind: str, definitions: Mapping[str, Any], make: Callable[[str, Section], Any]) -> None:
        for short, definition in definitions.items():
            if len(warnings.problems) > MAX_PROBLEMS:
                return
            section = Section(definition, (kind, short), warnings)
            if not _is_external(definition) and (spec := _valid(section, partial(make, short))) is not None:
                getattr(request, kind).append(spec)

    builds: list[Build] = []
    specs: dict[str, ServiceSpec] = {}
    size_bytes = 0

    def service(short: str, section: Section) -> ServiceSpec:
        nonlocal size_bytes
        if "build" in section:
            image, is_named = str(deployable[short]["image"]), bool(project.services[short].get("image"))
            read = partial(build_of, project, section, names.service(short), image, is_named=is_named)
            if (build := warnings.attempt(read)) is not None:
                builds.append(build)
        spec = specs[short] = service_spec(project, carried, short, section)
        check_step_volumes(deployable[short], project.defined, warnings)
        if not has_one_task(spec):
            drop_addresses(spec, section)
        size_bytes += spec.ByteSize()
        if size_bytes > MAX_OBJECT_SIZE_BYTES:  # env files and ranges of ports make much of a few words
            limit = f"{MAX_OBJECT_SIZE_BYTES // 1024} KiB"
            raise section.error(
                f"with it the services exceed the {limit} of a deploy; split the project", kind=TooLargeError
            )
        if not has_number(project.services[short]):
            request.keep_replicas.append(spec.annotations.name)
        if origin := restart_origin(project.services[short]):
            request.restart_origins[spec.annotations.name] = origin
        return spec

    deployable = {
        short: ({"image": built_image(stack, short)} if service.get("build") else {}) | _without_none(service)
        for short, service in project.services.items()
        if says_what_to_run(service)
    }
    add("services", deployable, service)
    add("networks", _used_networks(project), lambda short, section: network_spec(names.networks[short], section))
    for kind, spec_of in (("secrets", secret_spec), ("configs", config_spec)):
        known = getattr(names, kind)
        add(kind, project.used(kind), lambda short, section: spec_of(project, known[short], section))  # noqa: B023 - called at once
    request.folder_mounts.extend(folder_mounts(project, carried))
    request.sent_folders.extend(carried.described)
    if carried.sent:
        request.offers_plain_files = True
    add_per_replica(request, carried)
    if any(folder.node_path for folder in request.sent_folders):
        request.can_upload = True
    warnings.sentences.update(dict.fromkeys(project.warnings))  # the services' env files have been read since
    request.keep_services.extend(names.service(short) for short in project.defined if short not in project.services)
    request.manual_jobs.extend(names.service(short) for short, one in deployable.items() if is_manual_job(one))
    request.skip_absent_dependencies = bool(request.keep_services)
    request.configs.extend(carried.configs.values())
    request.configs.extend(carried.parts.values())
    request.nested_mounts.extend(carried.nested)
    external = {names.volumes[short] for short, one in project.section("volumes").items() if _is_external(one)}
    mounted = {mount.source for spec in request.services for mount in spec.task.container.mounts}
    request.external_volumes.extend(sorted(external & mounted))
    request.plain_volumes.extend(sorted(filter(looks_unnamed, mounted.intersection(names.volumes.values()))))
    warnings.attempt(lambda: check_volumes(project, warnings))
    if not warnings.problems:
        check_own_keys(project, specs, warnings)
    if warnings.problems:
        raise ComposeError(*dict.fromkeys([*warnings.problems, *unset_near(project, warnings.problems)]))
    top = Section(project.data, (), warnings)
    for key in ("version", "name", "services", "networks", "volumes", "secrets", "configs"):
        top.take(key)
    top.finish()
    return Conversion(request, list(warnings.sentences), builds)


def _without_wrong_keys(project: Project) -> Project:
    """The project without the keys that its problems name, so that the other keys can be checked."""
    wrong = {(one.service, one.key) for one in project.problems}
    services = {
        short: {key: value for key, value in service.items() if (short, key) not in wrong}
        for short, service in project.services.items()
    }
    return (
        replace(project, data={**project.data, "services": services}, defined=project.defined | services)
        if wrong
        else project
    )


def _valid(section: Section, make: Callable[[Section], _Spec]) -> _Spec | None:
    """The spec of a section; None when something is wrong with it, which is added to the problems."""
    found = section.warnings.problems
    before = len(found)
    spec = section.warnings.attempt(lambda: make(section))
    if spec is not None and len(found) == before:
        found.extend(_in_keys(section, problem) for problem in problems(spec))
    return spec if len(found) == before else None


def _in_keys(section: Section, problem: str) -> str:
    """A problem of a spec, with its line, and the file's keys in place of the API's fields."""
    place = path_text(section.position)
    text, key = in_keys(problem, lambda key: f"{place}.{key}")
    where = section.warnings.document.where((*section.position, *filter(None, key.split("."))))
    return f"{where}: {text if text.startswith(place) else f'{place}: {text}'}"


def _without_none(definition: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in definition.items() if value is not None}


def _is_external(definition: Mapping[str, Any]) -> bool:
    return bool(definition.get("external"))


def _used_networks(project: Project) -> dict[str, dict[str, Any]]:
    """The networks that services attach to; others are not created, as in Docker."""
    used = used_networks(project)
    definitions = project.section("networks")
    definitions.setdefault(DEFAULT_NETWORK, {})
    return {short: definition for short, definition in definitions.items() if short in used}
