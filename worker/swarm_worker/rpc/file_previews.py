"""Tells the manager what a release would do to a written folder, so that a deploy can say so before any task starts."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterable
from pathlib import Path

from swarm_api.files.machine_files import on_machine
from swarm_api.node_volumes_pb2 import PreviewFilesRequest, PreviewFilesResponse
from swarm_api.spec._sent_files import FOLDER, TRACKED, SentFiles, is_of_git
from swarm_api.spec.archives import check_tree

from swarm_worker.core.sent_files import ABSENT, Fate, Record
from swarm_worker.engine.calls import volumes
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes.sent_list import read_list
from swarm_worker.volumes.uploaded_files import UploadedFiles, check_paths
from swarm_worker.volumes.written_folder import WrittenFolder, merging

_MAX_UPLOADED_NAMES = 5000  # of each kind: an upload may have any number of files, and the answer is one message


class FilePreviewRpcs(ContainerRpcs):
    """PreviewFiles."""

    async def PreviewFiles(self, requests: AsyncIterator[PreviewFilesRequest]) -> PreviewFilesResponse:
        """Decide the merge, and change nothing."""
        request = PreviewFilesRequest()
        async for part in requests:
            request.MergeFrom(part)
        volume = await volumes.inspect(self._engine, request.volume)
        try:
            return await asyncio.to_thread(preview, on_machine(volume.mountpoint), request)
        except (OSError, ValueError) as error:
            raise RefusedError(f"The files of {request.volume} cannot be compared: {error}.") from error


def _judge_large_data(folder: Path, listing: SentFiles, paths: Iterable[bytes]) -> PreviewFilesResponse:
    """Name each path for which there is evidence that it is no conflict."""
    data, response = UploadedFiles(folder).large_data(read_list(folder)), PreviewFilesResponse()
    for raw_path in paths:
        path = os.fsdecode(raw_path)
        if data.is_unwritten(path):
            response.unwritten.append(raw_path)
        elif data.is_as_in(listing, path):
            response.as_checkout.append(raw_path)
        elif data.is_database(path):
            response.databases.append(raw_path)
    return response


def _as_sent(record: Record) -> str:
    """Return the digest of a file as it was sent. A copy of a container's file counts only if git tracks it."""
    return record.digest or (record.copied_back if record.git == TRACKED else ABSENT)


def preview(folder: Path, request: PreviewFilesRequest) -> PreviewFilesResponse:
    """Answer for the volume that has its files in this folder."""
    check_tree(request.files)
    sent = SentFiles.of(request.files, request.file_name)
    if request.large_paths:
        check_paths(list(map(os.fsdecode, request.large_paths)))
        with merging:
            return _judge_large_data(folder, sent, request.large_paths)
    with merging:
        listed = read_list(folder)
        written = WrittenFolder(folder, listed, sent)
        decided, superseded = written.plan(request.overwrite), written.superseded
        sortings, uploaded = UploadedFiles(folder).preview(listed, sent) if sent.follows_checkout else ([], {})
        out_of_reach = UploadedFiles(folder).out_of_reach(listed, sent)
        written_uploads = [] if sent.follows_checkout else UploadedFiles(folder).conflicts(listed, sent, {})
    replaced_writes = set(decided.replaced_writes)
    response = PreviewFilesResponse(not_applied=map(os.fsencode, [*decided.conflicts, *written_uploads]))
    response.databases.extend(map(os.fsencode, decided.databases))
    response.missing_uploads.extend(map(os.fsencode, out_of_reach))
    for path, fate in decided.fates.items():
        if fate is Fate.KEPT and path in superseded:
            response.kept.append(os.fsencode(path))
            continue
        found = _as_sent(written.before.get(path, Record())) if fate is Fate.KEPT else decided.found.get(path, ABSENT)
        if found in (ABSENT, FOLDER) or is_of_git(path) or (sortings and path in uploaded):
            continue
        is_set_aside_by_key = fate is Fate.OVERWRITE and not request.overwrite
        if fate is Fate.KEPT:
            response.kept.append(os.fsencode(path))
        elif path in replaced_writes:
            response.replaced_writes.append(os.fsencode(path))
        elif path not in sent.entries and is_set_aside_by_key:
            response.removed_ignored.append(os.fsencode(path))
        elif path not in sent.entries:
            response.removed.append(os.fsencode(path))
        elif fate is Fate.OVERWRITE:
            response.overwritten.append(os.fsencode(path))
        elif sent.is_ignored(path):
            response.replaced_ignored.append(os.fsencode(path))
    for sorting in sortings:
        removed = [path for path in sorting.removed if path not in sent.entries]
        response.removed_ignored.extend(map(os.fsencode, removed[:_MAX_UPLOADED_NAMES]))
        response.replaced_writes.extend(map(os.fsencode, sorting.replaced_writes[:_MAX_UPLOADED_NAMES]))
        response.not_applied.extend(map(os.fsencode, sorting.blocked[:_MAX_UPLOADED_NAMES]))
        response.databases.extend(map(os.fsencode, sorting.databases[:_MAX_UPLOADED_NAMES]))
    return response
