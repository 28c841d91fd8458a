"""The state directory of the daemon: who this node is, and how the machine stops being a node."""

import shutil
from pathlib import Path

from swarm_api._kept_data import Progress, must_keep
from swarm_api.files.atomic_file import write_private
from swarm_api.node_file import NodeFile, NodeFileError
from swarm_api.node_paths import NodePaths
from swarm_api.security.identity import NodeCredentials

from swarm_worker.errors import StateError


class NodeStore:
    """The state directory, as the daemon sees it."""

    def __init__(self, state_dir: Path) -> None:
        self._paths = NodePaths(state_dir)
        self.node_dir = self._paths.node_dir
        self._copy_mark = self._paths.copy_mark
        self.last_machine_file = self._paths.last_machine_file

    def load_node(self) -> NodeFile | None:
        """Who this node is; None when the machine is not a node. StateError when the file is damaged."""
        try:
            return NodeFile.load(self.node_dir)
        except (OSError, NodeFileError) as error:
            raise StateError(f"{error}: restore the file, or remove it and join again.") from error

    def save_node(self, node: NodeFile) -> None:
        """Replace node.json."""
        node.save(self.node_dir)

    def load_original_address(self) -> str:
        """Return the address of the machine of which this one is a copy; empty if it is no copy."""
        try:
            return self._copy_mark.read_text(errors="replace")
        except FileNotFoundError:
            return ""
        except OSError as error:
            raise StateError(f"{self._copy_mark} cannot be read ({error.strerror}): check the disk.") from error

    def mark_as_copy(self, original_address: str) -> None:
        """Remember that this machine is a copy of the one at this address."""
        write_private(self._copy_mark, original_address.encode())

    def unmark_as_copy(self) -> None:
        """Let this machine be its node again, whichever it last ran on."""
        self.last_machine_file.unlink(missing_ok=True)
        self._copy_mark.unlink(missing_ok=True)

    def refuse_manager_data(self) -> None:
        """Raise StateError when a manager's data are here, though this machine is not a node."""
        if error := self._paths.manager_data_error():
            raise StateError(f"{error}.")

    def save_new_node(self, credentials: NodeCredentials, node: NodeFile) -> None:
        """Make this machine a node.  StateError when the disk refuses: it is not one then."""
        try:
            self._paths.remove_leftovers()
            shutil.rmtree(self._paths.kept_logs_dir, ignore_errors=True)  # they are another cluster's
            self.unmark_as_copy()
            credentials.save(self.node_dir)
            node.save(self.node_dir)  # last: this file alone makes it a node
        except OSError as error:
            raise StateError(
                f"{self._paths.state_dir} cannot be written ({error.strerror or error}), so this machine did not "
                "join: make room, then join again."
            ) from error

    def forget_everything(self) -> None:
        """Remove identity and data: this machine is not a node any more. Its own logs stay."""
        NodeFile.remove(self.node_dir)  # first what makes it a node: a crash in here leaves no half node
        self.forget_manager()
        for folder in (self._paths.worker_dir, self.node_dir):
            shutil.rmtree(folder, ignore_errors=True)

    def dismiss_manager(self, leader: Progress) -> bool:
        """Remove the data of a stopped manager that this leader has demoted. False: it was behind, so they are kept.

        Raises OSError.
        """
        if must_keep(self._paths, leader):
            return False
        self.forget_manager()
        return True

    def forget_manager(self) -> None:
        """Remove the data of the manager that ran here."""
        shutil.rmtree(self._paths.manager_dir, ignore_errors=True)
