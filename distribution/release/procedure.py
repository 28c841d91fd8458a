"""The order of a release: the steps that are left, then the checksums, and last the tag."""

import hashlib
import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from distribution.release import ReleaseError
from distribution.release.progress import Progress, Run
from distribution.release.steps import Step

_CHECKSUMS = "SHA256SUMS"
_SIDE_BY_SIDE = 2  # two cores carry two clusters; with more, timeouts look like faults
_POLL_INTERVAL_S = 0.1


def run_steps(progress: Progress, steps: Sequence[Step], *, accept_skips: bool = False) -> None:
    """Run the steps that are not done. A failure stops no other step, and is raised at the end."""
    progress.clone.require_unchanged()
    with progress.locked() as lock:
        left = [step for step in steps if not progress.is_done(step, accept_skips=accept_skips)]
        print(f"{len(left)} of {len(steps)} steps are left. The logs are in {progress.folder}.")
        _run_in_order(progress, left, lock)
    if failed := [step for step in steps if not progress.is_done(step, accept_skips=True)]:
        logs = "".join(f"\n    {progress.log(step)}" for step in failed)
        raise ReleaseError(f"steps have failed, so nothing is tagged: read their logs{logs}")
    if not all(progress.is_done(step, accept_skips=accept_skips) for step in steps):
        raise ReleaseError("tests were skipped, so nothing is tagged: provide what they need, or give --accept-skips")


def release(progress: Progress, steps: Sequence[Step], *, accept_skips: bool = False) -> None:
    """Run what is left of all steps. If they pass, put the files into the clone and tag its commit."""
    clone = progress.clone
    clone.require_taggable()
    run_steps(progress, steps, accept_skips=accept_skips)
    title = f"Raftswarm {clone.version}"
    (progress.files / "REPORT.txt").write_text(f"{title}, commit {clone.commit}\n\n{progress.report(steps)}")
    checksums = "".join(_checksum(file) for file in sorted(progress.files.iterdir()) if file.name != _CHECKSUMS)
    (progress.files / _CHECKSUMS).write_text(checksums)
    target = clone.receive(progress.files)
    gaps = progress.report([step for step in steps if not progress.is_done(step, accept_skips=False)])
    clone.make_tag(f"{title}\n\n{gaps}")
    print(f"{gaps}{clone.tag} is tagged, and its files are in {target}. Nothing was pushed or uploaded.")


def _run_in_order(progress: Progress, steps: Sequence[Step], lock: int) -> None:
    waiting = deque(steps)
    running: list[Run] = []
    try:
        while waiting or running:
            if waiting and _may_start(waiting[0], running):
                step = waiting.popleft()
                print(f"[{len(steps) - len(waiting)}/{len(steps)}] {step.name} ...", flush=True)
                running.append(progress.start(step, lock))
            elif ended := next(filter(Run.has_ended, running), None):
                running.remove(ended)
                print(f"{ended.step.name}: {progress.record(ended)}", flush=True)
            else:
                time.sleep(_POLL_INTERVAL_S)
    finally:
        for run in running:
            run.interrupt()
        for run in running:
            run.process.wait()


def _may_start(step: Step, running: Sequence[Run]) -> bool:
    all_share = step.shares_machine and all(run.step.shares_machine for run in running)
    return not running or (all_share and len(running) < _SIDE_BY_SIDE)


def _checksum(file: Path) -> str:
    with file.open("rb") as content:
        return f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n"
