"""The order of a release: the steps that are left, then the checksums, and last the tag."""

import hashlib
from collections.abc import Sequence
from pathlib import Path

from distribution.release import ReleaseError
from distribution.release.progress import Progress
from distribution.release.steps import Step

_CHECKSUMS = "SHA256SUMS"


def run_steps(progress: Progress, steps: Sequence[Step], *, accept_skips: bool = False) -> None:
    """Run the steps that are not done. A failure stops no other step, and is raised at the end."""
    progress.clone.require_unchanged()
    with progress.locked() as lock:
        left = [step for step in steps if not progress.is_done(step, accept_skips=accept_skips)]
        print(f"{len(left)} of {len(steps)} steps are left. The logs are in {progress.folder}.")
        for number, step in enumerate(left, 1):
            print(f"[{number}/{len(left)}] {step.name}: ", end="", flush=True)
            print(progress.run(step, lock), flush=True)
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


def _checksum(file: Path) -> str:
    with file.open("rb") as content:
        return f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n"
