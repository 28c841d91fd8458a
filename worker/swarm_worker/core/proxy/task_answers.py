"""Finds in the access log what some tasks have answered themselves."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from zlib import crc32

from swarm_api.node_readings_pb2 import ReadAnswersResponse

_MAX_BYTES = 4 * 1024 * 1024  # of the log, for one question
#: The request ended normally, or one side left or fell silent after the task had begun its answer, as streams end.
_ENDINGS_OF_ANSWERS = (b"--", b"CD", b"cD", b"CL", b"cL", b"SD", b"sD")


def last_answers(
    batches: Iterable[bytes], after_us: Mapping[str, int], limit: int
) -> Iterator[ReadAnswersResponse.Answer]:
    """Yield up to `limit` answers of each task that came after its time. The batches of lines begin with the last."""
    wanted = {task_id.encode(): at_us for task_id, at_us in after_us.items()}
    counts: Counter[bytes] = Counter()
    for line in _last_lines(batches):
        try:
            at, _, route_id, _, client, rest = line.split(b" ", 5)
            url, _, status, _, _, task_id, ending, _ = rest.rsplit(b" ", 7)
            is_wanted = task_id in wanted and counts[task_id] < limit and int(at) > wanted[task_id]
            if is_wanted and ending.startswith(_ENDINGS_OF_ANSWERS):
                counts[task_id] += 1
                yield ReadAnswersResponse.Answer(
                    route_id=route_id.decode(),
                    task_id=task_id.decode(),
                    at_us=int(at),
                    client=crc32(client),
                    url=crc32(url),
                    status=int(status),
                )
        except ValueError:  # an empty line, or a message of HAProxy
            continue


def _last_lines(batches: Iterable[bytes]) -> Iterator[bytes]:
    left_bytes = _MAX_BYTES
    for lines in batches:
        for line in reversed(lines.split(b"\n")):
            left_bytes -= len(line) + 1
            if left_bytes < 0:
                return
            yield line
