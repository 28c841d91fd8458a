"""Watches on managers that restart, lag and lose the leader: each change once, in order.

The stores are the real ones.  In place of Raft, they have one log that never fails.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

import pytest
from swarm_api.control_pb2 import WatchMessage, WatchRequest
from swarm_api.objects_pb2 import Config, ObjectKind
from swarm_manager.control import watch
from swarm_manager.control.watch import WatchRpcs
from swarm_manager.core.state.machine import Committed
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import TooOldError, UnavailableError
from swarm_manager.raft.errors import NotLeader
from swarm_manager.raft.futures import fail, resolve
from swarm_manager.store import leader_contact
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.replicated import ReplicatedStore

from tests.unit.manager.stores import MemoryStore

LEADER, FOLLOWERS = 0, (1, 2)


@pytest.fixture(autouse=True)
def _soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "POLL_INTERVAL_S", 0.001)
    monkeypatch.setattr(watch, "PROGRESS_S", 0.0)
    monkeypatch.setattr("swarm_manager.store.leader_contact.CUT_OFF_AFTER_S", 0.0)


class Log:
    """What the managers have committed."""

    def __init__(self) -> None:
        self.entries: list[bytes] = []
        self._current = Snapshot()

    def write(self, name: str) -> int:
        """Create or change a config; the index of the entry."""
        made = ChangeSetBuilder()
        made.create(Config(id=name))
        made.change_set.changes[0].object.config.spec.annotations.name = name
        made.change_set.changes[0].ClearField("expected_version")
        self.entries.append(made.change_set.SerializeToString())
        return len(self.entries)


class Manager:
    """A manager's store and its Watch; the replica applies as much of the log as a test wants."""

    def __init__(self, log: Log, image: Snapshot | None = None) -> None:
        self.log = log
        self.is_cut_off = False
        self._reads: list[tuple[int, Future[int]]] = []
        self.store = ReplicatedStore()
        self.store.attach(self)  # type: ignore[arg-type]  # what the store uses of a Replica
        self.rpcs = WatchRpcs(self.store)
        if image is not None:
            self.install(image)

    def install(self, image: Snapshot) -> None:
        """Load a snapshot in place of single entries."""
        self.store.machine.load(image, image.index)

    def apply(self, count: int = 1_000_000) -> None:
        """Apply the next entries."""
        applied = self.store.snapshot.index
        for index, payload in enumerate(self.log.entries[applied : applied + count], start=applied + 1):
            assert isinstance(self.store.machine.apply(index, 1, payload), Committed)
        waiting, self._reads = self._reads, []
        for index, read in waiting:
            if self.store.snapshot.index >= index:
                resolve(read, index)
            elif self.is_cut_off:
                fail(read, NotLeader("no leading manager answered in time"))
            else:
                self._reads.append((index, read))

    # What the store uses of a Replica

    def on_leadership(self, callback: Callable[[bool, int], None]) -> None:
        """Leadership never changes."""

    def catch_up(self, timeout_s: float) -> "Future[int]":
        read: Future[int] = Future()
        self._reads.append((1_000_000 if self.is_cut_off else len(self.log.entries), read))
        self.apply(0)
        return read

    def status(self) -> Any:
        """A status of which only the leader's silence matters."""
        silence_s = 60.0 if self.is_cut_off else 0.0
        lists = {name: {} for name in ("members", "voters", "connected", "unreachable_s", "linked_s")}
        flags = dict.fromkeys(("is_leader", "removed", "superseded", "stalled_s", "leads_alone"), False)
        numbers = dict.fromkeys(("term", "commit_index", "applied_index", "last_index"), 1)
        texts = dict.fromkeys(("node_id", "journal_error", "snapshot_error"), "")
        leaders = {"leader_id": "m0", "unfollowed_leader": None}
        return SimpleNamespace(leader_silence_s=silence_s, **leaders, **lists, **flags, **numbers, **texts)


async def settle() -> None:
    """Let everything that can continue do so."""
    for _ in range(12):
        await asyncio.sleep(0)


class Client:
    """Watches one manager at a time, and resumes on another when the watch ends."""

    def __init__(self) -> None:
        self.version = 0
        self.seen: list[tuple[int, int]] = []  # (version of the message, of its object)
        self.refusals = 0
        self._messages: AsyncIterator[WatchMessage] | None = None
        self._next: asyncio.Future[WatchMessage] | None = None

    def begin(self, manager: Manager) -> None:
        """Watch this manager, from the last version seen on."""
        self.end()
        self._messages = manager.rpcs.Watch(WatchRequest(resume_from=self.version))

    def end(self) -> None:
        """Stop the watch, if there is one."""
        if self._next is not None:
            self._next.cancel()
        self._messages = self._next = None

    async def read(self) -> None:
        """Take what has arrived."""
        while self._messages is not None:
            self._next = self._next or asyncio.ensure_future(anext(self._messages))
            await settle()
            if not self._next.done():
                return
            done, self._next = self._next, None
            try:
                self._note(done.result())
            except (TooOldError, UnavailableError):
                self.refusals += 1
                self._messages = None

    def _note(self, message: WatchMessage) -> None:
        assert message.version >= self.version
        self.version = message.version
        self.seen += [(message.version, event.object.config.meta.version.index) for event in message.events]


@pytest.mark.parametrize("seed", range(30))
async def test_a_client_sees_the_log_whatever_happens_to_the_managers(seed: int) -> None:
    rng, log, client = random.Random(seed), Log(), Client()
    managers = [Manager(log) for _ in range(3)]
    images = [Snapshot() for _ in managers]  # what each would load when it restarts
    log.write("first")
    managers[LEADER].apply()
    client.begin(managers[LEADER])
    await client.read()
    began = client.version
    assert began == 1
    for _ in range(150):
        match rng.choice(("write", "write", "apply", "restart", "snapshot", "install", "cut", "move", "read", "read")):
            case "write":
                log.write(f"c{rng.randrange(5)}")
                managers[LEADER].apply()
            case "apply":
                one = managers[rng.choice(FOLLOWERS)]
                one.apply(0 if one.is_cut_off else rng.randrange(4))
            case "restart":
                which = rng.choice(FOLLOWERS)
                managers[which] = Manager(log, images[which])
            case "snapshot":
                which = rng.choice(FOLLOWERS)
                images[which] = managers[which].store.snapshot
            case "install":
                managers[rng.choice(FOLLOWERS)].install(managers[LEADER].store.snapshot)
            case "cut":
                one = managers[rng.choice(FOLLOWERS)]
                one.is_cut_off = not one.is_cut_off
            case "move":
                client.begin(rng.choice(managers))
            case "read":
                await client.read()
    client.begin(managers[LEADER])
    await client.read()
    wanted = range(began + 1, len(log.entries) + 1)
    assert client.seen == [(index, index) for index in wanted]
    client.end()


async def test_a_restarted_manager_does_not_take_its_past_for_news() -> None:
    log, client = Log(), Client()
    for number in range(5):
        log.write(f"c{number}")
    manager = Manager(log)
    client.begin(manager)  # from now on
    await client.read()
    assert not client.version, "it has not caught up"
    manager.apply()
    await client.read()
    assert (client.version, client.seen) == (5, [])
    log.write("new")
    manager.apply()
    await client.read()
    assert client.seen == [(6, 6)]
    client.end()


async def test_a_watch_ends_on_a_manager_that_is_cut_off() -> None:
    log = Log()
    log.write("x")
    manager = Manager(log)
    manager.apply()
    messages = manager.rpcs.Watch(WatchRequest())
    assert (await anext(messages)).version == 1
    manager.is_cut_off = True
    with pytest.raises(UnavailableError, match="lost contact with the leader"):
        await anext(messages)
    with pytest.raises(UnavailableError, match="No leading manager"):
        await anext(manager.rpcs.Watch(WatchRequest(resume_from=1)))


async def test_progress_is_announced_when_a_filter_hides_everything() -> None:
    log = Log()
    log.write("x")
    manager = Manager(log)
    manager.apply()
    messages = manager.rpcs.Watch(WatchRequest(kinds=[ObjectKind.OBJECT_KIND_SERVICE]))
    assert (await anext(messages)).version == 1
    for number in range(3):
        log.write(f"hidden {number}")
    manager.apply()
    assert await anext(messages) == WatchMessage(version=4)


async def test_heartbeats_repeat_the_version_until_the_manager_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "HEARTBEAT_S", 0.0)
    log = Log()
    log.write("x")
    manager = Manager(log)
    manager.apply()
    plain = manager.rpcs.Watch(WatchRequest())
    await anext(plain)
    next_plain = asyncio.ensure_future(anext(plain))
    beating = manager.rpcs.Watch(WatchRequest(heartbeats=True))
    assert [await anext(beating) for _ in range(4)] == [WatchMessage(version=1)] * 4
    manager.is_cut_off = True
    with pytest.raises(UnavailableError):
        await anext(beating)
    with pytest.raises(UnavailableError):  # and no message came before
        await next_plain


async def test_a_forgotten_version_is_refused_before_the_first_message() -> None:
    log = Log()
    log.write("x")
    log.write("y")
    leader = Manager(log)
    leader.apply()
    restarted = Manager(log, leader.store.snapshot)
    await settle()
    with pytest.raises(TooOldError, match="remembered from version 2"):
        await anext(restarted.rpcs.Watch(WatchRequest(resume_from=1)))


async def test_a_version_of_the_future_is_of_another_past() -> None:
    log = Log()
    log.write("x")
    manager = Manager(log)
    manager.apply()
    with pytest.raises(TooOldError, match="restored or recovered; list again"):
        await anext(manager.rpcs.Watch(WatchRequest(resume_from=9)))


@pytest.mark.parametrize("entries_of_raft", [0, 1, 3])
async def test_the_state_of_a_snapshot_can_be_followed_from_its_own_index(entries_of_raft: int) -> None:
    """A snapshot may end with entries that leave the state alone, such as the one that adds a manager."""
    log = Log()
    log.write("a")
    leader = Manager(log)
    leader.apply()
    image = leader.store.snapshot
    last_index = image.index + entries_of_raft
    joiner = Manager(log)
    joiner.store.machine.load(image, last_index)
    await settle()

    commits = joiner.store.follow(joiner.store.snapshot.index)
    log.write("b")
    joiner.store.machine.apply(last_index + 1, 1, log.entries[-1])

    assert [batch.index for batch in await anext(commits)] == [last_index + 1]
    with pytest.raises(TooOldError):
        await anext(joiner.store.follow(image.index - 1))


def test_a_manager_that_stood_still_has_time_to_hear_from_the_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_contact, "CUT_OFF_AFTER_S", 1.5)
    clock, store = SimpleNamespace(monotonic=lambda: 0.0), MemoryStore()
    monkeypatch.setattr(leader_contact, "time", clock)
    contact = leader_contact.LeaderContact(store)
    contact.check(has_news=False)
    store.leads, clock.monotonic = False, lambda: 60.0
    contact.check(has_news=False)
    clock.monotonic = lambda: 62.0
    with pytest.raises(UnavailableError):
        contact.check(has_news=False)
