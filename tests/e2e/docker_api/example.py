"""The example as a project of docker compose."""

from collections.abc import Sequence

from testbed import clients
from testbed.clients import Docker
from testbed.host import Host
from testbed.swarm import Swarm
from tests.e2e.test_main_job import COMPOSE, answer


def compose_example(host: Host, major: int = 2) -> Docker:
    return Docker(host, clients.compose(major), ("-f", COMPOSE))


def containers_by_node(swarm: Swarm) -> list[int]:
    """Return how many of the example's containers each node's own engine runs."""
    return [len(host.engine.containers(label="com.docker.compose.project=rnn")) for host in swarm.hosts]


def wait_for_workers(swarm: Swarm, hosts: Sequence[Host], count: int) -> None:
    """Wait until the port answers on all these hosts, and so many workers have counted a visit in Redis."""
    seen: set[object] = set()

    def have_answered() -> bool:
        replies = [answer(hosts[0], host.address) for host in hosts for _ in range(2)]
        seen.update(reply["worker"] for reply in replies if "visits" in reply)
        return len(seen) >= count and all("visits" in reply for reply in replies)

    swarm.wait(have_answered, f"answers of {count} workers on every node", 90)
