"""Single files of a backup, as `client.backups.read` gives them."""

from collections.abc import Iterator

from swarm_api.client.errors import StreamBrokenError
from swarm_api.volumes_pb2 import FilePart, ReadBackupResponse


class BackupFiles:
    """The parts of the files at or below `path`, in the backup that `record` describes.

    They can be iterated once, and are complete only if that ends without an error.
    """

    def __init__(self, answers: Iterator[ReadBackupResponse]) -> None:
        first = next(answers, ReadBackupResponse())
        self._answers = answers
        self.record = first.record
        self.path = first.path

    def __iter__(self) -> Iterator[FilePart]:
        answer = ReadBackupResponse()
        for answer in self._answers:
            yield from answer.chunk.parts
        if not answer.chunk.is_last:
            raise StreamBrokenError("The backup ended before its last file; try again.")
