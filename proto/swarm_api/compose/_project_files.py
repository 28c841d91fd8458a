"""Which files and variables a project has, and what it is called: all that is known before the files are merged."""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from swarm_api.compose import DEFAULT_FILES, ComposeError, NoFileError
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.interpolate import Lookup, Template
from swarm_api.compose.reader import Document, parse, read_file
from swarm_api.compose.variables import Warn, layered

_OVERRIDES = (
    "compose.override.yaml",
    "compose.override.yml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_PROJECT_NAME = re.compile(r"[a-z0-9][a-z0-9_-]*")


class ProjectFiles(NamedTuple):
    """A project's compose files as they are written, in the order in which they override each other."""

    folder: Path  #: what relative paths in the files are relative to
    variables: Lookup
    texts: list[str]
    documents: list[Document]
    switches: Lookup  #: the variables that are known before the search for files

    def project_name(self, given: str | None = None) -> str:
        """The given name, or COMPOSE_PROJECT_NAME, or the files' `name:`, or the folder's name. Raises ComposeError."""
        given = given or self.variables("COMPOSE_PROJECT_NAME")
        return _project_name(given, self.documents, self.variables, self.folder)


def read_project_files(
    paths: Sequence[str],
    env_files: Sequence[str] = (),
    environ: Mapping[str, str] | None = None,
    files: FileSource = DISK,
    warn: Warn = lambda _: None,
    folder: str = "",
) -> ProjectFiles:
    """Read the named files, or those that `find_files` finds. ComposeError when one is missing, or is not YAML.

    `folder` takes the place of the first file's folder, and is where the search for files begins.
    """
    shell = files.environ if environ is None else environ
    paths, switches, variables = _files_and_variables(paths, env_files, shell, files, warn, folder)
    read = [read_file(path, files) for path in paths]
    documents = [document for text, label in read for document in parse(text, label)]
    own = Path(os.path.normpath(files.working_folder() / folder)) if folder else _folder_of(paths, files)
    return ProjectFiles(own, variables, [text for text, _ in read], documents, switches)


def _files_and_variables(
    paths: Sequence[str],
    env_files: Sequence[str],
    environ: Mapping[str, str],
    files: FileSource,
    warn: Warn,
    folder: str,
) -> tuple[Sequence[str], Lookup, Lookup]:
    """The named files or those found from the working folder, the variables known before that search, and all.

    The working folder's `.env` goes before the one next to the files.
    """
    named = env_files or [path for path in environ.get("COMPOSE_ENV_FILES", "").split(",") if path]
    if _disables_env_file(environ) and not named:
        return paths or find_files(Path(folder), environ.get, files), environ.get, environ.get
    start = files.working_folder() / folder if folder else _folder_of(paths, files)
    variables = switches = layered(environ.get, start, named, files, warn)
    paths = paths or find_files(Path(folder), variables, files)
    if not (named or folder) and _folder_of(paths, files) != start:
        variables = layered(variables, _folder_of(paths, files), (), files, warn)
    return paths, switches, variables


def _disables_env_file(environ: Mapping[str, str]) -> bool:
    value = environ.get("COMPOSE_DISABLE_ENV_FILE") or "0"
    if value.lower() not in ("1", "t", "true", "0", "f", "false"):
        raise ComposeError(f"COMPOSE_DISABLE_ENV_FILE is {value!r}; set it to true or false.")
    return value.lower() in ("1", "t", "true")


def _folder_of(paths: Sequence[str], files: FileSource) -> Path:
    return (files.working_folder() / paths[0]).parent if paths else files.working_folder()


def find_files(folder: Path, lookup: Lookup, files: FileSource = DISK) -> list[str]:
    """The files that COMPOSE_FILE names, or the compose file of the folder or of one around it, with its override file.

    NoFileError when there is none.
    """
    separator = lookup("COMPOSE_PATH_SEPARATOR") or os.pathsep
    if chosen := list(filter(None, (lookup("COMPOSE_FILE") or "").split(separator))):
        return [path if path == "-" else str(folder / path) for path in chosen]
    start = files.working_folder() / folder
    for place in (folder, *start.parents):
        for name in DEFAULT_FILES:
            if files.is_file(place / name):
                overrides = [str(place / other) for other in _OVERRIDES if files.is_file(place / other)]
                return [str(place / name), *overrides[:1]]
    raise NoFileError(f"There is no compose file in {start} ({', '.join(DEFAULT_FILES)}); name one with -f FILE.")


def _project_name(given: str | None, documents: Sequence[Document], lookup: Lookup, folder: Path) -> str:
    """The given name, which must be a proper one; else the last that a file gives, or the folder's."""
    if given:
        if not _PROJECT_NAME.fullmatch(given):
            raise ComposeError(
                f"{given!r} cannot name a project: use lower-case letters, digits, '-' and '_', and begin with a "
                "letter or digit."
            )
        return given
    named = [one for one in documents if isinstance(one.data, dict) and one.data.get("name")]
    if not named:
        return sanitized(Path(os.path.normpath(folder)).name)  # after `-f ../compose.yaml`, it ends in `..`
    try:
        return sanitized(Template(str(named[-1].data["name"])).substitute(lookup, lambda _: None))
    except (ValueError, ComposeError) as error:
        reason = " ".join(str(error).split()).removesuffix(".")
        raise ComposeError(f"{named[-1].where(('name',))}: name: {reason}.") from error


def sanitized(name: str) -> str:
    """The name of a folder, or the one in a file, as a project's name."""
    cleaned = re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("-_")
    if not cleaned:
        raise ComposeError(f"{name!r} cannot name a project; name it with -p NAME.")
    return cleaned
