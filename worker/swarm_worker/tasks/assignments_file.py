"""The node's last assignments on disk, without secrets and configs.

They let a restarted daemon adopt its containers and keep their networks in place while no manager answers.  They are
not an order to start anything: after a reboot the managers have replaced this node's tasks elsewhere, so nothing starts
until a leader says what is wanted now.  For the same reason they are not synced to disk: after a power loss there is
nothing to adopt.
"""

from pathlib import Path

from google.protobuf.message import DecodeError
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.files.atomic_file import write_private
from swarm_api.node_paths import NodePaths


class AssignmentsFile:
    """The file `worker/assignments` in the state directory."""

    def __init__(self, state_dir: Path) -> None:
        self.path = NodePaths(state_dir).worker_dir / "assignments"

    def load(self) -> SessionMessage:
        """Return the last assignments saved; empty when there are none that can be read."""
        try:
            return SessionMessage.FromString(self.path.read_bytes())
        except (FileNotFoundError, DecodeError):
            return SessionMessage()

    def save(self, message: SessionMessage, encoded_rest: bytes = b"") -> None:
        """Replace the file. `encoded_rest` is a second message, which `load` merges with the first."""
        self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self.path, message.SerializeToString() + encoded_rest, durable=False)
