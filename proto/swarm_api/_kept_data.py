"""Decides whether a manager that is told to go may delete its data: not if the leader that says so is behind it.

    manager/committed.json   how far this manager's log is known to be committed
    manager/kept.json        the same file, renamed: the data are kept, and no manager starts on them

A manager hears of its removal from another member, and its daemon of the demotion from the leader.  Both ask
`must_keep`.  The daemon cannot read the log, which may be locked, so the manager notes its progress beside it.  The
note may lag, but it is never ahead.  In one history, a member gets no entries after its removal, so its note is below
the index of whoever tells it.  If it is above, the others have lost writes that these data hold.

The leader's index overtakes the note sooner or later, so the decision stands until a person recovers the cluster, here
or elsewhere, or deletes the data.
"""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from swarm_api.ca_pb2 import IssueNodeCertificateResponse
from swarm_api.epochs import epoch_of
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import sync_folder, write_private
from swarm_api.node_paths import NodePaths


@dataclass(frozen=True, slots=True, order=True)
class Progress:
    """How far a log is committed.  Terms do not count: a member that elects itself on old data has the highest."""

    epoch: int
    index: int


def issuer_progress(answer: IssueNodeCertificateResponse) -> Progress:
    """Return how far the leader was that renewed this certificate."""
    return Progress(answer.epoch, answer.committed_index)


def progress_at(term: int, committed_index: int) -> Progress:
    """Return the progress of a member in this term."""
    return Progress(epoch_of(term), committed_index)


def note_progress(paths: NodePaths, progress: Progress) -> None:
    """Record this manager's progress, unless more is known: one that starts knows less at first.  Raises OSError."""
    noted = _read(_note(paths))
    if noted is None or noted < progress:
        write_private(_note(paths), json.dumps(asdict(progress)).encode() + b"\n")


def forget_progress(paths: NodePaths) -> None:
    """Forget what was noted and decided about data that have been replaced.  Raises OSError."""
    _note(paths).unlink(missing_ok=True)
    _mark(paths).unlink(missing_ok=True)


def must_keep(paths: NodePaths, leader: Progress) -> bool:
    """Return whether the data must stay though a leader with this progress dismisses the manager, and record it.

    The manager must have stopped.  Raises OSError.
    """
    if is_kept(paths):
        kept = _read(_mark(paths))
        return kept is None or leader.epoch <= kept.epoch
    own = _read(_note(paths))
    if own is None or leader >= own or not is_there(paths.raft_dir):
        return False
    _note(paths).rename(_mark(paths))  # which a full disk allows
    sync_folder(paths.manager_dir)
    return True


def is_kept(paths: NodePaths) -> bool:
    """Return whether a leader that was behind has dismissed this manager, and no person has decided since."""
    return is_there(_mark(paths))


def why_kept(paths: NodePaths) -> str:
    """Return what happened, and the two ways out."""
    return (
        "a leader that was behind this manager dismissed it, so it keeps its data: they hold writes that the cluster "
        f"has lost. To give them up, delete {paths.manager_dir} on its machine. To go on from them, and give up what "
        "the others have written since, run 'swarm-cli recover --force-new-cluster --even-with-quorum' there, then "
        "'swarm-cli rejoin ADDRESS' with its address on every other node"
    )


def _read(file: Path) -> Progress | None:
    """Return the progress in this file; None if it is missing or damaged."""
    try:
        data = json.loads(file.read_bytes())
        return Progress(int(data["epoch"]), int(data["index"]))
    except (FileNotFoundError, ValueError, TypeError, KeyError):
        return None


def _note(paths: NodePaths) -> Path:
    return paths.manager_dir / "committed.json"


def _mark(paths: NodePaths) -> Path:
    return paths.manager_dir / "kept.json"
