"""When a node renews its certificate, and when that is overdue.  Pure: the managers' core uses it, too."""

from swarm_api.text.durations import duration

#: Shares of the validity.  A node renews at a random point between the first two, which spreads the nodes.
EARLIEST, LATEST, _OVERDUE = 0.5, 0.8, 0.9


def overdue_warning(whose: str, left_s: float, validity_s: float) -> str:
    """The warning for a certificate that its node should have renewed by now; empty while there is time."""
    if left_s >= (1 - _OVERDUE) * validity_s:
        return ""
    return f"{whose} certificate ends in {duration(left_s)} and was not renewed: see its daemon's log."
