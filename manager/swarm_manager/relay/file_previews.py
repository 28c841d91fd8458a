"""Before a deploy is decided, asks the nodes what its files will do to written folders, so that its answer says so."""

import asyncio
import os
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import aclosing
from itertools import product
from typing import Any

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_volumes_pb2 import PreviewFilesRequest, PreviewFilesResponse
from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import entry_digest, is_within
from swarm_api.text._file_names import shown_path

from swarm_manager.control.mounts import MountReview
from swarm_manager.control.preparation import Prepared
from swarm_manager.core.data.copies import copies_of, holds_data, records_of
from swarm_manager.core.data.project_folders import has_volume, volume_mounts
from swarm_manager.core.data.unapplied_files import not_applied
from swarm_manager.core.project_files import sentences
from swarm_manager.core.project_files.draft import WrittenRelease
from swarm_manager.core.project_files.restored import restored_releases
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, next_answer, parsed, why_lost
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.rpc.authorization import grants

_ANSWER_TIMEOUT_S = 3.0
_ENTRIES_PER_MESSAGE = 100


class FilePreviewer:
    """A step of `control/preparation.py`, after the survey of mounts. It only adds warnings and notes."""

    def __init__(self, nodes: NodeCalls) -> None:
        self._nodes = nodes

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Ask each node that has a written folder of the deploy."""
        request = prepared.request
        if not isinstance(request, DeployStackRequest) or not _may_reach_written_folder(view, request):
            return
        try:
            releases = MountReview(view, request, prepared.mount_survey).files.written
        except ManagerError:  # the decision refuses, on a state that is surely current
            return
        await self._preview(
            view, [one for one in releases if one.overwrite or not one.files.belongs_to_cluster], prepared
        )

    async def preview_rollback(self, view: View, prepared: Prepared[DeployStackRequest]) -> None:
        """Ask for the folders in which a rollback may replace what containers have written. Raises RefusedError."""
        releases = restored_releases(view, prepared.request)
        of_checkout = [release for release in releases if release.files.follows_checkout]
        for release, answer in await self._preview(view, of_checkout, prepared):
            if answer.missing_uploads:
                paths = sentences.names(release.mounts[0].mount.target, _paths(release, answer.missing_uploads))
                raise RefusedError(
                    f"The node no longer has the large files that this revision had at {paths}, so nothing was "
                    "changed; deploy a checkout of that version instead."
                )

    async def _preview(
        self, view: View, releases: list[WrittenRelease], prepared: Prepared[Any]
    ) -> list[tuple[WrittenRelease, PreviewFilesResponse]]:
        """Add the warnings and notes, and return the answers."""
        asked = [(release, *copy) for release in releases for copy in _copies(view, release.folder)]
        answers = await asyncio.gather(*(self._ask(view, *question) for question in asked))
        warnings: list[str] = []
        held_back: list[str] = []
        unapplied: dict[str, list[str]] = defaultdict(list)  # by service, as its tasks will report them
        uploads: dict[str, list[str]] = defaultdict(list)
        for (release, volume, node_id), answer in zip(asked, answers, strict=True):
            if answer is None:
                prepared.warnings.append(
                    f"Node {view.name_of_node(node_id)} has not said which changes to {release.mounts[0].mount.target} "
                    "it can apply; 'swarm-cli status' names the others after the deploy."
                )
                continue
            prepared.notes += [note for note in _notes(release, volume, answer) if note not in prepared.notes]
            warnings += _warnings(release, volume, answer)
            held_back += _kept_databases(release, answer)
            for wanted, path in product(release.mounts, _paths(release, answer.not_applied)):
                unapplied[wanted.service].append(shown_path(wanted.mount.target, path))
            for wanted, path in product(release.mounts, _uploads_of_checkout(release)):
                uploads[wanted.service].append(shown_path(wanted.mount.target, path))
        held_back += (not_applied(paths, uploads[service]) for service, paths in unapplied.items())
        prepared.warnings += dict.fromkeys([*held_back, *warnings])
        prepared.held_back += dict.fromkeys(held_back)
        return [(release, answer) for (release, *_), answer in zip(asked, answers, strict=True) if answer]

    async def _ask(self, view: View, release: WrittenRelease, volume: str, node_id: str) -> PreviewFilesResponse | None:
        if why_lost(view, node_id) is not None:
            return None
        try:
            call = self._nodes.call(node_id, "PreviewFiles", _serialized(questions(release, volume)))
            async with aclosing(parsed(call, PreviewFilesResponse, _ANSWER_TIMEOUT_S)) as answers:
                return await next_answer(answers)
        except (ManagerError, DecodeError, TimeoutError):
            return None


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
    """Yield the messages of a call, with digests in the place of the files' contents."""
    file_name = release.mounts[0].mount.volume_subpath
    archive = release.files.archive()
    first = PreviewFilesRequest(volume=volume, file_name=file_name, overwrite=release.overwrite)
    first.files.checkout.CopyFrom(archive.checkout)
    yield first
    for start in range(0, len(archive.entries), _ENTRIES_PER_MESSAGE):
        request = PreviewFilesRequest()
        for entry in archive.entries[start : start + _ENTRIES_PER_MESSAGE]:
            entry.digest = entry_digest(os.fsdecode(entry.path) or file_name, entry)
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
