"""Before a deploy is decided, asks the nodes what its files will do to written folders, and refuses a conflict."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_volumes_pb2 import PreviewFilesRequest, PreviewFilesResponse
from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import ALL_NAMED, SentFiles, entry_digest, is_within
from swarm_api.text._file_names import shown_path
from swarm_api.text._quoting import shell_word

from swarm_manager.control.mounts import MountReview
from swarm_manager.control.preparation import Prepared
from swarm_manager.core.data import file_conflicts
from swarm_manager.core.data.copies import copies_of, holds_data, records_of
from swarm_manager.core.data.file_conflicts import Conflict, refuses_conflicts
from swarm_manager.core.data.project_folders import has_volume, volume_mounts
from swarm_manager.core.project_files import sentences
from swarm_manager.core.project_files.plan import LargeChange, WrittenRelease
from swarm_manager.core.project_files.restored import restored_releases
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, next_answer, parsed, why_lost
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.rpc.authorization import grants

_ANSWER_TIMEOUT_S = 3.0
_PATIENT_TIMEOUT_S = 7.0  # for a node that has just answered the survey, which leaves the client's time to its files
_ENTRIES_PER_MESSAGE = 100


@dataclass(frozen=True, slots=True)
class _Preview:
    """What one node has said of a release."""

    release: WrittenRelease
    volume: str
    node: str  #: its name
    answer: PreviewFilesResponse | None


class FilePreviewer:
    """A step of `control/preparation.py`, after the survey of mounts."""

    def __init__(self, nodes: NodeCalls) -> None:
        self._nodes = nodes

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Ask each node that has a written folder of the deploy. Raises RefusedError."""
        request = prepared.request
        if not isinstance(request, DeployStackRequest):
            return
        for folder in request.sent_folders:
            folder.ClearField("due_paths")
        if not _may_reach_written_folder(view, request):
            return
        releases, large_changes = _review(view, prepared)
        for change in large_changes:
            _make_due(request, change.folder.name, await self._unwritten_paths(view, change, prepared))
        previews = await self._preview(view, releases, prepared)
        for preview in previews:
            if preview.answer and preview.release.files.follows_checkout:
                _make_due(request, preview.release.folder, preview.answer.missing_uploads)
        for conflict in filter(None, map(_conflict, previews)):
            if refuses_conflicts(view):
                raise RefusedError(*conflict.refusal())
            prepared.warnings.append(conflict.warning())
        _tell(previews, prepared)

    async def preview_rollback(self, view: View, prepared: Prepared[DeployStackRequest]) -> None:
        """Warn of what a rollback replaces, and of what it cannot bring back. Raises RefusedError."""
        previews = await self._preview(view, restored_releases(view, prepared.request), prepared)
        for preview in previews:
            release, answer = preview.release, preview.answer
            if answer is None:
                continue
            target, missing = release.mounts[0].mount.target, _paths(release, answer.missing_uploads)
            if missing and release.files.follows_checkout:
                raise RefusedError(
                    f"The node no longer has the large files that this revision had at "
                    f"{sentences.names(target, missing)}, so nothing was changed; deploy a checkout of that version "
                    "instead."
                )
            if missing:
                prepared.warnings.append(sentences.lacking_uploads(target, missing))
            if conflict := _conflict(preview):
                prepared.warnings.append(conflict.warning())
        _tell([preview for preview in previews if preview.release.files.follows_checkout], prepared)

    async def _unwritten_paths(self, view: View, change: LargeChange, prepared: Prepared[Any]) -> list[bytes]:
        """Return the changed large data that an upload may replace. Raises RefusedError for a conflict."""
        paths = list(map(os.fsencode, change.paths))
        copies = list(_copies(view, change.folder.name))
        unwritten = set(paths if len(copies) == 1 else ())  # an upload reaches only one copy
        settled: set[bytes] = set(paths if copies else ())
        for volume, node_id in copies:
            first = PreviewFilesRequest(volume=volume, large_paths=paths)
            answer = await self._ask(view, node_id, _messages(first, SentFiles.of(change.folder.listing)), prepared)
            if answer is None:
                flag = f"--overwrite-files={shell_word(shown_path(change.target, change.paths[0]))}"
                conflict = file_conflicts.unanswered(view.name_of_node(node_id), change.target, flag)
                raise RefusedError(*conflict.refusal())
            unwritten &= set(answer.unwritten)
            settled &= {*answer.as_checkout, *answer.databases}
            if answer.databases:
                prepared.warnings.append(sentences.live_databases(change.target, map(os.fsdecode, answer.databases)))
        if conflicts := sorted(set(paths) - unwritten - settled):
            shown = shown_path(change.target, os.fsdecode(conflicts[0]))
            raise RefusedError(*file_conflicts.large_data_changed_by_both(shown).refusal())
        return sorted(unwritten - settled)

    async def _preview(self, view: View, releases: Iterable[WrittenRelease], prepared: Prepared[Any]) -> list[_Preview]:
        async def preview(release: WrittenRelease, volume: str, node_id: str) -> _Preview:
            answer = await self._ask(view, node_id, questions(release, volume), prepared)
            return _Preview(release, volume, view.name_of_node(node_id), answer)

        changing = (one for one in releases if one.overwrite or not one.files.belongs_to_cluster)
        return await asyncio.gather(*(preview(one, *copy) for one in changing for copy in _copies(view, one.folder)))

    async def _ask(
        self, view: View, node_id: str, messages: Iterable[PreviewFilesRequest], prepared: Prepared[Any]
    ) -> PreviewFilesResponse | None:
        if why_lost(view, node_id) is not None:
            return None
        timeout_s = _PATIENT_TIMEOUT_S if node_id in (prepared.mount_survey or {}) else _ANSWER_TIMEOUT_S
        try:
            call = self._nodes.call(node_id, "PreviewFiles", _serialized(messages))
            async with aclosing(parsed(call, PreviewFilesResponse, timeout_s)) as answers:
                return await next_answer(answers)
        except (ManagerError, DecodeError, TimeoutError):
            return None


def _review(view: View, prepared: Prepared[DeployStackRequest]) -> tuple[list[WrittenRelease], list[LargeChange]]:
    """Return what the nodes have to be asked about."""
    try:
        files = MountReview(view, prepared.request, prepared.mount_survey).files
    except ManagerError:  # the decision refuses, on a state that is surely current
        return [], []
    return files.written, files.large_changes


def _make_due(request: DeployStackRequest, name: str, paths: Iterable[bytes]) -> None:
    """Let the decision upload these large data of a folder."""
    for folder in (folder for folder in request.sent_folders if folder.name == name):
        folder.due_paths.extend(paths)


def _conflict(preview: _Preview) -> Conflict | None:
    """Return why the release may not arrive as a whole."""
    release, answer = preview.release, preview.answer
    target = release.mounts[0].mount.target
    if answer is None:
        is_settled = release.files.facts.files or {ALL_NAMED, ""}.intersection(release.overwrite)
        if is_settled or not release.is_new:
            return None
        return file_conflicts.unanswered(preview.node, target, "--overwrite-files")
    paths = [shown_path(target, path) for path in _paths(release, answer.not_applied)]
    if not paths:
        return None
    return file_conflicts.in_the_way(paths) if release.files.follows_checkout else file_conflicts.changed_by_both(paths)


def _tell(previews: Iterable[_Preview], prepared: Prepared[Any]) -> None:
    """Add the warnings and notes of the answers."""
    warnings: list[str] = []
    notes: list[str] = []
    for preview in previews:
        release, answer = preview.release, preview.answer
        if answer is not None:
            warnings += [*_kept_databases(release, answer), *_warnings(release, preview.volume, answer)]
            notes += _notes(release, preview.volume, answer)
        elif release.is_new and release.files.follows_checkout:
            target = release.mounts[0].mount.target
            warnings.append(f"Node {preview.node} has not said which files in {target} will be set aside.")
    prepared.warnings += dict.fromkeys(warnings)
    prepared.notes += dict.fromkeys(notes)


def _may_reach_written_folder(view: View, request: DeployStackRequest) -> bool:
    names = {folder.name for folder in request.sent_folders}
    names.update(wanted.mount.project_folder for wanted in request.folder_mounts)
    return any(has_volume(view, name) for name in names)


def _copies(view: View, folder: str) -> Iterator[tuple[str, str]]:
    """Yield the volume and the node of each copy in use that the caller could read by mounting it."""
    for volume in (volume for mount in volume_mounts(folder) for volume in records_of(view, mount)):
        if grants(view).may("use", VOLUME.noun, name_of(volume)):
            used = (copy for copy in copies_of(view, volume) if copy.users and holds_data(copy))
            yield from ((name_of(volume), copy.node_id) for copy in used if copy.node_id in view.nodes)


def questions(release: WrittenRelease, volume: str) -> Iterator[PreviewFilesRequest]:
    """Return the messages that ask what a release would do."""
    file_name = release.mounts[0].mount.volume_subpath
    return _messages(
        PreviewFilesRequest(volume=volume, file_name=file_name, overwrite=release.overwrite), release.files
    )


def _messages(first: PreviewFilesRequest, files: SentFiles) -> Iterator[PreviewFilesRequest]:
    """Yield the messages of a call, with digests in the place of the files' contents."""
    archive = files.archive()
    first.files.checkout.CopyFrom(archive.checkout)
    yield first
    for start in range(0, len(archive.entries), _ENTRIES_PER_MESSAGE):
        request = PreviewFilesRequest()
        for entry in archive.entries[start : start + _ENTRIES_PER_MESSAGE]:
            entry.digest = entry_digest(os.fsdecode(entry.path) or first.file_name, entry)
            entry.ClearField("data")
            request.files.entries.append(entry)
        yield request


async def _serialized(requests: Iterable[PreviewFilesRequest]) -> AsyncIterator[bytes]:
    for request in requests:
        yield request.SerializeToString()


def _paths(release: WrittenRelease, in_volume: Iterable[bytes]) -> list[str]:
    is_single_file = bool(release.mounts[0].mount.volume_subpath)
    return ["" if is_single_file else os.fsdecode(path) for path in in_volume]


def _uploads_of_checkout(release: WrittenRelease) -> list[str]:
    return [path for path, upload in release.files.uploads.items() if upload.stamp and release.files.follows_checkout]


def _kept_databases(release: WrittenRelease, answer: PreviewFilesResponse) -> Iterator[str]:
    target, paths = release.mounts[0].mount.target, _paths(release, answer.databases)
    for upload in _uploads_of_checkout(release):
        if inside := [path for path in paths if upload in parents_of(path)]:
            yield sentences.uploaded_databases(target, inside, upload)
            paths = [path for path in paths if path not in inside]
    if paths:
        yield sentences.live_databases(target, paths)


def _warnings(release: WrittenRelease, volume: str, answer: PreviewFilesResponse) -> Iterator[str]:
    target = release.mounts[0].mount.target
    if answer.replaced_writes:
        yield sentences.replaced_writes(target, _paths(release, answer.replaced_writes), volume)
    if answer.removed_ignored:
        yield sentences.removed_ignored(target, _paths(release, answer.removed_ignored), volume)
    if answer.replaced_ignored and not release.files.facts.is_sole:
        yield sentences.replaced_ignored(target, _paths(release, answer.replaced_ignored))


def _notes(release: WrittenRelease, volume: str, answer: PreviewFilesResponse) -> Iterator[str]:
    target = release.mounts[0].mount.target
    for fate, paths in (("removed", answer.removed), ("overwritten", answer.overwritten)):
        if paths:
            yield (
                f"Files that are {fate}: {sentences.names(target, _paths(release, paths))}. "
                f"'swarm-cli volume backup --removed {volume} FILE' gets them back."
            )
    if release.files.belongs_to_cluster:
        return
    if lacking := [path for path in _paths(release, answer.kept) if not is_within(path, release.files.left_out)]:
        yield sentences.kept(target, lacking, follows_checkout=release.files.follows_checkout)
