"""Uploads the data of a mounted folder that do not fit into a deploy, as `volume restore` does with a file."""

import os
import stat
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from swarm_api.client.client import Client
from swarm_api.client.errors import StreamBrokenError
from swarm_api.compose import ComposeError
from swarm_api.control_pb2 import FolderUpload, SentFolder
from swarm_api.ids import new_id
from swarm_api.project.progress import Event, Progress
from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import LIST_NAME, SentFiles, is_within
from swarm_api.streams.volume_chunks import chunks_of, parts_of
from swarm_api.text.sizes import size
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest

_PROGRESS_INTERVAL_S = 2.0
_KINDS = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)


def upload_folder(client: Client, stack: str, folder: SentFolder, order: FolderUpload, progress: Progress) -> None:
    """Send all of the data or none, and note that in `folder`. Raises ComposeError and the client's errors."""
    folder.upload_id = new_id()
    upload_id = folder.upload_id if order.replaces else ""
    if order.replaces and folder.listing.checkout.files:
        folder.is_upload_waiting = True
    request = RestoreVolumeRequest(volume=order.volume, node=order.node, upload_id=upload_id, upload_for_stack=stack)
    try:
        _send(client, _Reader(folder, order), request, progress)
    except OSError as error:
        raise ComposeError(
            f"{error.filename or folder.node_path} cannot be read ({error.strerror}), so nothing was deployed; deploy "
            "as a user who can read it, or move it out of the project to begin without these data."
        ) from error
    except StreamBrokenError as error:
        text = f"The upload of {folder.node_path} was interrupted, so nothing was deployed; deploy again. {error}"
        raise StreamBrokenError(text) from error


def _send(client: Client, reader: "_Reader", request: RestoreVolumeRequest, progress: Progress) -> None:
    total = size(reader.total_bytes)
    progress(Event("step", f"Uploading {reader.names} ({total}) to {request.node}, where its services will stay"))
    with ThreadPoolExecutor(1, "upload") as pool:  # progress is reported on the caller's thread
        sending = pool.submit(client.volumes.restore, request, chunks_of(reader.parts()))
        try:
            while not wait([sending], _PROGRESS_INTERVAL_S).done:
                progress(Event("step", f"Uploaded {size(reader.read_bytes)} of {total}"))
        finally:
            reader.is_cancelled = True
    sending.result()
    progress(Event("step", f"Uploaded {total} for the volume {request.volume}"))


class _Reader:
    """Reads the data as they were at one moment, with their owners, times and links."""

    def __init__(self, folder: SentFolder, order: FolderUpload) -> None:
        self._root = Path(folder.node_path)
        left_out = {os.fsdecode(item.path): item.is_data for item in folder.listing.checkout.left_out}
        self._wanted = set(map(os.fsdecode, order.paths))
        self._parents = {parent for path in self._wanted for parent in parents_of(path)}
        self._skipped = {LIST_NAME, *(path for path, is_data in left_out.items() if not is_data)}
        if not order.is_whole:  # a node would take them for a container's files
            self._skipped |= {
                path for path, entry in SentFiles.of(folder.listing).entries.items() if not entry.is_folder
            }
        self._found = self._look()
        self.names = ", ".join(str(self._root / path) for path in sorted(self._wanted))
        self.total_bytes = sum(status.st_size for status in self._found.values() if stat.S_ISREG(status.st_mode))
        self.read_bytes = 0
        self.is_cancelled = False

    def parts(self) -> Iterator[FilePart]:
        """Yield the files, each folder after its contents."""
        first_names: dict[tuple[int, int], str] = {}
        for path, status in reversed(self._found.items()):
            part = FilePart(path=os.fsencode(path), mode=status.st_mode, uid=status.st_uid, gid=status.st_gid)
            part.modified_ns = min(status.st_mtime_ns, 2**63 - 1)
            if stat.S_ISLNK(status.st_mode):
                part.link_target = os.readlink(bytes(self._root / path))  # noqa: PTH115 - a Path would tidy the text
            if not stat.S_ISREG(status.st_mode):
                yield part
            elif (
                status.st_nlink > 1 and (first := first_names.setdefault((status.st_dev, status.st_ino), path)) != path
            ):
                part.same_as = os.fsencode(first)
                yield part
            else:
                part.size_bytes = status.st_size
                yield from self._with_data(path, part)
        if _versions(self._look()) != _versions(self._found):
            raise self._changed()

    def _with_data(self, path: str, part: FilePart) -> Iterator[FilePart]:
        try:
            file = (self._root / path).open("rb")
        except FileNotFoundError:
            raise self._changed() from None
        with file:
            for piece in parts_of(part, [(0, part.size_bytes)], lambda _, length: file.read(length)):
                if self.is_cancelled:
                    raise InterruptedError
                self.read_bytes += len(piece.data)
                yield piece

    def _look(self) -> dict[str, os.stat_result]:
        """Return what is to be uploaded, each folder before its contents."""
        found = {"": self._root.stat()}
        unread = [""]
        while unread:
            folder = unread.pop()
            for child in sorted((self._root / folder).iterdir()):
                path = f"{folder}/{child.name}".lstrip("/")
                if path in self._skipped or not (path in self._parents or is_within(path, self._wanted)):
                    continue
                status = child.lstat()
                if stat.S_IFMT(status.st_mode) in _KINDS:
                    found[path] = status
                if stat.S_ISDIR(status.st_mode):
                    unread.append(path)
        return found

    def _changed(self) -> ComposeError:
        return ComposeError(
            f"Files in {self.names} changed during their upload, so nothing was deployed; stop the program that "
            "writes them, as with 'docker compose stop', and deploy again."
        )


def _versions(found: dict[str, os.stat_result]) -> dict[str, tuple[int, int]]:
    files = (item for item in found.items() if not stat.S_ISDIR(item[1].st_mode))
    return {path: (status.st_ctime_ns, status.st_size) for path, status in files}
