"""Where a node keeps its files.

<state>/node/       who it is: node.json, node.crt, node.key, ca.crt, overlay.key
<state>/manager/    Raft data and keys of its manager, if it has one
<state>/worker/     the last assignments, images on their way, and the logs of removed containers
<state>/log/        what manager and, without systemd, worker print
<run>/              sockets, process ids, and secrets in memory: gone after a reboot
"""

import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from swarm_api.defaults import RUN_DIR, STATE_DIR
from swarm_api.files._presence import is_there

RESOLV_CONF = Path("/etc/resolv.conf")  # the machine's own
CERTIFICATE_FILE_NAME, KEY_FILE_NAME = "node.crt", "node.key"  # in `node_dir`
_STATE_DIR_VARIABLE = "RAFTSWARM_STATE_DIR"
_RUN_DIR_VARIABLE = "RAFTSWARM_RUN_DIR"


@dataclass(frozen=True, slots=True)
class NodePaths:
    """The paths below one pair of directories; several pairs make several nodes of a machine."""

    state_dir: Path = Path(STATE_DIR)
    run_dir: Path = Path(RUN_DIR)

    @staticmethod
    def find(
        state_dir: str | None = None, run_dir: str | None = None, environ: Mapping[str, str] = os.environ
    ) -> "NodePaths":
        """The directories given, else those that the environment names, else the usual ones."""
        return NodePaths(
            Path(state_dir or environ.get(_STATE_DIR_VARIABLE) or STATE_DIR).absolute(),
            Path(run_dir or environ.get(_RUN_DIR_VARIABLE) or RUN_DIR).absolute(),
        )

    @property
    def node_dir(self) -> Path:
        """The node's identity: node.json and its certificate."""
        return self.state_dir / "node"

    @property
    def copy_mark(self) -> Path:
        """Exists on a copy of a node's machine, and has the original's address."""
        return self.node_dir / "copy-of"

    @property
    def last_machine_file(self) -> Path:
        """Has the hardware and the address of the machine on which the node last ran."""
        return self.node_dir / "machine.json"

    @property
    def manager_dir(self) -> Path:
        """All data of this node's manager."""
        return self.state_dir / "manager"

    @property
    def raft_dir(self) -> Path:
        """The manager's journal, vote and snapshot."""
        return self.manager_dir / "raft"

    @property
    def new_raft_dir(self) -> Path:
        """Complete Raft data that replace those in `raft_dir` when the manager starts."""
        return self.manager_dir / "raft.next"

    @property
    def bootstrap_file(self) -> Path:
        """The new cluster's first change set, until it is committed."""
        return self.manager_dir / "seed.changeset"

    @property
    def members_file(self) -> Path:
        """The members that the manager started Raft with."""
        return self.manager_dir / "members.json"

    @property
    def worker_dir(self) -> Path:
        """What the daemon remembers about its tasks."""
        return self.state_dir / "worker"

    @property
    def images_dir(self) -> Path:
        """Layers on their way from or to other nodes, and which images the cluster brought here."""
        return self.worker_dir / "images"

    @property
    def kept_logs_dir(self) -> Path:
        """The logs of removed containers."""
        return self.worker_dir / "logs"

    @property
    def ended_runs_dir(self) -> Path:
        """Which tasks have had the containers that were taken over, and when."""
        return self.worker_dir / "runs"

    @property
    def restores_dir(self) -> Path:
        """Has a link to the files that each restore of a volume has gathered so far."""
        return self.worker_dir / "restores"

    @property
    def swaps_dir(self) -> Path:
        """Has a journal while a restore replaces the files of its volumes."""
        return self.worker_dir / "swaps"

    @property
    def restored_dir(self) -> Path:
        """Names the last restore of each volume from a backup target, so that a new leader does not repeat it."""
        return self.worker_dir / "restored"

    @property
    def backup_notes_dir(self) -> Path:
        """Says for each backup under way which containers it pauses, and which hooks must follow it."""
        return self.worker_dir / "backup-notes"

    @property
    def overlay_key_file(self) -> Path:
        """The node's private keys for encrypted overlay networks."""
        return self.node_dir / "overlay.key"

    @property
    def no_router_mark(self) -> Path:
        """Exists if the machine forwarded no IPv6 packets before its first network with IPv6."""
        return self.worker_dir / "no-ipv6-router"

    @property
    def commands_dir(self) -> Path:
        """Has a file for each command of `exec` or `run` that this worker or the next may have to end."""
        return self.run_dir / "commands"

    @property
    def proxy_dir(self) -> Path:
        """The configuration, keys and sockets of the proxy, while this node routes."""
        return self.run_dir / "proxy"

    @property
    def log_dir(self) -> Path:
        """Logs of processes that run in the background."""
        return self.state_dir / "log"

    @property
    def manager_log_file(self) -> Path:
        """What this node's manager prints."""
        return self.log_dir / "manager.log"

    @property
    def node_socket(self) -> Path:
        """Where the daemon (swarm-worker) listens; only root may open it."""
        return self.run_dir / "node.sock"

    @property
    def docker_socket(self) -> Path:
        """Where a manager serves Docker's API for the whole cluster."""
        return self.run_dir / "docker.sock"

    @property
    def manager_socket(self) -> Path:
        """Where this node's manager listens; only root may open it, and every caller is an admin."""
        return self.run_dir / "manager.sock"

    @property
    def locked_mark(self) -> Path:
        """Exists while this node's manager waits for the unlock key."""
        return self.run_dir / "manager.locked"

    @property
    def web_problem_file(self) -> Path:
        """Exists while this node's manager cannot open the web page's port, and says why."""
        return self.run_dir / "manager.web-problem"

    @property
    def worker_pid_file(self) -> Path:
        """The daemon's process id; the daemon holds a lock on the file while it runs."""
        return self.run_dir / "worker.pid"

    @property
    def manager_pid_file(self) -> Path:
        """The process id of this node's manager."""
        return self.run_dir / "manager.pid"

    def manager_data_error(self) -> str:
        """Why this machine, which is not a node, cannot become one: a manager's data would be mixed with another's.

        Empty when there are no such data.
        """
        if not is_there(self.raft_dir) or not any(self.raft_dir.iterdir()):
            return ""
        return (
            f"{self.raft_dir} holds the data of a manager already: move {self.manager_dir} away first, or delete it "
            "with 'swarm-cli leave --force'"
        )

    def remove_leftovers(self) -> None:
        """Remove what an `init` or `restore` that failed left, and the next manager would take for its own.

        Only for a machine that is not a node.  Raises OSError.
        """
        self.members_file.unlink(missing_ok=True)
        self.bootstrap_file.unlink(missing_ok=True)
        if is_there(self.new_raft_dir):
            shutil.rmtree(self.new_raft_dir)


def rotated(log_file: Path) -> Path:
    """The older part of a log."""
    return log_file.with_suffix(".log.1")
