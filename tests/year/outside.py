"""What a manager reaches outside the cluster: a backup target, an ACME CA and a receiver of alerts."""

import contextlib
import json
import time
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from unittest.mock import patch

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic, Snapshot
from swarm_api.security.identity import certificate_builder, load_certificate, load_key
from swarm_manager.ca.route_certificates import create_route_ca


class Outside:
    """While it is `in_place`, the manager starts no program and opens no connection."""

    def __init__(self):
        self.repositories = {}  # the snapshots of each, by their ids
        self.ca = create_route_ca(time.time())
        self.delivered_alerts = 0
        self._numbers = count(1)

    @contextlib.contextmanager
    def in_place(self):
        stand_ins = {
            "control.backup_repositories.Restic": partial(_Repository, self),
            "leader.state_copier.write_backup": lambda *_, **__: [b"state"],  # its key is slow on purpose
            "control.route_certificates.open_session": lambda *_: contextlib.nullcontext(self),
            "leader.certificate_orderer.open_session": lambda *_: contextlib.nullcontext(self),
            "acme_client.name_check.NameCheck.wait_for_proxies": _succeed,
            "acme_client.name_check.NameCheck.check": _succeed,
            "leader.channel_sender.deliver": self._deliver,
        }
        with contextlib.ExitStack() as patches:
            for name, stand_in in stand_ins.items():
                patches.enter_context(patch(f"swarm_manager.{name}", stand_in))
            yield self

    def store(self, repository, tags=()):
        snapshot = Snapshot(f"{next(self._numbers):08x}", datetime.now(UTC), tuple(tags))
        self.repositories[repository.path][snapshot.id] = snapshot
        return StoredSnapshot(id=snapshot.id, size_bytes=10**6)

    async def call(self, step, *arguments):
        """Answer as a session with the CA does."""
        if step == "finish":
            return self._issue(*arguments)
        return {"register": {"url": "account"}, "order": "order", "validate": None, "advice": (None, 86400)}[step]

    def _issue(self, _order, host, key_pem):
        now = datetime.now(UTC)
        signer = load_key(self.ca.key_pem)
        issuer = load_certificate(self.ca.chain_pem).subject
        key = load_key(key_pem.encode()).public_key()
        return (
            certificate_builder(x509.Name([]), issuer, key, now, now + timedelta(days=45))
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=True)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
            .sign(signer, SHA256())
            .public_bytes(Encoding.PEM)
            .decode()
        )

    async def _deliver(self, *_):
        self.delivered_alerts += 1


class _Repository(Restic):
    def __init__(self, outside, repository, _patience_s):
        super().__init__(repository)
        self._outside = outside

    def _stored(self):
        if self._repository.path not in self._outside.repositories:
            raise ResticError(Cause.NO_REPOSITORY, self._repository.path)
        return self._outside.repositories[self._repository.path]

    async def init(self):
        self._outside.repositories[self._repository.path] = {}

    async def snapshots(self):
        return list(self._stored().values())

    async def store(self, _filename, _content, tags=()):
        return self._outside.store(self._repository, tags)

    async def prune(self):
        pass

    async def run(self, command, *arguments):
        stored = self._stored()
        if command == "forget":
            # With a policy restic chooses, which is not modelled.
            for snapshot_id in list(stored)[:-10] if "--prune" in arguments else arguments:
                stored.pop(snapshot_id, None)
        return json.dumps({"id": self._repository.path}).encode() if command == "cat" else b""


async def _succeed(*_):
    pass
