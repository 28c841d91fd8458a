"""On which ports a task without a health check still has to listen, to do what the tasks before it did.

A port is *named* if a route or a published port leads to it, and *reached* if others have connected to it.  Of the
ports on which the earlier tasks listened, these two kinds count.  If there are none, all count but the random ones.
A port that is no longer named was given up on purpose, and a newly named one takes its place.

No file says where clients reach a service by its name.  So only a named port that was in use is indispensable.  For
any other, it is enough that the task listens somewhere useful, once it has had the time to open the rest.  A task
with no port left has failed, even if no client has called the earlier ones yet.
"""

from collections.abc import Iterable
from typing import NamedTuple

from swarm_api._ports import FIRST_RANDOM_PORT
from swarm_api.objects_pb2 import Proof, Sockets


class Awaited(NamedTuple):
    """The ports that a task has yet to open, and whether clients would be cut off without them."""

    ports: set[int]
    is_indispensable: bool


def awaited_ports(proof: Proof, named: set[int], sockets: Sockets) -> Awaited:
    """Compare a task's sockets with those before it. `named` are the ports that its own release names."""
    listening = open_ports(sockets)
    before, reached = set(proof.before.ports), set(proof.before.reached_ports)
    given_up = before.intersection(proof.named_before) - named
    moved_to = named.difference(proof.named_before) if given_up else set()
    if moved_to and not moved_to & listening:
        return Awaited(moved_to, is_indispensable=True)

    kept = before - given_up
    in_use = kept & (named | reached)
    expected = in_use if in_use or given_up else _fixed(kept)
    missing = expected - listening
    added = listening - before
    if _count_random(listening) >= _count_random(before):  # one stands for another
        missing = _fixed(missing) | (missing & named)
    if _fixed(added).intersection(sockets.reached_ports):  # its clients have followed it to a new port
        missing &= named

    useful = (in_use & named) | moved_to or in_use | _fixed(added)
    is_cut_off = not useful & listening if in_use else bool(missing) and not listening
    is_only_on_loopback = bool(missing & reached & set(sockets.loopback_ports)) and not in_use & listening
    return Awaited(missing, is_cut_off or is_only_on_loopback or bool(missing & named & reached))


def open_ports(sockets: Sockets) -> set[int]:
    """Return the ports on which others can connect to the task."""
    return set(sockets.ports).difference(sockets.closed_ports)


def _count_random(ports: Iterable[int]) -> int:
    return sum(port >= FIRST_RANDOM_PORT for port in ports)


def _fixed(ports: Iterable[int]) -> set[int]:
    return {port for port in ports if port < FIRST_RANDOM_PORT}
