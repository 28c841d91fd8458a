"""A new cluster's first change set, kept in a file from `init` until it is committed.

It is encrypted, because it holds the private key of the CA.
"""

import os
from pathlib import Path

from google.protobuf.message import DecodeError
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private
from swarm_api.objects_pb2 import Cluster, ObjectKind
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.errors import StartError
from swarm_manager.raft.storage.data_keys import KeyRing
from swarm_manager.raft.storage.encrypted_frames import Opener, Writer, is_encrypted

_NAME = "seed"  # part of what is authenticated: a file of an earlier build has it too


class BootstrapFile:
    """The file, encrypted with its manager's keys."""

    def __init__(self, path: Path, ring: KeyRing) -> None:
        self._path = path
        self._ring = ring

    def exists(self) -> bool:
        """Whether the file exists."""
        return is_there(self._path)

    def save(self, changes: ChangeSet) -> None:
        """Write the file durably; raises OSError."""
        writer = Writer(self._ring.current, _NAME, os.urandom)
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self._path, b"".join(writer.encrypt_all([changes.SerializeToString()])))

    def load(self) -> ChangeSet:
        """The change set; StartError when the file is damaged, RaftError when it is encrypted with other keys."""
        data = self._path.read_bytes()
        if is_encrypted(data):  # otherwise an earlier version wrote it
            data = Opener(lambda: self._ring.by_id).open_file(_NAME, data, str(self._path.parent)).data
        try:
            first = ChangeSet.FromString(data)
        except DecodeError:
            first = ChangeSet()
        if not first.changes:
            raise StartError(
                f"{self._path} is damaged, so the cluster cannot be created: run 'swarm-cli leave --force', then "
                "'swarm-cli init' again"
            )
        return first

    def cluster(self) -> Cluster | None:
        """The cluster that it creates; None when there is no file.  Raises what `load` raises."""
        if not self.exists():
            return None
        kind = ObjectKind.OBJECT_KIND_CLUSTER
        return next(change.object.cluster for change in self.load().changes if change.kind == kind)

    def remove(self) -> None:
        """Delete the file, once the change set is committed."""
        self._path.unlink()
