"""Runs steps, and keeps their logs and results in a folder of the commit, outside the clone."""

import fcntl
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from distribution.release import ReleaseError
from distribution.release.clone import Clone
from distribution.release.results import Result
from distribution.release.steps import Step, environment


@dataclass(frozen=True)
class Run:
    """A step that has been started."""

    step: Step
    process: subprocess.Popen[bytes]
    began: float
    earlier_files: dict[str, int]  #: when each built file was last changed

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def interrupt(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGINT)


class Progress:
    """How far the release of one commit has come."""

    def __init__(self, clone: Clone, cache: Path) -> None:
        self.clone = clone
        self.folder = cache.absolute() / clone.commit
        self.files = self.folder / "files"

    def result(self, step: Step) -> Result | None:
        try:
            return Result(**json.loads(self._path(step, "json").read_text()))
        except (FileNotFoundError, ValueError):  # a kill may have cut the file short
            return None

    def report(self, steps: Sequence[Step]) -> str:
        return "".join(f"{step.name}: {self.result(step) or 'not run'}\n" for step in steps)

    def is_done(self, step: Step, *, accept_skips: bool) -> bool:
        result = self.result(step)
        if result is None or not result.suffices(accept_skips=accept_skips):
            return False
        return all((self.files / name).exists() for name in result.files)  # people delete large files from a cache

    @contextmanager
    def locked(self) -> Iterator[int]:
        """Keep other runs out, and yield the lock's descriptor."""
        self.files.mkdir(parents=True, exist_ok=True)
        with (self.folder / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise ReleaseError("another run, or the last step of a killed one, is at work: wait for it") from None
            yield lock.fileno()

    def start(self, step: Step, lock: int) -> Run:
        """Start a step. Give the run to `record` when it has ended."""
        report = self._path(step, "xml")
        report.unlink(missing_ok=True)
        arguments = [f"--junitxml={report}"] if step.is_pytest else []
        earlier_files = self._file_times()
        with self.log(step).open("a") as log:
            process = subprocess.Popen(
                [*step.command, *arguments],
                cwd=self.clone.folder,
                env=environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[lock],  # a step that outlives us must not run twice at a time
                start_new_session=True,  # it gets one Ctrl-C, from us: a second would stop it taking its hosts down
            )
        return Run(step, process, time.monotonic(), earlier_files)

    def record(self, run: Run) -> Result:
        """Keep the result of a run that has ended, unless the clone has changed meanwhile."""
        step = run.step
        before = self.result(step)
        failures = before.earlier_failures + before.has_failed if before else 0
        seconds = round(time.monotonic() - run.began)
        result = Result(has_failed=run.process.wait() != 0, seconds=seconds, earlier_failures=failures)
        result.files = sorted(name for name, _ in self._file_times().items() - run.earlier_files.items())
        if step.is_pytest:
            result.count_tests(self._path(step, "xml"))
        self.clone.require_unchanged()
        for file in self.files.iterdir():  # after a power cut, no result may vouch for half a package
            with file.open("rb") as built:
                os.fsync(built)
        self._path(step, "json").write_text(json.dumps(asdict(result)))
        return result

    def log(self, step: Step) -> Path:
        return self._path(step, "log")

    def _file_times(self) -> dict[str, int]:
        return {file.name: file.stat().st_ctime_ns for file in self.files.iterdir()}

    def _path(self, step: Step, extension: str) -> Path:
        stem = step.name.replace("/", ".").replace(" ", "-")
        return self.folder / f"{stem}.{extension}"
