"""How much more time the calls to far managers get.

The usual deadlines are short, so that a dead manager is soon reported.  Over a long line, the handshakes alone would
use them up.  So they grow with the measured time of a TCP handshake, and with the size of the request.
"""

import time
from collections.abc import Sequence

from swarm_api.client.probe import quickest

_NEAR_S = 0.02  # the usual deadlines have room for this round trip
_ROUND_TRIPS = 25  # a connection and a call take five; a lost packet costs a few, and twice as many when lost again
_MAX_SLACK_S = 10.0
_ATTEMPTS = 3  # that the budget of a call has room for
_SLOWEST_BYTES_PER_S = 16 * 1024


class Link:
    """What a client has measured of its line to the managers."""

    def __init__(self) -> None:
        self.is_measured = False
        self.slack_s = 0.0  #: for each attempt

    @property
    def budget_slack_s(self) -> float:
        """The additional time for all attempts of a call."""
        return _ATTEMPTS * self.slack_s

    def find_reachable(self, addresses: Sequence[str], timeout_s: float) -> int | None:
        """Return the index of the first address that accepts a connection, and learn from the time that this took."""
        found = quickest(addresses, time.monotonic() + timeout_s)
        if found is None:
            return None
        self.is_measured = True
        self.slack_s = min(_ROUND_TRIPS * max(found.connect_s - _NEAR_S, 0.0), _MAX_SLACK_S)
        return found.number


def sending_time_s(size_bytes: int) -> float:
    """Return how long a request may be on its way.  Keepalive ends the call earlier if the line is dead."""
    return size_bytes / _SLOWEST_BYTES_PER_S
