"""Reads the log of a task that has ended. Blocks."""

import contextlib
import dataclasses
import time
from collections.abc import Generator

from swarm_api import naming

from swarm_worker.core.events import Container, Phase
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine import parse
from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.frames import frame, split_frames
from swarm_worker.engine.log_frames import TIME, TIME_PATTERN, UNREADABLE, nanoseconds, split_terminal_log
from swarm_worker.engine.log_settings import uses_all_files
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.tasks.runtime import RefusedError

_CHUNK_BYTES = 64 * 1024
_ATTRIBUTE_OPTIONS = frozenset({"tag", "labels", "labels-regex", "env", "env-regex"})


def describe(api: DockerApi, run_files: RunFiles, container_id: str, task_id: str) -> KeptLog | None:
    """See `Runtime.describe_log`."""
    with api.call(SHORT_TIMEOUT_S) as client:
        inspected = client.inspect_container(container_id)
    runs = run_files.of(container_id)
    container, labels = parse.container(inspected, runs), inspected["Config"]["Labels"]
    if task_id not in ("", container.task_id):
        run = next((run for run in runs if run.task_id == task_id), None)
        if run is None:
            return None
        container = _as_it_ended(container, run)
    settings = inspected["HostConfig"]["LogConfig"]
    if container.phase is Phase.CREATED or settings["Type"] == "none":
        return None
    has_ended = container.phase is Phase.EXITED and container.finished_at
    log = KeptLog(
        task_id=container.task_id,
        container_id=container.id,
        service_id=labels.get(naming.SERVICE_ID_LABEL, ""),
        service=labels.get(naming.SERVICE_NAME_LABEL, ""),
        stack=labels.get(naming.STACK_LABEL, ""),
        slot=parse.slot_of(container.task_name),
        is_job=naming.JOB_LABEL in labels,
        is_standalone=naming.STANDALONE_LABEL in labels,
        has_terminal=inspected["Config"]["Tty"],
        used_all_files=uses_all_files(inspected),
        exit_code=container.exit_code,
        is_later_run=container.task_id != labels.get(naming.TASK_ID_LABEL),
        first_ns=container.log_since_ns or nanoseconds(inspected["Created"]),  # until its lines are read
        ended_ns=nanoseconds(container.finished_at) if has_ended else time.time_ns(),
    )
    if _ATTRIBUTE_OPTIONS.isdisjoint(settings["Config"] or ()):
        return log
    return dataclasses.replace(log, attributes=_attributes(api, log))


def _as_it_ended(container: Container, run: EndedRun) -> Container:
    ended = dataclasses.replace(container, task_id=run.task_id, phase=Phase.EXITED, log_since_ns=run.since_ns)
    return dataclasses.replace(ended, exit_code=run.exit_code, finished_at=run.finished_at)


def read(api: DockerApi, run_files: RunFiles, log: KeptLog, entries: int) -> Generator[list[bytes], None, None]:
    """See `Runtime.read_log`."""
    rest = b""
    seconds, nanos = divmod(run_files.period(log.container_id, log.task_id).since_ns, 10**9)
    since = f"{seconds}.{nanos:09}" if seconds else "0"
    with contextlib.closing(_chunks(api, log.container_id, tail=entries, since=since)) as chunks:
        for chunk in chunks:
            if log.has_terminal:
                lines, rest = split_terminal_log(rest + chunk)
                frames = list(map(frame, lines))
            else:
                frames, rest = split_frames(rest + chunk)
            yield _without_errors(frames)
    if log.has_terminal:
        yield _without_errors([frame(rest)])


def _without_errors(frames: list[bytes]) -> list[bytes]:
    """Leave out the engine's own complaints, which have no time."""
    return [entry for entry in frames if TIME_PATTERN.match(entry, TIME.start)]


def _attributes(api: DockerApi, log: KeptLog) -> str:
    """Return what the log driver adds to the last line, and so to every line."""
    entry = b"".join(_chunks(api, log.container_id, tail=1, details=1))
    found = TIME_PATTERN.search(entry)
    return entry[found.end() :].partition(b" ")[0].decode(errors="replace") if found else ""


def _chunks(api: DockerApi, container_id: str, **options: int | str) -> Generator[bytes, None, None]:
    """Yield the engine's bytes. The library's own call drops the frames, and waits without a timeout."""
    with api.call(SHORT_TIMEOUT_S) as client:
        url = f"{client.base_url}/v{client.api_version}/containers/{container_id}/logs"
        query = {"stdout": 1, "stderr": 1, "timestamps": 1, **options}
        with client.get(url, params=query, stream=True, timeout=SHORT_TIMEOUT_S) as response:
            if not response.ok:
                if UNREADABLE in response.text:
                    return  # the driver has sent the lines elsewhere, so none are lost
                raise RefusedError(response.text.strip())
            while chunk := response.raw.read(_CHUNK_BYTES):
                yield chunk
