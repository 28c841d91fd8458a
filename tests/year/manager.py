"""The real manager with its store, its door and all loops of a leader, but without Raft, ports and tunnels."""

import asyncio
import contextlib
from concurrent.futures import Future
from types import SimpleNamespace

from google.protobuf import descriptor_pool, message_factory
from swarm_api.ids import new_id
from swarm_api.node_pb2 import OVERLAY_ENCRYPTION_OFF, InitRequest
from swarm_manager.config import Settings
from swarm_manager.offline.init import init
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.encrypted_disk import open_folder
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.server import Manager
from swarm_manager.store.bootstrap_entry import BootstrapFile

from tests.unit.manager.in_process_manager import RULES

_RULES = {path.rpartition("/")[2]: rule for path, rule in RULES.items()}


class _SoleMember:
    """A `Replica` that leads forever, and commits at once."""

    def __init__(self, node_id, machine):
        self._node_id = node_id
        self._machine = machine
        self._index = 0

    def on_leadership(self, callback):
        callback(True, 1)

    def propose(self, payload, **_):
        self._index += 1
        return _resolved(self._machine.apply(self._index, 1, payload))

    def read_index(self, _timeout_s):
        return _resolved(self._index)

    catch_up = read_index

    def status(self):
        me = self._node_id
        return SimpleNamespace(
            **dict.fromkeys(("node_id", "leader_id"), me),
            **dict.fromkeys(("commit_index", "applied_index", "last_index"), self._index),
            **dict.fromkeys(("members", "voters", "connected"), {me: "127.0.0.1:2378"}),  # noqa: RUF024 - only read
            **dict.fromkeys(("journal_error", "snapshot_error", "removed", "superseded"), ""),
            is_leader=True,
            term=1,
            leader_silence_s=0,
            unfollowed_leader=None,
            unreachable_s={me: 0},
            certificates={},
            linked_s={},
            behind_s={},
            stalled_s=0.0,
            leads_alone=True,
        )


def _resolved(result):
    future = Future()
    future.set_result(result)
    return future


class YearManager(Manager):
    """The only manager of a new cluster. It never starts again, which would empty its memory."""

    def __init__(self, folder, call_node):
        settings = Settings(state_dir=folder, run_dir=folder / "run")
        init(settings, InitRequest(advertise_address="127.0.0.1:2377", overlay_encryption=OVERLAY_ENCRYPTION_OFF))
        super().__init__(settings)
        with (
            contextlib.closing(KeyFile(LocalDisk(settings.key_dir))) as keys,
            contextlib.closing(open_folder(settings.raft_dir, keys, None)) as disk,
        ):
            self._bootstrap_file = BootstrapFile(settings.bootstrap_file, disk.ring)
        self._tunnels.call = call_node
        self._store.attach(_SoleMember(self._node.node_id, self._store.machine))

    @property
    def state(self):
        return self._store.snapshot

    async def run(self):
        await asyncio.gather(
            self._leader_loops().run(),
            self._freshness.catch_up(),
            self._refusals.run(self._record_calls),
            self._door.streams.follow(self._store),
            self._kept_logs.follow(),
        )

    async def caller(self, certificate_pem):
        """Identify the holder of a certificate, as the API's port does."""
        return await self._authenticator.holder_of(certificate_pem, "127.0.0.1")

    async def ask(self, method, who=LOCAL_ADMIN, request=None, **fields):
        """Make a call, with this request or with one of these fields."""
        rule = _RULES[method]
        request = request or rule.request_type(**fields)
        if hasattr(request, "request_id"):
            request.request_id = new_id()
        answer = await asyncio.create_task(self._door.handle(who, rule.path, request.SerializeToString()))
        described = descriptor_pool.Default().FindMethodByName(rule.path[1:].replace("/", "."))
        return message_factory.GetMessageClass(described.output_type).FromString(answer)

    def stream(self, method, who, request):
        return self._door.stream(who, _RULES[method].path, request)
