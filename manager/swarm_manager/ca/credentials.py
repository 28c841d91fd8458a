"""This node's certificate on disk, which the node's daemon renews while the manager runs."""

from pathlib import Path

import structlog
from swarm_api.node_paths import CERTIFICATE_FILE_NAME
from swarm_api.security.identity import NodeCredentials
from swarm_api.security.join_token import IdentityError

_log = structlog.get_logger("credentials")


class CredentialsFile:
    """Reads the node's credentials again when node.crt was replaced.

    `current` is also called from gRPC's threads.  It costs a stat and, rarely, a read; two threads that read at once
    both get the new credentials.
    """

    def __init__(self, folder: Path) -> None:
        """Read the credentials; FileNotFoundError or IdentityError when they are missing or not usable."""
        self._folder = folder
        self._stamp = self._read_stamp()
        self._credentials = NodeCredentials.load(folder)

    def current(self) -> NodeCredentials:
        """The credentials to use for a new connection; the same object until they change."""
        try:
            stamp = self._read_stamp()
            if stamp != self._stamp:
                self._credentials = NodeCredentials.load(self._folder)
                self._stamp = stamp
                _log.info("the node's certificate was renewed")
        except (OSError, IdentityError) as error:
            _log.warning("the node's certificate cannot be read; using the previous one", why=str(error))
        return self._credentials

    def _read_stamp(self) -> tuple[int, int]:
        found = (self._folder / CERTIFICATE_FILE_NAME).stat()
        return (found.st_mtime_ns, found.st_ino)
