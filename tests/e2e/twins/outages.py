"""The machines of both sides, and what strikes them. n1 to n3 are the cluster, n4 has docker compose, n5 records."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed import clients
from testbed.cluster import Testbed, in_parallel
from testbed.engine import DEFAULT_OPTIONS
from testbed.errors import CommandFailed, NotReached
from testbed.host import Host
from testbed.layout import default_engine
from testbed.process import checked, wait_until
from tests.e2e.conftest import formed
from tests.e2e.twins import recorder
from tests.e2e.twins.histories import OVERWRITE_FLAGS, Outage
from tests.e2e.twins.projects import IMAGE
from tests.e2e.twins.sides import TIMEOUT_S, TRIES, Side, containers, is_turned_away
from tests.engines import fetched

_NODES = 3
_ENGINE = "26"  # the first in which containers can write a single file of the project
_MAX_DRAINS = 20
_PATIENCE_S = 20  # a server may wait for a one-shot, which waits for the end of the outage


class Machines:
    """One cluster and one plain engine for all histories. Checkouts, records and transcripts are in `folder`."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        self._testbed = testbed
        self.folder = folder
        self.recording_host = Host(testbed.layout, testbed.switch, testbed.layout.host_name(_NODES + 2))
        # An engine would fall back to public name servers.
        options = [*DEFAULT_OPTIONS, f"--dns={self.recording_host.address}"]
        *nodes, plain = testbed.up(_NODES + 1, options, [IMAGE], engine=default_engine() or fetched(_ENGINE))
        self.recording_host.power_on(None)
        self.recording_host.spawn(["python3", recorder.__file__, folder], folder / "recorder.log")
        self.swarm = formed(nodes)
        self._command("cluster", "update", "--node-down-after", "120s")  # a busy machine is no lost one
        compose = clients.Docker(plain, clients.compose(5), socket=clients.ENGINE_SOCKET, has_buildx=False)
        self.compose = Side("compose", [plain], compose.argv(), OVERWRITE_FLAGS)
        self.cluster = Side("cluster", nodes, ["swarm-cli", "compose"])

    @contextlib.contextmanager
    def struck(self, outage: Outage) -> Iterator[str]:
        """Cause an outage, and yield the name of the one node that it struck. Let the one-shots end in the block."""
        match outage:
            case Outage.DRAIN:
                yield from self._drain()
            case Outage.LEADER:
                leader = self._leader()
                leader.kill("swarm-manager")
                self._await_managers()
                yield leader.name
            case Outage.REBOOT:
                hosts = [*self.cluster.hosts, *self.compose.hosts]
                in_parallel(Host.power_off, hosts)
                in_parallel(self._testbed.power_on, hosts)
                self._await_managers()
                yield ""

    def _drain(self) -> Iterator[str]:
        def services_on(host: Host) -> list[str]:
            return [container.service for container in containers([host])]

        node = max(self.cluster.hosts, key=lambda host: (services_on(host).count(""), len(services_on(host))))
        with ThreadPoolExecutor(1) as pool:
            drain = pool.submit(self._drain_with_volumes, node)
            with contextlib.suppress(NotReached):
                wait_until(lambda: drain.done() or not any(services_on(node)), "the moves", _PATIENCE_S, period_s=0.5)
            yield node.name
            drain.result()
        self._command("node", "activate", node.name)

    def _drain_with_volumes(self, node: Host) -> None:
        """The command ends after it has moved the volume of a release that is down, so it is typed again."""
        for _ in range(_MAX_DRAINS):
            try:
                return self._command("node", "drain", "--move-volumes", "--wait", node.name)
            except CommandFailed as error:
                if "update paused" not in str(error):
                    raise
        raise NotReached(f"{node.name} is not drained after {_MAX_DRAINS} commands")

    def _command(self, *words: str) -> None:
        for _ in range(TRIES):
            done = self.swarm.cli(*words, check=False, timeout_s=TIMEOUT_S)
            if not is_turned_away(done.stdout + done.stderr):
                break
        checked(done, f"`swarm-cli {' '.join(words)}`")

    def _leader(self) -> Host:
        found = []

        def is_known() -> bool:
            found.append(self.swarm.leader())
            return True

        self.swarm.wait(is_known, "a leader", TIMEOUT_S)
        return found[0]

    def _await_managers(self) -> None:
        for host in self.cluster.hosts:
            self.swarm.wait(
                lambda host=host: self.swarm.ask("node", "ls", host=host), f"the manager of {host.name}", TIMEOUT_S
            )
        self.swarm.wait_ready(timeout_s=TIMEOUT_S)
