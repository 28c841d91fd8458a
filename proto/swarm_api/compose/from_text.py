"""A DeployStackRequest that has a compose file as text, turned into one that has its specs."""

from collections.abc import Collection, Sequence

from swarm_api.compose import DEFAULT_FILES, DEPLOYED_ENV, ComposeError
from swarm_api.compose._notes import Note, Objection, note_at
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.edits import Edit
from swarm_api.compose.file_source import MemoryFile, MemoryFiles
from swarm_api.compose.load import Project, load, sanitized
from swarm_api.compose.used_variables import require_variables, used_variables
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.naming import name_in_file, name_in_stack
from swarm_api.spec.validation import problems

_SOURCE = DEFAULT_FILES[0]  # what messages and other files call the request's `source`
_MAX_PATH_LENGTH = 255
_MAX_MISNAMED = 10


def from_text(
    request: DeployStackRequest, deployed: DeployStackRequest | None = None
) -> tuple[DeployStackRequest, list[str]]:
    """Return the request with specs in the place of `compose`, and the warnings.  Nothing else is read.

    `deployed` is the stack that the request edits (`edits.py`).  Raises ComposeError with every problem that was found.
    """
    files = _files_of(request, request.source)
    deployed = deployed or DeployStackRequest()
    try:
        project = _load(request, files, deployed, request.compose.overrides)
        if request.compose.keep_deployed:  # a service that mounts the project's folder must not get the editor's files
            files.discard(_SOURCE)
            files.discard(DEPLOYED_ENV)
        require_variables(project, deployed)
        edit = Edit(project, files, _earlier_project(request, deployed), deployed)
        edit.stand_in_for_files()
        conversion = convert(project, request.name, prune=request.prune)
        require_variables(project, deployed)  # now also those in env files
        edit.restore_environments(conversion.request.services)
        kept_builds = {build.service for build in conversion.builds if edit.keeps_image(build)}
        warnings = [*edit.warnings, *conversion.warnings, *_check_builds(project, conversion, kept_builds)]
    except ComposeError as error:
        raise ComposeError(*map(files.as_written, error.problems), *_misnamed(request, files)) from error
    loaded = DeployStackRequest()
    loaded.CopyFrom(request)
    loaded.ClearField("compose")
    loaded.MergeFrom(conversion.request)
    for folder in loaded.sent_folders:
        folder.listing.checkout.is_edit = request.compose.keep_deployed
    loaded.used_variables.CopyFrom(edit.with_kept_variables(used_variables(project)))
    loaded.allow_mount_changes = request.allow_mount_changes  # unset only warns while the cluster's version is 0.7
    for build in conversion.builds:  # so that the service keeps an image that was built for it earlier
        loaded.builds.add(service=build.service, may_pull=build.is_named and not build.is_forced)
    if found := problems(loaded):
        raise ComposeError(*found)
    return loaded, [*(_as_written(warning, files) for warning in warnings), *_misnamed(request, files)]


def _as_written(warning: str, files: MemoryFiles) -> str:
    text = files.as_written(warning)
    if isinstance(warning, Objection):
        return Objection(text)
    return note_at(warning.position, text) if isinstance(warning, Note) else text


def _misnamed(request: DeployStackRequest, files: MemoryFiles) -> list[str]:
    """Return a sentence for each of the first few files that seem to be meant for a path that they do not have."""
    paths = [file.path for file in request.compose.files if files.seems_misnamed(file.path)]
    return [
        f"The file {path} was sent, but is not used; name it as the compose file does, with '/' between folders."
        for path in paths[:_MAX_MISNAMED]
    ]


def _load(
    request: DeployStackRequest, files: MemoryFiles, deployed: DeployStackRequest, overrides: Sequence[str] = ()
) -> Project:
    given = request.compose
    env_files = list(given.env_files)
    if given.keep_deployed and files.is_file(DEPLOYED_ENV):
        env_files = [DEPLOYED_ENV, *(env_files or filter(files.is_file, [".env"]))]
    return load(
        [_SOURCE, *overrides],
        name=sanitized(request.name),
        profiles=given.profiles,
        env_files=env_files,
        enabled=[name_in_file(request.name, spec.annotations.name) for spec in deployed.services],
        is_for_convert=True,
        files=files,
    )


def _earlier_project(request: DeployStackRequest, deployed: DeployStackRequest) -> Project | None:
    """Load the deployed file with the variables that it had.  Without it, nothing counts as unchanged."""
    if not deployed.source:
        return None
    files, recorded = _files_of(request, deployed.source), deployed.used_variables
    files.environ = {**files.environ, **dict.fromkeys(recorded.unset, ""), **recorded.values}
    try:
        return _load(request, files, deployed)
    except ComposeError:
        return None


def _files_of(request: DeployStackRequest, source: str) -> MemoryFiles:
    files = {_SOURCE: MemoryFile(source.encode())}
    for file in request.compose.files:
        if not 0 < len(file.path) <= _MAX_PATH_LENGTH or "\0" in file.path:
            raise ComposeError(f"{file.path!r} cannot name a file: use 1 to {_MAX_PATH_LENGTH} characters, but no NUL.")
        if file.path in files:
            raise ComposeError(f"The file {file.path} is given twice ('source' counts as {_SOURCE}); send it once.")
        files[file.path] = MemoryFile(file.data or file.text.encode(), 0o755 if file.executable else 0o644)
    return MemoryFiles(files, dict(request.compose.variables))


def _check_builds(project: Project, conversion: Conversion, kept: Collection[str]) -> list[str]:
    """Refuse the services that cannot do without their build.  Return a warning for each that can."""
    short_names = {name_in_stack(conversion.request.name, short): short for short in project.services}
    refusals, warnings = [], []
    for build in conversion.builds:
        short = short_names[build.service]
        place = f"{project.document.where(('services', short, 'build'))}: services.{short}.build"
        if build.service in kept:
            warnings.append(f"{place} is not run: the service keeps the image that was built for it.")
        elif build.is_named and not build.is_forced:
            warnings.append(f"{place} is not run for a file sent as text: the image {build.image} must exist.")
        else:
            refusals.append(
                f"{place}: nothing is built for a file sent as text; build the image first, and write 'image' in "
                "the place of 'build'."
            )
    if refusals:
        raise ComposeError(*refusals)
    return warnings
