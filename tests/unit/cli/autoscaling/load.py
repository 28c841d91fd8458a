"""The leader's autoscaler on a served cluster, with nodes whose readings a test sets."""

from collections.abc import AsyncGenerator, AsyncIterator

from swarm_api.defaults import USAGE_STEP_S
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_manager.core.autoscale.rules import PERIOD_S, Memory
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.errors import UnavailableError
from swarm_manager.leader.autoscaler import Autoscaler

from tests.unit.served_cluster import ServedCluster, in_background


class Load:
    """The load of one service, and the leader that looks at it."""

    def __init__(self, cluster: ServedCluster, name: str = "shop_web") -> None:
        self.cores = 0.0  # of all its ready tasks together
        self.requests = 0  # a second, on each node
        self.arrivals: dict[str, int] = {}  # a second, where more arrive than are answered
        self.silent: set[str] = set()
        self.memory = Memory()
        self._cluster = cluster
        self._name = name
        cluster.seconds_a_write = 0.0

    @property
    def replicas(self) -> int:
        return self._cluster.service(self._name).spec.replicated.replicas

    def last(self, seconds: float) -> None:
        """Let the time pass, with a look in each period."""
        cluster = self._cluster
        for _ in range(round(seconds / PERIOD_S)):
            cluster.run(PERIOD_S)
            now_s = cluster.core.now_ns / 1e9
            look = Autoscaler(cluster, self).look(cluster.term, cluster.service(self._name), self.memory, now_s)
            self.memory = in_background(look).result()

    def problems(self) -> list[str]:
        """Return the kinds of the service's problems, as the page has them."""
        picture = next_picture(Picture(), Moment(self._cluster.snapshot, now_ns=self._cluster.core.now_ns))
        return [problem.kind for problem, _ in picture.findings if problem.kind.startswith("autoscale")]

    async def call(self, node_id: str, method: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
        if node_id in self.silent:
            raise UnavailableError("The node does not answer.")
        question, part = FollowReadingsRequest.FromString(await anext(requests)), ReadingsPart()
        if question.of_routes:
            part.points.requests.extend([self.requests * USAGE_STEP_S] * 3)
            part.points.arrivals.extend([self.arrivals.get(node_id, self.requests) * USAGE_STEP_S] * 3)
        else:
            ready = list(filter(self._cluster.snapshot.is_ready, self._cluster.running(self._name)))
            part.points.millicpus.extend([round(1000 * self.cores * len(question.ids) / len(ready))] * 3)
        yield part.SerializeToString()
