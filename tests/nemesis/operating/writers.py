"""A client at each manager, so that a manager that wrongly leads acknowledges writes, which the judge then misses."""

import contextlib
import itertools
import threading
from collections.abc import Iterator, Sequence

from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.specs_pb2 import ConfigSpec

from testbed.errors import HostUnavailable
from testbed.host import Host
from tests.nemesis.operating.judge import Ledger

INTERVAL_S = 0.4


def runs(host: Host, program: str) -> bool:
    return any(process.name == program for process in host.processes())


def connect(host: Host, *, stale: bool = False, budget_s: float = 4) -> Client:
    """Return a client of the host's own manager, past every fault of the network."""
    init = host.init()
    if init is None or not runs(host, "swarm-manager"):
        raise HostUnavailable(f"no manager runs on {host.name}")
    socket = Endpoint(f"unix:/proc/{init.pid}/root/run/raftswarm/manager.sock")
    return Client(Access((socket,)), budget_s=budget_s, stale=stale)


def config(name: str, data: bytes = b"x") -> ConfigSpec:
    return ConfigSpec(annotations={"name": name}, data=data)


def written(host: Host, *, stale: bool = False) -> set[str]:
    """Return the names of the configs; with `stale`, of those in this manager's own copy."""
    with connect(host, stale=stale) as client:
        return {found.spec.annotations.name for found in client.configs.list()}


@contextlib.contextmanager
def writing(hosts: Sequence[Host], ledger: Ledger) -> Iterator[None]:
    """Create configs on each of these hosts, whenever it runs a manager."""
    stop = threading.Event()
    threads = [threading.Thread(target=_write, args=(host, ledger, stop)) for host in hosts]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def _write(host: Host, ledger: Ledger, stop: threading.Event) -> None:
    names = (f"{host.name}-{number}" for number in itertools.count())
    while not stop.wait(1):
        with contextlib.suppress(ClientError, HostUnavailable), connect(host) as client:
            while not stop.wait(INTERVAL_S):
                name = next(names)
                client.configs.create(config(name))
                ledger.acknowledged.append(name)
