"""What a deploy and its plan say of the files that change or stay."""

from collections.abc import Iterable

from swarm_api.spec._sent_files import is_within
from swarm_api.text._file_names import listed, shown_path

from swarm_manager.core.data.file_conflicts import Conflict, refuses_conflicts
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.project_files.next_files import NextFiles
from swarm_manager.core.state.snapshot import View


def names(target: str, paths: Iterable[str]) -> str:
    """Name files of the mount at `target`."""
    return listed(shown_path(target, path) for path in paths)


def kept(target: str, paths: Iterable[str], *, follows_checkout: bool) -> str:
    """Return the sentence for files of which the checkout says nothing."""
    text = f"The cluster keeps {names(target, paths)}, which this checkout lacks; --overwrite-files=PATH removes one."
    return text if follows_checkout else f"{text} If the mount is a build, 'x-files: checkout' removes all such files."


def live_databases(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for SQLite files that both sides have changed."""
    return (
        f"The cluster keeps its database {names(target, paths)}, which containers have changed. Only "
        "--overwrite-files=PATH with that path sets it aside for yours."
    )


def uploaded_databases(target: str, paths: Iterable[str], upload: str) -> str:
    """Return the sentence for such files in large data, which the flag replaces only as a whole."""
    return (
        f"The cluster keeps its database {names(target, paths)}, which containers have changed. Only "
        f"--overwrite-files={shown_path(target, upload)} replaces it, and sets aside all that the cluster has there."
    )


def lacking_uploads(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for large data that a rollback cannot bring back."""
    return (
        f"The large data at {names(target, paths)} stay as they are, because containers have changed them or the node "
        "no longer has this revision's; a deploy with --overwrite-files=PATH uploads yours."
    )


def replaced_ignored(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for ignored files of a stack that several checkouts deploy."""
    return (
        f"This checkout has its own versions of the ignored {names(target, paths)}, so the deploy replaces them. If "
        "those of another checkout were right, 'swarm-cli rollback' brings them back."
    )


def removed_ignored(target: str, paths: Iterable[str], volume: str) -> str:
    """Return the sentence for files of a written folder that git may not bring back: ignored or uploaded ones."""
    return f"This checkout lacks {names(target, paths)}, so the deploy removes them. {_way_back(volume)}"


def replaced_writes(target: str, paths: Iterable[str], volume: str) -> str:
    """Return the sentence for files that both sides have changed, in a folder that follows the checkout."""
    return (
        f"Containers have changed {names(target, paths)}, and 'x-files: checkout' replaces or removes them. "
        f"{_way_back(volume)}"
    )


def _way_back(volume: str) -> str:
    return f"They are set aside, and 'swarm-cli volume backup --removed {volume} FILE' gets the last three sets back."


def tell_changes(findings: Findings, release: NextFiles, target: str, *, is_written: bool) -> None:
    """Name the files that a release changes. What it removes from a written folder is for the node to say."""
    if release.files.belongs_to_cluster:
        return
    if release.changed:
        findings.reminders.append(f"Files that are new or changed: {names(target, release.changed)}.")
    if release.removed and not is_written:
        findings.reminders.append(f"Files that are removed: {names(target, release.removed)}.")
    may_surprise = release.files.follows_checkout or not release.files.facts.is_sole
    if release.removed_untracked and may_surprise and not is_written:
        findings.warnings.append(
            f"This checkout lacks {names(target, release.removed_untracked)}, so the deploy removes them. If they are "
            "still needed, 'swarm-cli rollback' brings them back."
        )
    if release.replaced_ignored and not (is_written or release.files.facts.is_sole):
        findings.warnings.append(replaced_ignored(target, release.replaced_ignored))
    if lacking := [path for path in release.kept if not is_within(path, release.files.left_out)]:
        findings.notes.append(kept(target, lacking, follows_checkout=release.files.follows_checkout))


def refuse(view: View, findings: Findings, conflict: Conflict) -> None:
    """Raise FolderError, or only warn before `finalize`."""
    if refuses_conflicts(view):
        raise FolderError(*conflict.refusal())
    findings.warnings.append(conflict.warning())
