"""The steps that turn a checkout's request into one with the next release of each folder."""

from collections.abc import Callable, Hashable, Iterable
from typing import TypeVar

from google.protobuf.internal.containers import RepeatedCompositeFieldContainer
from google.protobuf.message import Message
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.spec._sent_files import ALL_NAMED

from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.project_files.declared_folders import (
    check_declared_folders,
    keep_declared_volumes,
    share_cluster_folders,
)
from swarm_manager.core.project_files.draft import Draft
from swarm_manager.core.project_files.large_folders import decide_large_folders
from swarm_manager.core.project_files.read_only import release_read_only_folders
from swarm_manager.core.project_files.writable import release_writable_folders

M = TypeVar("M", bound=Message)


def release_files(draft: Draft, survey: Survey) -> None:
    """Complete the draft. Raises FolderError."""
    check_declared_folders(draft)
    decide_large_folders(draft, survey)
    keep_declared_volumes(draft)
    writable = release_writable_folders(draft)
    release_read_only_folders(draft, writable)
    share_cluster_folders(draft)
    if unused := sorted(draft.unused_paths - {ALL_NAMED}):
        raise FolderError(
            f"{unused[0]} cannot be overwritten, because this deploy sends no files there; name a path that a "
            "container has in a folder of the project."
        )
    if draft.unused_paths:
        draft.findings.warnings.append("Nothing is overwritten, because this deploy sends no folder of the project.")


def keep_order(draft: Draft, request: DeployStackRequest) -> None:
    """Give the same mounts and files their deployed order, because another order would restart the service."""
    if not (draft.request.sent_folders or draft.request.folder_mounts):
        return
    for spec in request.services:
        if (service := draft.view.named(SERVICE, spec.annotations.name)) is not None:
            old, new = service.spec.task.container, spec.task.container
            _sort_as(old.mounts, new.mounts, lambda mount: mount.target)
            _sort_as(old.configs, new.configs, lambda file: (file.target.name, file.archive_part))


def _sort_as(old: Iterable[M], new: "RepeatedCompositeFieldContainer[M]", key: Callable[[M], Hashable]) -> None:
    order = {key(item): index for index, item in enumerate(old)}
    if order.keys() == set(map(key, new)):
        new.sort(key=lambda item: order[key(item)])


def overwrite_paths(draft: Draft, service: str) -> list[str]:
    """Return the `FileOverwrite.paths` for the written folders of a service."""
    own = (release for release in draft.written if any(wanted.service == service for wanted in release.mounts))
    return sorted({path if path == ALL_NAMED else f"{one.folder}/{path}" for one in own for path in one.overwrite})
