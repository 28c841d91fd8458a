"""Who this node is: node.json and its certificate, which change together."""

import threading
from dataclasses import replace
from datetime import datetime

import structlog
from swarm_api.node_file import NodeFile
from swarm_api.security.identity import CertificateError, NodeCredentials, utc_now

from swarm_worker.errors import StateError
from swarm_worker.node.storage import NodeStore

log = structlog.get_logger(__name__)


class NodeIdentity:
    """The node's identity. `replace` and `learn_managers` write files, so they and `close` block."""

    def __init__(self, store: NodeStore, node: NodeFile, credentials: NodeCredentials) -> None:
        self._store = store
        self.node = node
        self.credentials = credentials
        self.trusted_ca = credentials.trusted_ca  # checking a signature for each report would cost too much
        self.is_redirected = False  # `rejoin` has named the managers, so its own may belong to the cluster of before
        self._writing = threading.Lock()
        self._is_closed = False

    @staticmethod
    def load(store: NodeStore) -> "NodeIdentity | None":
        """The identity on disk; None when this machine is not a node. StateError when it is damaged."""
        node = store.load_node()
        if node is None:
            return None
        try:
            credentials = NodeCredentials.load(store.node_dir)
            role = credentials.identity().role
        except (OSError, CertificateError) as error:
            raise StateError(
                f"The node's certificate in {store.node_dir} cannot be used ({error}): "
                "restore it, or run 'swarm-cli leave --force' and join again."
            ) from error
        return NodeIdentity(store, replace(node, role=role), credentials)

    @property
    def certificate_ends(self) -> datetime:
        """When this node's certificate expires, or expired."""
        return self.credentials.identity().not_after

    def expiry_error(self) -> str:
        """What to do about a certificate that expired while the node was away; empty while it is valid."""
        end = self.certificate_ends
        if utc_now() < end:
            return ""
        role, without_managers = "worker", ""
        if self.node.is_manager:
            role = "manager"
            without_managers = "; if no manager works any more, 'swarm-cli rejoin --from-own-data'"
        return (
            f"This node's certificate expired at {end:%Y-%m-%d %H:%M} UTC, while the node was away: get a token on a "
            f"manager that works ('swarm-cli join-token {role}'), and run 'swarm-cli rejoin --token TOKEN' here"
            f"{without_managers}."
        )

    def manager_addresses(self) -> list[str]:
        """The managers' addresses: this node's own first, if it runs one that belongs to them."""
        is_foreign = self.is_redirected and self.node.advertise_address not in self.node.managers
        own = [self.node.advertise_address] if self.node.is_manager and not is_foreign else []
        return list(dict.fromkeys([*own, *self.node.managers]))

    def replace(self, credentials: NodeCredentials, managers: tuple[str, ...]) -> None:
        """Save and use a new certificate; its role becomes the node's."""
        with self._writing:
            if self._is_closed:
                return
            credentials.save(self._store.node_dir)
            self.credentials, self.trusted_ca = credentials, credentials.trusted_ca
            self._save(replace(self.node, role=credentials.identity().role, managers=managers or self.node.managers))

    def learn_managers(self, managers: tuple[str, ...]) -> None:
        """Remember where the cluster's managers are now. If the disk refuses, the next call tries again."""
        with self._writing:
            if self._is_closed or not managers or managers == self.node.managers:
                return
            try:
                self._save(self.node.with_managers(managers))
            except OSError as error:
                log.warning("the managers' addresses could not be saved", error=str(error))

    def close(self) -> None:
        """Wait for a write that is under way, and make no more. Cancelling a task does not end its thread."""
        with self._writing:
            self._is_closed = True

    def _save(self, node: NodeFile) -> None:
        self._store.save_node(node)
        self.node = node
