"""A simulated cluster in which nothing goes wrong but what a test does to it."""

from collections.abc import Callable
from typing import Any

from swarm_manager.raft.codec import Entry, Message, regular_command
from swarm_manager.raft.consensus.core import RaftCore

from tests.sim.world import Sabotage, SimMember, World

MAX_ADVANCES = 4000
WRITES = 6


def world(members: int = 3, compact_entries: int = 100_000) -> World:
    """A cluster without faults."""
    made = World(1, Sabotage(), members=members, compact_entries=compact_entries)
    made.job_s = 0.01
    return made


def run_until(world: World, condition: Callable[[], Any], limit_s: float = 10.0) -> Any:
    """Simulate until the condition holds; AssertionError after so many simulated seconds."""
    end = world.clock.now + limit_s
    for _ in range(MAX_ADVANCES):  # a member that spins does not let time pass
        if value := condition():
            return value
        if world.clock.now > end:
            break
        world.advance()
    raise AssertionError("it never came to that: " + world._describe())


def wait_s(lab: World, seconds: float) -> None:
    """Simulate for so many seconds."""
    start = lab.clock.now
    run_until(lab, lambda: lab.clock.now > start + seconds, seconds + 1)


def leader(world: World) -> SimMember:
    found: SimMember = run_until(
        world, lambda: next((m for m in world.living() if m.core is not None and m.core.is_ready), None)
    )
    return found


def write(world: World, member: SimMember, payload: bytes) -> object:
    assert member.core is not None
    future = member.core.proposals.submit(payload, None, world.clock.now + 5)
    member.wake_at = world.clock.now
    run_until(world, future.done)
    return future.result()


class LoneMember:
    """A member taken out of its cluster: it hears only what a test tells it, and what it sends is kept."""

    def __init__(self, member: SimMember, peers: list[str]) -> None:
        assert member.core is not None
        self.member = member
        self.core: RaftCore = member.core
        self.peers = peers
        self.sent: list[tuple[str, Message]] = []
        self.core.transport.send_own = self._send  # type: ignore[method-assign]

    def _send(self, peer: str, *messages: Message) -> bool:
        self.sent += [(peer, message) for message in messages]
        return True

    def hear(self, kind: str, peer: str | None = None, **fields: Any) -> None:
        """Handle this message of a peer's, by default in the member's own term."""
        message = {"type": kind, "term": self.core.term, **fields}
        self.core.message_filter.incoming(peer or self.peers[0], message)

    def hear_entries(self, after: int, entries: list[Entry], commit: int = 0, **fields: Any) -> None:
        """A leader replicates these entries, which follow the one at `after`."""
        previous = self.core.journal.entry(after)
        assert previous is not None
        place = {"prevLogIdx": after, "prevLogTerm": previous[2]}
        self.hear("append_entries", **{"seq": 1, "commit_index": commit, **place, "entries": entries, **fields})

    def acks(self) -> list[Message]:
        """What it acknowledges once all is on its disk."""
        self.core.message_filter.release_acks()
        return [message for _, message in self.sent if message["type"] == "next_node_idx"]

    def held(self, first: int, last: int) -> list[Entry]:
        """These entries of its log."""
        return [entry for index in range(first, last + 1) if (entry := self.core.journal.entry(index)) is not None]

    def append_alone(self, count: int) -> int:
        """Append entries that no other member has, as one that led without a quorum; the index before them."""
        end = self.core.journal.last_index
        for index in range(end + 1, end + 1 + count):
            self.core.journal.add(regular_command(b"alone%d" % index), index, self.core.term)
        return end


def lone_members() -> tuple[LoneMember, LoneMember]:
    """The leader and a follower, each taken out of a cluster whose members all have the same log."""
    lab = world()
    first = leader(lab)
    for number in range(WRITES):
        write(lab, first, b"%d" % number)
    run_until(lab, lambda: len({m.core.applied_index for m in lab.living() if m.core is not None}) == 1)
    second = next(member for member in lab.living() if member is not first)
    others = [[peer for peer in lab.members if peer != member.node_id] for member in (first, second)]
    others[1].sort(key=lambda peer: peer != first.node_id)
    return LoneMember(first, others[0]), LoneMember(second, others[1])
