"""Who leads: the address to forward calls to, and the reason when no manager leads."""

import time
from typing import Protocol

from swarm_api.types_pb2 import Remedy

from swarm_manager.core.cluster.lost_quorum import certificate_has_ended, locked_out, names_of, quorum_remedy
from swarm_manager.errors import JournalFullError, NotLeaderError
from swarm_manager.store.interface import RaftView, Store
from swarm_manager.store.managers import api_address


class Leadership(Protocol):
    """Who leads, as far as this manager knows."""

    def leads(self) -> bool:
        """Whether this manager leads and has applied an entry of its own term."""

    def leader_address(self) -> str | None:
        """The API address of another manager that leads; None: this one leads, or none is known."""

    def no_leader(self) -> NotLeaderError | JournalFullError:
        """Why this manager does not lead: which others are missing, which one leads, or its own full disk."""

    def uncallable_leader(self) -> NotLeaderError | JournalFullError:
        """What to say when a call does not get through to the leader's API."""


class StoreLeadership:
    """`Leadership` as the store knows it."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def leads(self) -> bool:
        """Whether this manager leads and may act."""
        return self._store.raft.leads

    def leader_address(self) -> str | None:
        """The API address of another manager that leads."""
        raft = self._store.raft
        leader_id, _ = raft.leader_to_ask
        member = raft.members.get(leader_id)
        if member is None or leader_id == raft.node_id:
            return None
        return api_address(member)

    def no_leader(self) -> NotLeaderError | JournalFullError:
        """Why no request can be served now."""
        raft = self._store.raft
        if raft.journal_error:
            own = self._store.snapshot.name_of_node(raft.node_id)
            return JournalFullError.on_node(own, raft.journal_error, has_successor=raft.others_have_quorum)
        if raft.superseded:
            return NotLeaderError(
                "This manager stands down: its cluster was restored or recovered without it",
                Remedy(
                    action="Ask one of the new cluster's managers, and have this node rejoin that cluster.",
                    cli="ask one of the new cluster's managers, and run 'swarm-cli rejoin' on this node to bring it "
                    "there",
                ),
            )
        if raft.stalled_s:
            own = self._store.snapshot.name_of_node(raft.node_id)
            return NotLeaderError(
                f"Manager {own} has been stuck for {raft.stalled_s:.0f} s, most likely in a write to its disk",
                Remedy(
                    action=f"Ask another manager, and check the disk of {own}.",
                    cli=f"ask another manager, and check the disk of {own}",
                ),
            )
        if self._hears_leader(raft):
            leader = self._store.snapshot.name_of_node(raft.leader_id)
            return NotLeaderError(f"Manager {leader} has just become the leader; try again.")
        return self._why_none_leads(raft)

    def uncallable_leader(self) -> NotLeaderError | JournalFullError:
        """Name the leader and its address, unless Raft has lost it too."""
        raft, address = self._store.raft, self.leader_address()
        if address is None or not self._hears_leader(raft):
            return self.no_leader()
        own, leader = map(self._store.snapshot.name_of_node, (raft.node_id, raft.leader_id))
        if certificate_has_ended(self._store.snapshot, raft.node_id, time.time_ns()):
            return NotLeaderError(f"Manager {leader} leads, but refuses the certificate of {own}", self._renewal(raft))
        return NotLeaderError(
            f"Manager {leader} leads, but {own} cannot call its API at {address}",
            Remedy(
                action=f"Check the firewalls and the MTU between {own} and {leader}.",
                cli=f"check the firewalls and the MTU on the way, with 'swarm-cli doctor' on {leader}",
            ),
        )

    def _renewal(self, raft: RaftView) -> Remedy:
        view = self._store.snapshot
        voter_ids = (member.node_id for member in raft.members.values() if member.voter)
        if ended := locked_out(view, voter_ids, time.time_ns()):
            return quorum_remedy(view, raft.node_id, (), ended)
        own = view.name_of_node(raft.node_id)
        return Remedy(
            action=f"It has ended: have {own} rejoin with a join token.",
            cli=f"it has ended: run 'swarm-cli rejoin --token TOKEN' on {own}, with a token from another manager",
        )

    @staticmethod
    def _hears_leader(raft: RaftView) -> bool:
        leader = raft.members.get(raft.leader_id)
        return leader is not None and (leader.node_id == raft.node_id or leader.reachable is not False)

    def _why_none_leads(self, raft: RaftView) -> NotLeaderError:
        view = self._store.snapshot
        voters = [member for member in raft.members.values() if member.voter]
        if not voters:
            return NotLeaderError("No manager leads: this manager has not joined the others yet.")
        own = view.name_of_node(raft.node_id)
        missing = [member.node_id for member in voters if member.node_id != raft.node_id and not member.reachable]
        reachable = len(voters) - len(missing)
        if reachable >= raft.quorum:
            return NotLeaderError(
                f"No manager leads as far as {own} knows: it has links to enough managers, but no election has ended",
                Remedy(
                    action="Try again. If it lasts, check the managers' disks and load, and the network between them.",
                    cli="try again, and if it lasts, run 'swarm-cli doctor' on each manager",
                ),
            )
        ended = locked_out(view, (member.node_id for member in voters), time.time_ns())
        return NotLeaderError(
            f"No manager leads: {own} cannot reach {names_of(view, missing)}, so {reachable} of {len(voters)} managers "
            f"are reachable; a quorum is {raft.quorum}",
            quorum_remedy(view, raft.node_id, missing, ended),
        )
