"""Whether a manager still follows the leader: streams of news must not stay on one that was cut off."""

import time

from swarm_manager.errors import UnavailableError
from swarm_manager.store.interface import Store

#: An election takes less.  A manager notices the silence of its leader after up to 2 s (`raft/config.py`), so a stream
#: that is cut off ends within 4 s.
CUT_OFF_AFTER_S = 1.5
#: A client that has no other manager to turn to, as Docker's, gains nothing from an early end.
_PATIENT_S = 5.0
POLL_INTERVAL_S = 0.5
#: A stream of news whose client asks for `heartbeats` is silent for no longer.
HEARTBEAT_S = 5.0


class LeaderContact:
    """Whether this manager would learn of a commit."""

    def __init__(self, store: Store, *, is_patient: bool = False) -> None:
        self._store = store
        self._limit_s = _PATIENT_S if is_patient else CUT_OFF_AFTER_S
        self._missed_since: float | None = None

    def check(self, *, has_news: bool) -> None:
        """UnavailableError when no leader has been known for too long."""
        if has_news or self._store.raft.leader_id:
            self._missed_since = None
            return
        now = time.monotonic()
        if self._missed_since is None:  # not since the last look: the process may have stood still for long
            self._missed_since = now - POLL_INTERVAL_S
        if now - self._missed_since > self._limit_s:
            raise UnavailableError("This manager has lost contact with the leader; continue on another one.")
