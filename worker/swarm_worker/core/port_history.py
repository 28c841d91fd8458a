"""What a node reports of a task's ports (`Sockets`). Each report is a commit, so a task can cause only so many."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from swarm_api._ports import FIRST_RANDOM_PORT
from swarm_api.defaults import PLAIN_RUNTIMES as PLAIN_RUNTIMES
from swarm_api.objects_pb2 import Sockets, Task
from swarm_api.states import is_standalone

from swarm_worker.core.events import Container, Health
from swarm_worker.core.listeners import Listener, is_loopback

#: A port that was open for so long has served, whatever becomes of it.
_LASTING_S = 30.0
_MAX_CLOSINGS = 3
#: A port counts as closed when its first connections have waited for so long.
_STALLED_S = 1.0
_MAX_FIXED_PORTS, _MAX_RANDOM_PORTS = 80, 16


def reports_sockets(task: Task) -> bool:
    """Say whether the task is of a kind that others succeed."""
    return not (task.of_job or task.spec.one_off or is_standalone(task))


def sockets_decide(container: Container) -> bool:
    """Say whether its sockets are the only sign that a started container works."""
    return container.health is Health.NONE and container.runtime in PLAIN_RUNTIMES


class PortHistory:
    """The ports of one container, over all looks at it."""

    def __init__(self) -> None:
        self._opened_s: dict[int, float] = {}
        self._closings: Counter[int] = Counter()
        self._closed: set[int] = set()
        self._reached: set[int] = set()
        self._loopback: set[int] = set()
        self._queue_lengths: Mapping[int, int] = {}
        self._queued_since_s: dict[int, float] = {}
        self._accepting: set[int] = set()

    def note_queues(self, lengths: Mapping[int, int], now_s: float) -> None:
        """Take how many connections wait at each port. Servers like gunicorn listen before they load their program."""
        self._accepting |= {port for port in self._opened_s if lengths.get(port, 0) < self._queue_lengths.get(port, 0)}
        self._queue_lengths = lengths
        stuck = lengths.keys() - self._accepting
        self._queued_since_s = {port: self._queued_since_s.get(port, now_s) for port in stuck}

    def note(self, listeners: Collection[Listener], reached: Iterable[int], now_s: float) -> None:
        """Take the result of a look."""
        listening = {port for host, port in listeners if not is_loopback(host)}
        self._loopback |= _admitted(self._loopback, {port for host, port in listeners if is_loopback(host)})
        self._opened_s |= dict.fromkeys(_admitted(self._opened_s, listening), now_s)
        self._reached |= self._opened_s.keys() & reached
        listening -= {port for port, since_s in self._queued_since_s.items() if now_s - since_s >= _STALLED_S}
        self._closed -= listening
        for port in self._opened_s.keys() - listening - self._closed:
            if now_s - self._opened_s[port] <= _LASTING_S and self._closings[port] < _MAX_CLOSINGS:
                self._closed.add(port)
                self._closings[port] += 1

    def sockets(self, *, decide: bool) -> Sockets:
        """Return what to report."""
        return Sockets(
            ports=sorted(self._opened_s),
            closed_ports=sorted(self._closed),
            reached_ports=sorted(self._reached),
            loopback_ports=sorted(self._loopback),
            decide=decide,
        )


def _admitted(known: Collection[int], found: set[int]) -> set[int]:
    """Return the new ports for which there is room. Random ports take none from the others."""
    ports = [*known, *sorted(found.difference(known))]
    fixed = [port for port in ports if port < FIRST_RANDOM_PORT]
    random = [port for port in ports if port >= FIRST_RANDOM_PORT]
    return {*fixed[:_MAX_FIXED_PORTS], *random[:_MAX_RANDOM_PORTS]}.difference(known)
