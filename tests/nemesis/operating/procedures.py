"""The procedures of docs/operate/managers.md and docs/reference/restore.md, as an operator types them."""

import json
import os
import re
import shutil
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.process import run
from testbed.swarm import API_PORT
from tests.nemesis.operating import faults
from tests.nemesis.operating.plan import Fault, Role, Step
from tests.nemesis.operating.site import NotYet, Site, eventually, expect
from tests.nemesis.operating.writers import config, connect, runs, written

MANAGERS = 3
_FILLER_BYTES = 480_000


class Operator:
    """Repeats a command that fails."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._subject = site.first
        self._faults: Iterator[Fault | None] = iter(())
        self._strikes: list[Future[None]] = []

    def perform(self, step: Step) -> None:
        """Return when the procedure and its faults are over."""
        self._subject, self._faults, self._strikes = self._holder(step.subject), iter(step.faults), []
        self._site.tell(f"{step}: {self._subject.name}")
        with ThreadPoolExecutor(max_workers=1) as self._striker:
            getattr(self, step.procedure)(self._subject)
        for strike in self._strikes:
            strike.result()

    def _holder(self, role: Role) -> Host:
        site = self._site
        if role == Role.FIRST and site.first in site.managers:
            return site.first
        leader = site.leader() or site.managers[0]
        return site.others(leader)[0] if role == Role.FOLLOWER else leader

    # -- procedures

    def grow(self, only: Host) -> None:
        """Add two managers to the only one."""
        self._promote(only, *self._site.workers()[: MANAGERS - 1])

    def restart(self, host: Host) -> None:
        """Restart a manager after it has compacted its log, which drops the entries before the snapshot."""
        self._compact(host)
        self._stop(host)
        self._start_next_fault()
        self._site.swarm.start_daemon(host)

    def demote(self, host: Host) -> None:
        """Demote a manager, and promote it again."""
        other = self._site.others(host)[0]
        self._demote(other, host)
        self._wait_for_worker(other, host)
        self._promote(other, host)

    def repair(self, host: Host) -> None:
        """Replace damaged data."""
        site, data = self._site, _state(host) / "manager"
        self._stop(host)
        _damage(data / "raft")
        site.swarm.start_daemon(host)
        eventually("the daemon", lambda: expect(runs(host, "swarm-worker"), "it does not run"))
        self._wait_not_green(host)
        token = self._manager_token(site.others(host)[0])
        aside = host.folder / "damaged"
        data.rename(aside)
        self._type(host, "rejoin", "--token", token)
        shutil.rmtree(aside)

    def leave(self, host: Host) -> None:
        """Let a manager leave, and join its machine as a new one."""
        self._join_as_new_manager(self._site.others(host)[0], host)

    def replace(self, host: Host) -> None:
        """Replace a dead manager, which then returns as a worker."""
        site, other = self._site, self._site.others(host)[0]
        self._power_off(host)
        self._wait_not_green(other)
        self._promote(other, site.workers()[0])
        self._demote(other, host)
        eventually("the replacement", lambda: site.expect_members(other))
        site.bed.power_on(host)

    def revert(self, host: Host) -> None:
        """Boot an earlier snapshot of a manager's machine, in the safe way."""
        site, other = self._site, self._site.others(host)[0]
        snapshot = host.folder / "snapshot"
        host.cgroup.freeze()
        run(["cp", "-aT", _state(host), snapshot])
        host.cgroup.thaw()
        self._wait_for_writes(host)
        self._power_off(host)
        shutil.rmtree(_state(host))
        snapshot.rename(_state(host))
        self._demote(other, host)
        eventually("the demotion", lambda: site.expect_members(other))
        site.bed.power_on(host)
        self._wait_for_worker(other, host)
        self._promote(other, host)

    def recover(self, survivor: Host) -> None:
        """Lose the quorum. The survivor has missed the last writes, but must keep all that it has received."""
        site, lost = self._site, self._site.others(survivor)
        with faults.stalled_syncs(survivor):
            self._wait_for_writes(lost[0])
            self._power_off(*lost)
        self._wait_not_green(survivor)
        received = eventually("the survivor's copy", lambda: written(survivor, stale=True))
        site.ledger.excuse_all_but(received | site.replicated)
        site.first, site.managers = survivor, [survivor]
        self._type(survivor, "recover", "--force-new-cluster", "--yes", until=lambda: site.expect_members(survivor))
        for host in lost:  # together they would be a majority of the old cluster
            site.bed.power_on(host)
            self._wait_for_worker(survivor, host)
        for old_state in _state(survivor).glob("manager/raft.before-*"):
            shutil.rmtree(old_state)

    def restore(self, host: Host) -> None:
        """Lose all managers, and restore a backup on the machine of one."""
        site, lost, workers = self._site, self._site.others(host), self._site.workers()
        backup, passphrase = host.folder / "cluster.backup", host.folder / "passphrase"
        passphrase.write_text("correct horse battery staple")
        backed_up, old_id = site.ledger.owed(), _node_id(host)
        self._type(host, "cluster", "backup", "--force", backup, "--passphrase-file", passphrase)
        self._wait_for_writes(host)
        self._power_off(*site.managers)
        site.bed.power_on(host)
        self._wait_not_green(host)
        self._type(host, "leave", "--force")
        site.ledger.excuse_all_but(backed_up)
        site.first, site.managers = host, [host]
        restore = ("cluster", "restore", backup, "--passphrase-file", passphrase, "--advertise-addr", host.address)
        self._type(host, *restore, until=lambda: site.nodes(host))
        for node in (*workers, *lost):
            site.bed.power_on(node)
            self._type(node, "rejoin", f"{host.address}:{API_PORT}")
            self._wait_for_worker(host, node)
        self._remove(host, old_id)

    # -- outages

    def stalled_disk(self, host: Host) -> None:
        with faults.stalled_syncs(host):
            self._wait_for_service_without(host)

    def closed_port(self, host: Host) -> None:
        with faults.closed_port(self._site, host):
            self._wait_for_service_without(host)

    def _wait_for_service_without(self, broken: Host) -> None:
        """The fault may cost one machine, and the other managers have to report it."""
        site, healthy = self._site, self._site.others(broken)
        self._wait_not_green(healthy[0])
        count_before = len(site.ledger.acknowledged)

        def serves() -> None:
            site.expect_writes(healthy, count_before)
            down = {name for name, is_ready in site.nodes(healthy[0]).items() if not is_ready}
            expect(down <= {broken.name}, f"these nodes are down: {sorted(down)}")
            for host in healthy:
                site.expect_not_green(host)

        eventually(f"a cluster that works without {broken.name}, and says so", serves)

    # -- commands

    def _type(self, host: Host, *words: str | Path, until: Callable[[], object] | None = None) -> None:
        """Type a command until it succeeds. `until` checks for its effect, if a repeat would be refused then."""
        line = re.sub(r"SWMTKN\S+", "TOKEN", f"{host.name}$ swarm-cli {' '.join(map(str, words))}")

        def attempt() -> None:
            self._site.tell(f"  {line}")
            done = self._site.swarm.cli(*words, host=host, check=False, timeout_s=240)
            if done.returncode == 0:
                return
            self._site.tell(f"    exit {done.returncode}: {done.stderr.strip()}")
            if until is None:
                raise NotYet(done.stderr)
            until()

        self._start_next_fault()
        eventually(f"the success of `{line}`", attempt)

    def _start_next_fault(self) -> None:
        if fault := next(self._faults, None):
            self._strikes.append(self._striker.submit(faults.strike, self._site, fault, self._subject))

    def _promote(self, at: Host, *hosts: Host) -> None:
        self._type(at, "node", "promote", *(host.name for host in hosts))
        self._site.managers += [host for host in hosts if host not in self._site.managers]

    def _demote(self, at: Host, host: Host) -> None:
        self._type(at, "node", "demote", "--yes", host.name)
        self._site.managers.remove(host)

    def _join_as_new_manager(self, at: Host, host: Host) -> None:
        old_id, node_file = _node_id(host), _state(host) / "node/node.json"
        self._site.release_containers(host)
        self._type(at, "node", "drain", "--wait", host.name)
        self._type(host, "leave", "--yes", until=lambda: expect(not node_file.exists(), "it is still a node"))
        self._remove(at, old_id)
        join = ("join", "--token", self._manager_token(at), f"{at.address}:{API_PORT}")
        self._type(host, *join, until=lambda: expect(node_file.exists(), "it is not a node"))

    def _remove(self, at: Host, node_id: str) -> None:
        def is_removed() -> None:
            with connect(at) as client:
                expect(all(node.id != node_id for node in client.nodes.list()), "it is still listed")

        self._type(at, "node", "rm", node_id, until=is_removed)

    def _manager_token(self, at: Host) -> str:
        return eventually(
            "a token", lambda: self._site.swarm.cli("join-token", "-q", "manager", host=at).stdout.strip()
        )

    # -- machines

    def _compact(self, host: Host) -> None:
        """Write until the manager has a new snapshot, as months of use would."""
        snapshot = _state(host) / "manager/raft/snapshot"

        def stamp() -> int:
            return snapshot.stat().st_mtime_ns if snapshot.exists() else 0

        def fill() -> None:
            with connect(host) as client:
                while stamp() == before:
                    filler = config(f"filler-{os.urandom(4).hex()}", os.urandom(_FILLER_BYTES))
                    client.configs.remove(client.configs.create(filler).id)

        before = stamp()
        eventually("a compaction", fill)

    def _stop(self, host: Host) -> None:
        host.kill("swarm-worker", signal.SIGTERM)
        programs = ("swarm-worker", "swarm-manager")
        eventually("the daemon's end", lambda: expect(not any(runs(host, name) for name in programs), "it runs"))

    def _power_off(self, *hosts: Host) -> None:
        self._site.tell(f"  power off {', '.join(host.name for host in hosts)}")
        for host in hosts:
            self._site.release_containers(host)
        in_parallel(Host.power_off, hosts)

    # -- waiting

    def _wait_not_green(self, asked: Host) -> None:
        eventually("status to report the fault", lambda: self._site.expect_not_green(asked))

    def _wait_for_writes(self, host: Host) -> None:
        count_before = len(self._site.ledger.acknowledged)
        eventually("another write", lambda: self._site.expect_writes([host], count_before))

    def _wait_for_worker(self, at: Host, host: Host) -> None:
        def is_worker() -> None:
            expect(self._site.nodes(at).get(host.name), "it is not ready")
            expect(not runs(host, "swarm-manager"), "its manager runs")
            expect(not (_state(host) / "manager/raft").exists(), "it has Raft data")

        eventually(f"{host.name} to be a worker", is_worker)


def _state(host: Host) -> Path:
    """Return the host's /var/lib/raftswarm, as this machine sees it."""
    return host.folder / "raftswarm"


def _node_id(host: Host) -> str:
    return json.loads((_state(host) / "node/node.json").read_text())["node_id"]


def _damage(folder: Path) -> None:
    for path in folder.iterdir():
        if path.is_file():
            with path.open("r+b") as file:
                file.seek(16)
                file.write(b"damaged!" * 8)
