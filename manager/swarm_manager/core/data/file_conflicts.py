"""The words for a deploy whose files cannot all arrive. After `finalize` they refuse it, and before that they warn."""

from collections.abc import Iterable
from dataclasses import dataclass

from swarm_api.releases import Release, cluster_version
from swarm_api.text._file_names import listed
from swarm_api.text._quoting import shell_word
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.snapshot import View

_KEYS = (
    "give the mount 'x-files: checkout', so that your files arrive and the cluster's versions are set aside, or "
    "'x-files: cluster', so that no deploy changes that folder"
)


@dataclass(frozen=True, slots=True)
class Conflict:
    """Why a change of the checkout cannot arrive, and what the user can do. Neither is a whole sentence."""

    cause: str
    way_out: str
    flag: str = ""  #: the one that settles it for one deploy

    def refusal(self) -> tuple[str, Remedy]:
        """Return the cause and the remedy of an error."""
        action = f"{self.way_out[0].upper()}{self.way_out[1:]}."
        return f"{self.cause}, so nothing was changed", Remedy(action=action, cli=self._advice())

    def warning(self) -> str:
        """Return the sentence for a deploy or rollback that goes on."""
        return f"{self.cause}, so the cluster keeps what it has there; {self._advice()}"

    def _advice(self) -> str:
        if not self.flag:
            return f"{self.way_out}."
        return f"{self.way_out}. For one deploy, 'swarm-cli up {self.flag}' applies yours."


def refuses_conflicts(view: View) -> bool:
    """Say whether the cluster applies all of a deploy's files or none."""
    return cluster_version(view.cluster) >= Release(0, 8)


def changed_by_both(paths: Iterable[str]) -> Conflict:
    """Return the conflict at these paths of a container."""
    return Conflict(
        f"This deploy changes {listed(paths)}, where the cluster has its own data", _KEYS, "--overwrite-files"
    )


def large_data_changed_by_both(path: str) -> Conflict:
    """Return the conflict in data that only come as a whole."""
    cause = f"This deploy changes the large data at {path}, where the cluster has its own"
    return Conflict(cause, _KEYS, f"--overwrite-files={shell_word(path)}")


def in_the_way(paths: Iterable[str]) -> Conflict:
    """Return the conflict that `x-files: checkout` does not settle."""
    cause = f"This deploy has files at {listed(paths)}, where containers have put something else"
    return Conflict(cause, "move that away in a container, and deploy again")


def unanswered(node: str, target: str, flag: str) -> Conflict:
    """Return what stands for a conflict while a node cannot be asked."""
    cause = f"Node {node} has not said whether containers have changed the same files in {target} as this deploy"
    return Conflict(cause, f"deploy again when it answers, or {_KEYS}", flag)


def without_upload(source: str, reason: str) -> Conflict:
    """Return the conflict of large data in a mount that has read-only copies."""
    return Conflict(
        f"{source} {reason}, and its mount has no volume to upload it to",
        "give the mount 'x-files: checkout' and no 'x-any-node' to upload it, or 'x-files: cluster' to do without it "
        "and without later changes, or move it out of that folder",
    )
