"""The process that deploys a clone. It reads a job from standard input, logs to standard error, and prints the result.

It starts as root, because Python or Raftswarm may be installed where only root can read. It imports all that it will
need, and gives up root before it touches the repository.
"""

import importlib
import json
import os
import pkgutil
import sys
from pathlib import Path

from swarm_api import client as client_package
from swarm_api import compose, defaults
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError, ConflictError, FullError, NoManagerError, StreamBrokenError
from swarm_api.compose import ComposeError, NoFileError
from swarm_api.compose._notes import Note, UnsetWarning, is_news
from swarm_api.compose.convert_build import Build
from swarm_api.compose.load import Project
from swarm_api.compose.schema import schema
from swarm_api.control_pb2 import StackChange
from swarm_api.project import Event, deploy, load
from swarm_api.spec.values import without_quotes_of

from swarm_manager.git_checkout.attempt import Job
from swarm_manager.git_checkout.clone_files import CloneFiles, check_builds
from swarm_manager.git_checkout.clone_inputs import folder_owners, missing_inputs
from swarm_manager.git_checkout.remote import CheckoutError

_CALL_BUDGET_S = 60.0
_OUTAGES = (NoManagerError, StreamBrokenError, FullError, ConflictError)
_REMEDIES_OF_OUTAGES = ("ListNodes", "BuildImage")  # no node is ready to build, or it has no room now
_LATE_IMPORTS = (
    "difflib",
    "re2",
    "idna",
    "idna.uts46data",
    "encodings.idna",
    "encodings.punycode",
    "encodings.utf_8_sig",
)


def main() -> None:
    """Do the job, and print how it ended."""
    job = Job(*json.load(sys.stdin))
    _import_everything()
    _give_up_root(job.group)
    clone = Path(job.clone)
    chosen = Path(os.path.normpath(clone / job.path.lstrip("/")))
    is_folder = os.path.isdir(chosen)  # noqa: PTH112 - never raises
    files = CloneFiles(clone, chosen if is_folder else chosen.parent, job.variables, job.commit_id)
    result: dict[str, object]
    # All who see the stack read the error and the warnings, which may quote a wrong setting or a step of a build.
    values: set[str] = set()
    try:
        project = _load(job, files, chosen, is_folder=is_folder)
        values.update(use.value for use in project.uses if use.value)
        builds = check_builds(project, job.stack, files)
        values.update(value for build in builds for value in build.options.args.values())
        values.discard(job.variables.get(defaults.BRANCH_VARIABLE, ""))  # it is part of every name of a preview
        is_changed, warnings = _deploy(job, project, files, builds)
        result = {"is_changed": is_changed, "warnings": [without_quotes_of(values, text) for text in warnings]}
    except (CheckoutError, ComposeError, ClientError) as error:
        text = without_quotes_of(values, files.as_written(_explained(error)))
        result = {"error": text, "is_outage": _is_outage(error)}
    except MemoryError:
        text = f"The project needs more than {defaults.GIT_MEMORY_BYTES // 2**20} MiB to load; make it smaller."
        result = {"error": text, "is_outage": False}
    json.dump(result, sys.stdout)


def _import_everything() -> None:
    for package in (compose, client_package):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    for name in _LATE_IMPORTS:
        importlib.import_module(name)
    schema()


def _give_up_root(group: int) -> None:
    os.setgroups([])
    os.setresgid(group, group, group)
    os.setresuid(group, group, group)
    os.environ["PATH"] = "/nonexistent"  # git would obey the settings of a repository that is committed in this one


def _load(job: Job, files: CloneFiles, chosen: Path, *, is_folder: bool) -> Project:
    if not (files.contains(chosen) and files.exists(chosen)):
        raise CheckoutError(f"The commit has no file or folder '{job.path}'; add it, or follow another path.")
    try:
        return load([] if is_folder else [chosen.name], name=job.stack, is_for_convert=True, files=files)
    except NoFileError:
        raise CheckoutError(
            f"The commit has no compose file in '{job.path or '.'}'; add one, or follow another path."
        ) from None


def _deploy(job: Job, project: Project, files: CloneFiles, builds: list[Build]) -> tuple[bool, list[str]]:
    """Build and deploy the project, and return whether that has changed anything, and the warnings."""
    warnings: list[str] = []
    notes: list[Note] = []

    def log(text: str, end: str = "\n") -> None:
        sys.stderr.write(files.as_written(text) + end)
        sys.stderr.flush()

    def show(event: Event) -> None:
        if isinstance(event.text, Note):  # only the answer tells whether it is news
            notes.append(event.text)
        elif event.kind == "output":
            log(event.text, end="")
        else:
            log(str(event))
            if event.kind == "warning" and not isinstance(event.text, UnsetWarning):
                warnings.append(event.text)

    if defaulted := sorted({use.name for use in project.uses if use.value is None} - project.unset):
        log(f"Warning: These variables are not set, so their defaults are used: {', '.join(defaulted)}.")
    missing = missing_inputs(job, project, files, builds)
    files.owners = folder_owners(project)
    with Client(Access((Endpoint(f"unix:{job.socket}"),)), budget_s=_CALL_BUDGET_S) as client:
        response = deploy(
            client,
            project,
            stack=job.stack,
            build=True,
            folder=job.folder,
            commit=job.commit,
            progress=show,
            missing_inputs=missing,
        )
    for note in notes:
        if is_news(note, job.stack, response.changes):
            log(f"Note: {note}")
    for warning in response.warnings:
        log(f"Warning: {warning}")
    changes = [change for change in response.changes if change.action != StackChange.ACTION_UNCHANGED]
    for change in changes:
        action = StackChange.Action.Name(change.action).removeprefix("ACTION_").lower()
        log(f"{change.name}: {action}")
    for decision in response.notes:
        log(decision)
    if not changes:
        log("Nothing has changed.")
    return bool(changes), list(map(files.as_written, [*response.warnings, *warnings]))


def _explained(error: Exception) -> str:
    """Add to the advice of an option that a follow never has one."""
    detail = error.detail if isinstance(error, ClientError) else None
    if detail is None or not detail.remedy.field or detail.remedy.rpc == "FollowStack":
        return str(error)
    return f"{error} A follow never uses that option: deploy this commit once with it by 'up' in a checkout."


def _is_outage(error: Exception) -> bool:
    """Say whether the cluster has failed, and not the commit."""
    if isinstance(error, _OUTAGES) or isinstance(error.__cause__, _OUTAGES):
        return True
    detail = error.detail if isinstance(error, ClientError) else None
    return detail is not None and detail.remedy.rpc in _REMEDIES_OF_OUTAGES


if __name__ == "__main__":
    main()
