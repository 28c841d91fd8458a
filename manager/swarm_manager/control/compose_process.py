"""The process that loads one compose file for `compose_text.py`: a request on standard input, JSON on standard output.

Its arguments are its limits: seconds of CPU time, bytes of memory, and bytes of the loaded request.  The last one is
the size of the request, which is followed by the stack that it edits.
"""

import base64
import errno
import json
import resource
import sys

from swarm_api.compose import ComposeError
from swarm_api.compose._notes import Note, Objection
from swarm_api.compose.from_text import from_text
from swarm_api.control_pb2 import DeployStackRequest

_MAX_WARNINGS, _MAX_WARNING_LENGTH = 50, 500  # the reply is remembered in the replicated state


def main() -> None:
    """Load the request within the limits."""
    cpu_s, memory_bytes, size_bytes, request_bytes = map(int, sys.argv[1:])
    request = DeployStackRequest.FromString(sys.stdin.buffer.read(request_bytes))
    deployed = DeployStackRequest.FromString(sys.stdin.buffer.read())
    for kind, limit in ((resource.RLIMIT_CPU, cpu_s), (resource.RLIMIT_DATA, memory_bytes), (resource.RLIMIT_CORE, 0)):
        resource.setrlimit(kind, (limit, limit))
    try:
        json.dump(_answer(request, deployed, size_bytes), sys.stdout)
    except (MemoryError, RecursionError):
        sys.exit(errno.ENOMEM)


def _answer(request: DeployStackRequest, deployed: DeployStackRequest, size_bytes: int) -> dict[str, object]:
    try:
        loaded, warnings = from_text(request, deployed)
    except ComposeError as error:
        return {"problems": error.problems}
    if loaded.ByteSize() > size_bytes:
        return {"problems": [f"With its secrets and configs it exceeds {size_bytes // 1024} KiB; split the project."]}
    shown = [warning[:_MAX_WARNING_LENGTH] for warning in warnings[:_MAX_WARNINGS]]
    if more := len(warnings) - len(shown):
        shown.append(f"Warnings that are not shown: {more}.")
    notes = [warning[:_MAX_WARNING_LENGTH] for warning in warnings[:_MAX_WARNINGS] if isinstance(warning, Note)]
    objections = [warning[:_MAX_WARNING_LENGTH] for warning in warnings if isinstance(warning, Objection)]
    encoded = base64.b64encode(loaded.SerializeToString()).decode()
    return {"request": encoded, "warnings": shown, "notes": notes, "objections": objections}


if __name__ == "__main__":
    main()
