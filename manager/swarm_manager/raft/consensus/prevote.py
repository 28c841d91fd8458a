"""Pre-vote: whether this member may start an election, and when.

Theory of operation
    PySyncObj starts an election when its deadline passes.  This part hides the deadline from it and first asks the
    voters: would you vote for me?  A voter agrees when the candidate's log is at least as recent as its own and it
    has not heard from a leader lately.  Only a majority lets the election start.  So a manager that was cut off
    raises no term, and deposes no leader when it comes back.

    When the link to the leader closes, the leader's process is most likely dead.  The deadline then moves close,
    instead of a whole timeout away.  If the leader is alive after all, the others still hear it and refuse.

    All members notice that together, and a split vote would cost a whole timeout.  So they take turns by id, and a
    member that promises its vote does not ask for a while.  If it has asked already, the more recent log goes on, or
    else the lesser id.  A member that refuses only because its own log is more recent asks at once.

    A manager that was busy, or waited for its disk, has not read what the leader sent meanwhile.  So a deadline
    counts as passed only if the network was polled after it, and a request is answered only when everything that
    arrived with it has been read.  Otherwise two followers that a slow disk stops at the same moment would depose a
    leader that both could hear.
"""

from swarm_manager.raft.codec import Message
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.storage.journal import Journal

_NEVER = float("-inf")
_HIDDEN = float("inf")
_ROUND_TRIPS_OF_A_LOSS = 4  # on a far line, TCP needs longer than an election timeout to repeat a lost heartbeat
_MAX_RESENDING_S = 1.2
_TURN_S = 0.01  # between the members' requests after the link to the leader has closed


class PreVote:
    """Holds PySyncObj's elections back until a majority would vote for this member."""

    def __init__(self, raft: RaftContext, journal: Journal) -> None:
        self._raft = raft
        self._journal = journal
        self._election_min_s = raft.config.election_min_s
        self._heard_at = _NEVER
        self._polled_at = _NEVER  # when reading what the others had sent last began
        self._round = 0
        self._asked_term = 0
        self._granted: set[str] = set()  # empty while this member does not ask
        self._won = False
        self._hidden: float | None = None  # PySyncObj's deadline, while it must not see it
        self._requests: list[tuple[str, Message]] = []

    @property
    def heard_at(self) -> float:
        """When a leader was last heard (clock time); -inf for never, or since its link went down."""
        return self._heard_at

    def leader_heard(self) -> None:
        """A leader of at least our term sent something."""
        self._heard_at = self._raft.now()
        self._end_round()

    def leader_lost(self) -> None:
        """The link to the leader went down."""
        self._heard_at = _NEVER
        self._ask_soon()

    def peer_greeted(self) -> None:
        """A member may have a new link, and so have missed our request."""
        if self._granted and self._raft.term == self._asked_term:
            self._ask_soon()

    def _ask_soon(self) -> None:
        raft = self._raft
        ahead = sum(voter < raft.node_id for voter in self._journal.membership.voters if voter != raft.leader_id)
        soon = raft.now() + (ahead + 1) * _TURN_S
        raft.schedule_election(min(raft.election_deadline, soon))

    def leader_is_known(self) -> bool:
        """Whether this member leads, or heard a leader within the time after which an unanswered leader steps down."""
        raft = self._raft
        return raft.is_leader or raft.now() - self._heard_at < raft.config.leader_fallback_s

    def poll_begins(self) -> None:
        """What the others have sent until now is about to be read."""
        self._polled_at = self._raft.now()

    # ------------------------------------------------------------------------------------ the deadline

    def before_elections(self) -> None:
        """PySyncObj is about to check its deadline: let it pass, or hide it, as it may pass until then."""
        raft = self._raft
        if not raft.is_leader and not self._may_start():
            self._hidden = raft.election_deadline
            raft.schedule_election(_HIDDEN)

    def after_elections(self) -> None:
        """PySyncObj has checked its deadline."""
        if self._hidden is not None:
            self._raft.schedule_election(self._hidden)
            self._hidden = None

    def _may_start(self) -> bool:
        """Whether PySyncObj may start an election now; if it is time and the votes are missing, request them."""
        raft = self._raft
        may_campaign = raft.may_campaign()
        is_alone = self._journal.membership.voters == {raft.node_id}
        if raft.election_deadline >= self._polled_at and not (may_campaign and is_alone):
            return False
        if may_campaign and (raft.is_transfer_target or self._won):
            self._won = False
            return True
        raft.postpone_election()
        if may_campaign:
            self._request_votes()
        return False

    # ------------------------------------------------------------------------------------ as candidate

    def _request_votes(self) -> None:
        raft = self._raft
        self._round += 1
        self._asked_term = raft.term
        self._granted = {raft.node_id}
        _, last_index, last_term = self._journal.entries[-1]
        request = {
            "type": "pre_vote",
            "term": raft.term + 1,
            "round": self._round,
            "last_log_index": last_index,
            "last_log_term": last_term,
        }
        for peer in self._journal.membership.voters - {raft.node_id}:
            raft.send(peer, request)
        self._count()

    def on_reply(self, peer: str, message: Message) -> None:
        """Count a reply; adopt a higher term in it, or the most recent log might never win an election."""
        raft = self._raft
        if message["term"] > raft.term:
            if not raft.is_leader and raft.election_deadline != 0:
                raft.adopt_term(message["term"])
            return
        if message["round"] == self._round and message["granted"]:
            self._granted.add(peer)
            self._count()

    def _count(self) -> None:
        raft = self._raft
        if raft.is_leader or raft.term != self._asked_term:
            return
        if self._journal.membership.is_quorum(self._granted):
            self._end_round()
            self._won = True
            raft.schedule_election(0.0)

    def _end_round(self) -> None:
        self._round += 1
        self._granted.clear()
        self._won = False

    # ---------------------------------------------------------------------------------------- as voter

    def on_request(self, peer: str, message: Message) -> None:
        """Keep the request of a candidate until everything that arrived with it has been read."""
        self._requests.append((peer, message))

    def answer_requests(self) -> None:
        """Answer the candidates."""
        requests, self._requests = self._requests, []
        for peer, request in requests:
            self._answer(peer, request)

    def _answer(self, peer: str, message: Message) -> None:
        raft = self._raft
        if not self._journal.healthy:
            return
        _, last_index, last_term = self._journal.entries[-1]
        ours = (last_term, last_index)
        theirs = (message["last_log_term"], message["last_log_index"])
        is_open = message["term"] > raft.term and not self._leader_is_alive()
        granted = is_open and theirs >= ours
        raft.send(peer, {"type": "pre_vote_reply", "term": raft.term, "round": message["round"], "granted": granted})
        if granted:
            self._give_way(has_precedence=theirs == ours and raft.node_id < peer)
        elif is_open:
            self._ask_soon()

    def _give_way(self, *, has_precedence: bool) -> None:
        """Leave a candidate the time for its election."""
        raft = self._raft
        if raft.is_transfer_target:
            return
        if not has_precedence:
            self._end_round()
        if not self._won:
            raft.schedule_election(max(raft.election_deadline, raft.now() + raft.config.heartbeat_s))

    def _leader_is_alive(self) -> bool:
        raft = self._raft
        if raft.leader_id is None:  # the one that was heard led an earlier term
            return False
        if raft.is_leader:
            return True
        resending_s = min(_ROUND_TRIPS_OF_A_LOSS * raft.distance_s(raft.leader_id), _MAX_RESENDING_S)
        return raft.now() - self._heard_at < self._election_min_s + resending_s
