"""What a project mounts and builds of its clone, and what it lacks there."""

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from swarm_api.compose._file_scan import FileScan
from swarm_api.compose._notes import UnsetWarning
from swarm_api.compose.convert_build import Build
from swarm_api.compose.convert_mounts import folder_of
from swarm_api.compose.convert_service import environment
from swarm_api.compose.load import Project
from swarm_api.compose.nested_folders import is_empty
from swarm_api.compose.paths import is_remote
from swarm_api.compose.reader import Position
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.volumes import long_volumes
from swarm_api.defaults import MAX_MISSING_INPUTS
from swarm_api.follow_state_pb2 import MissingInputs
from swarm_api.project.build_context import ignored_by
from swarm_api.spec._owners import numeric_owner

from swarm_manager.git_checkout.attempt import Job
from swarm_manager.git_checkout.clone_files import CloneFiles

#: How the formats of Git LFS and git-crypt begin. Other filters, such as nbstripout, commit files that work.
_PLACEHOLDERS = (b"version https://git-lfs.github.com/spec/", b"\0GITCRYPT\0")
_MAX_NAME_LENGTH = 200


def missing_inputs(job: Job, project: Project, files: CloneFiles, builds: Sequence[Build]) -> MissingInputs:
    """Return what the active services lack. The project has to be converted first, which reads its files."""
    local = [build for build in builds if not is_remote(build.context)]
    contexts = [(_real(build.context), ignored_by(build)) for build in local]
    secrets = [source for build in builds for source in build.secrets.values() if isinstance(source, Path)]
    dockerfiles = [Path(build.dockerfile) for build in local]
    mounted = [source for _, source, _ in _binds(project)]
    used = {_real(path) for path in (*files.read_paths, *mounted, *secrets, *dockerfiles)}
    around = {folder for path in (*used, *dict(contexts)) for folder in (path, *path.parents)}

    def is_used(name: str) -> bool:
        path = Path(job.clone, name)
        if path in around or not used.isdisjoint(path.parents):
            return True
        return any(path.is_relative_to(top) and str(path.relative_to(top)) not in ignored for top, ignored in contexts)

    absent = _absent_sources(job, project)
    return MissingInputs(
        variables=_names(_unset_variables(project)),
        env_files=_names(files.absent_env_files),
        mounts=_names(name for name, is_writable in absent.items() if not is_writable),
        doubts=_names(set(_doubts(project, [name for name, is_writable in absent.items() if is_writable]))),
        submodules=_names(filter(is_used, job.submodules)),
        files=_names(name for name in job.filtered if is_used(name) and _is_placeholder(Path(job.clone, name))),
    )


def folder_owners(project: Project) -> dict[Path, tuple[int, int]]:
    """Return the owners of the committed folders that a service with a numeric `user` may write."""
    return {
        source: owner
        for user, source, is_read_only in _binds(project)
        if (owner := numeric_owner(user))
        and owner[0]
        and not (is_read_only or project.files.is_file(source) or is_empty(source, FileScan(project.files)))
    }


def _binds(project: Project) -> Iterator[tuple[str, Path, bool]]:
    """Yield the service's user, the source, and whether it is read-only, for each mount of a relative path."""
    unreported = Warnings(project.document)
    for short, service in project.services.items():
        for volume in long_volumes(Section(service, ("services", short), unreported)):
            folder = folder_of(project, Section(volume.keys, volume.position, unreported))
            if str(volume.keys.get("type")).lower() == "bind" and folder is not None:
                source = Path(project.absolute(volume.keys.get("source", "")))
                yield str(service.get("user", "")), source, bool(volume.keys.get("read_only"))


def _absent_sources(job: Job, project: Project) -> dict[str, bool]:
    """Return the mounted paths that are not committed, each with whether a service may write there."""
    binds = list(_binds(project))
    writable = {source for _, source, is_read_only in binds if not is_read_only}
    absent = {}
    for _, source, _ in binds:
        name = os.path.relpath(source, job.clone)
        if not (project.files.exists(source) or any(map(Path(name).is_relative_to, job.submodules))):
            absent[name] = any(source.is_relative_to(other) or other.is_relative_to(source) for other in writable)
    return absent


def _doubts(project: Project, data_folders: Iterable[str]) -> Iterator[str]:
    """Yield the lacks that may be meant. A follow stores these sentences, so a reworded one counts as new."""
    for path in data_folders:
        yield f"{path} is not in git, so it is mounted as a folder for data, and starts empty."
    for short, service in project.services.items():
        variables = environment(project, Section(service, ("services", short), Warnings(project.document)))
        for name in (name for name, value in variables.items() if value is None):
            yield f"The follow has no value for {name}, so containers do not get that variable."


def _unset_variables(project: Project) -> set[str]:
    unset = {warning.variable for warning in project.warnings if isinstance(warning, UnsetWarning)}
    active = {use.name for use in project.uses if use.value is None and _is_active(project, use.position)}
    return unset - (project.unset - active)


def _is_active(project: Project, position: Position) -> bool:
    """Say whether a key is deployed. What an anchor under an `x-` key holds counts where it is inserted."""
    section, short = (*position, "", "")[:2]
    if section == "services":
        return short in project.services or short in project.bases
    return section != "name" and not str(section).startswith("x-")


def _is_placeholder(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(max(map(len, _PLACEHOLDERS))).startswith(_PLACEHOLDERS)


def _real(path: str | Path) -> Path:
    return Path(os.path.realpath(path))


def _names(names: Iterable[str]) -> list[str]:
    return ["".join(filter(str.isprintable, name))[-_MAX_NAME_LENGTH:] for name in sorted(names)[:MAX_MISSING_INPUTS]]
