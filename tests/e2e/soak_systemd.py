"""`scripts/soak systemd`: the shop on Debian 13, through reboots and upgrades by apt.

The tests share one cluster. After each, the week's judge looks for every acknowledged order. A witness runs next to the
shop: it needs no database, so none of its requests may fail, and it notes how it is stopped.
"""

import contextlib
import re
import shutil
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from http import HTTPStatus
from pathlib import Path

import pytest

from testbed.apt import Apt
from testbed.cluster import Testbed, in_parallel
from testbed.load import Load
from testbed.machine import Machine
from testbed.visitor import Visitor
from tests.e2e.week.debian_premises import DebianPremises, configure_engine
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S

pytestmark = pytest.mark.timeout(1200)
NEXT_RELEASE = "forky"  # Debian 13 itself seldom has two versions of a package
WITNESS_URL, WITNESS_PORT = "https://witness.localhost", 8080
NOTES, SECONDS_TO_END = "/srv/witness/notes", "/srv/witness/seconds_to_end"
CLEAN_STOP = ["pre_stop", "SIGUSR1", "ended"]
SYSTEMD_STOP_TIMEOUT_S = 90


@pytest.fixture(scope="module")
def opened(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Week:
    premises = DebianPremises(testbed, tmp_path_factory.mktemp("systemd"))
    premises.hosts[0].copy_in(Path(__file__).with_name("witness"))
    in_parallel(lambda machine: machine.path(NOTES).parent.mkdir(), premises.hosts)
    premises.hosts[0].shell("cd witness; swarm-cli up")
    week = Week(premises)
    week.shop.cli("backups", "run")  # so that the judge has some to look for at any minute of the hour
    return week


@pytest.fixture
def week(opened: Week) -> Iterator[Week]:
    """The shop with its customer. In the end all must be back, and no daemon may have crashed."""
    machines = opened.premises.hosts
    for machine in machines:
        machine.shell(f": >{NOTES}; echo 2 >{SECONDS_TO_END}")
    with opened.customer.shopping():
        yield opened
        opened.judge.check()
    opened.premises.swarm.wait_running("witness", len(machines), DEADLINE_S)
    print(f"So far, {len(opened.customer.orders)} orders were acknowledged and {len(opened.customer.failures)} failed.")
    for machine in machines:
        assert not re.findall(".*(?:Traceback|Failed with result).*", machine.shell("journalctl -u raftswarm").stdout)


def visitor(week: Week) -> Visitor:
    return Visitor(week.premises.outside, week.premises.folder / "roots.pem")


@contextlib.contextmanager
def no_request_fails(week: Week, vias: Sequence[Machine]) -> Iterator[None]:
    """Meanwhile ask the witness by its route, and by its published port, where nothing tries a request again."""
    with (
        visitor(week).load(WITNESS_URL, vias, pause_s=0.2) as routed,
        Load([week.premises.outside], WITNESS_PORT, 10, vias[0].address) as load,
    ):
        yield
        (published,) = load.stop().values()
    print(f"Route: {routed}. Port: {published}.")
    assert routed.answers
    assert published.requests
    assert (routed.failures, published.failures) == ([], [])


@contextlib.contextmanager
def unnoticed(week: Week, machine: Machine) -> Iterator[None]:
    """Meanwhile no request or order may fail, and the machine's servers must remain the same processes."""
    servers = "pgrep --full '^python3 (/witness.py|shop.py serve)|^postgres -h'"
    before, failures = machine.shell(servers).stdout, len(week.customer.failures)
    with no_request_fails(week, [machine, *others(week, machine)]):
        yield
        week.judge.check()
    assert machine.shell(servers).stdout == before
    assert week.customer.failures[failures:] == []


def others(week: Week, machine: Machine) -> list[Machine]:
    return [host for host in week.premises.hosts if host is not machine]


def notes(machine: Machine) -> list[str]:
    return machine.path(NOTES).read_text().split()


def reboot(week: Week, machine: Machine) -> None:
    with no_request_fails(week, others(week, machine)):
        machine.reboot()
        week.judge.check()
    assert_clean_shutdown(machine)


def assert_clean_shutdown(machine: Machine) -> None:
    assert notes(machine) == CLEAN_STOP
    journal = machine.shell("journalctl --boot=-1 --output=cat _PID=1").stdout
    shutdown = journal[journal.rindex("Stopping raftswarm.service") :]
    assert shutdown.index("Stopped raftswarm.service") < shutdown.index("Stopping docker.service")
    assert not re.findall(".*timed out.*", shutdown)


@contextlib.contextmanager
def database_stops_cleanly(week: Week) -> Iterator[Machine]:
    """Yield its machine. Its image asks for SIGINT; after SIGTERM it would wait for the session that is opened here."""
    old = week.premises.only("db")
    old.host.shell(f"docker exec --detach {old.id} psql -c 'select pg_sleep(3600)'")
    yield old.host
    new = week.premises.only("db")
    assert "received fast shutdown request" in old.host.shell(f"docker logs {old.id}").stderr
    assert "database system was shut down at" in new.host.shell(f"docker logs {new.id}").stderr


def upgrade(machine: Machine, packages: Sequence[str], folder: Path) -> None:
    """Install the next release's packages, with what they need."""
    apt = Apt(folder, NEXT_RELEASE)
    shutil.copy(machine.path("/var/lib/dpkg/status"), folder / "status")
    apt.download_with_dependencies(packages)
    for file in folder.glob("*.deb"):
        machine.copy_in(file, "/srv")
    versions = ["dpkg-query", "--show", *packages]
    before = machine.run(versions).stdout
    machine.shell("apt-get install -y /srv/*.deb; rm /srv/*.deb")
    after = machine.run(versions).stdout
    print(f"Upgraded\n{before}to\n{after}")
    assert set(before.splitlines()).isdisjoint(after.splitlines())


@pytest.mark.parametrize("live_restore", [True, False])
def test_a_reboot_stops_the_database_cleanly(week: Week, live_restore: bool) -> None:
    with database_stops_cleanly(week) as machine:
        configure_engine(machine, live_restore=live_restore)
        machine.shell("systemctl reload docker")
        week.premises.swarm.wait(
            lambda: machine.engine.request("GET", "/info")["LiveRestoreEnabled"] == live_restore, "a reload", DEADLINE_S
        )
        configure_engine(machine, live_restore=True)  # for the next boot
        reboot(week, machine)


def test_a_reboot_of_the_leader(week: Week) -> None:
    reboot(week, week.premises.swarm.leader())


def test_a_reboot_in_maintenance_moves_no_task(week: Week) -> None:
    def places() -> list[str]:
        return sorted(container.host.name for container in week.premises.ready("web"))

    before, machine = places(), week.premises.ready("web")[0].host
    week.shop.cli("node", "update", "--availability", "maintenance", machine.name)
    try:
        reboot(week, machine)
        assert places() == before
    finally:
        week.shop.cli("node", "activate", machine.name)


def test_a_reboot_of_all_machines_at_once(week: Week) -> None:
    with database_stops_cleanly(week):
        in_parallel(Machine.reboot, week.premises.hosts)
    in_parallel(assert_clean_shutdown, week.premises.hosts)


def test_a_grace_period_may_be_longer_than_systemd_would_wait(week: Week) -> None:
    machine = week.premises.hosts[-1]
    machine.path(SECONDS_TO_END).write_text(str(SYSTEMD_STOP_TIMEOUT_S + 5))
    reboot(week, machine)


def test_a_restart_of_the_unit_is_unnoticed(week: Week) -> None:
    machine = week.premises.only("db").host
    proxy = machine.path("/run/raftswarm/proxy.pid").read_text()
    with unnoticed(week, machine):
        machine.shell("systemctl restart raftswarm")
    assert machine.path("/run/raftswarm/proxy.pid").read_text() == proxy


def test_the_confined_daemon_ends_requests_to_a_lost_machine(week: Week) -> None:
    """It needs pidfd_getfd where the kernel ignores `ss --kill`, here for a proxy that an earlier daemon started."""
    via, _, lost = week.premises.hosts
    via.shell("""
        printf '#!/bin/sh\\n[ "$1" = --kill ] || exec /usr/bin/ss "$@"\\n' | install /dev/stdin /usr/local/sbin/ss
        systemctl restart raftswarm
    """)
    week.judge.check()
    with ThreadPoolExecutor(12) as pool, contextlib.ExitStack() as stack:
        connections = [stack.enter_context(visitor(week).connect(f"{WITNESS_URL}/hang", via, 50)) for _ in range(12)]
        requests = [pool.submit(connection.ask, {}, b"once") for connection in connections]
        week.premises.swarm.wait(lambda: "hangs" in notes(lost), "a request that hangs", DEADLINE_S)
        lost.power_off()
        first = next(as_completed(requests))
        lost.power_on()
    assert first.result().status == HTTPStatus.BAD_GATEWAY


def test_an_upgrade_of_haproxy_is_unnoticed(week: Week, tmp_path: Path) -> None:
    machine = week.premises.only("db").host

    def listeners() -> set[str]:
        return set(re.findall(r'"haproxy",pid=(\d+)', machine.shell("ss --listening --tcp --udp --processes").stdout))

    def programs() -> set[str]:
        return {machine.shell(f"readlink /proc/{pid}/exe").stdout.strip() for pid in listeners()}

    with unnoticed(week, machine):
        upgrade(machine, ["haproxy"], tmp_path)
        week.premises.swarm.wait(lambda: programs() == {"/usr/sbin/haproxy"}, "the new program", DEADLINE_S)
    units = machine.shell(f"ps -o unit= {' '.join(listeners())}").stdout
    assert set(units.split()) == {"raftswarm.service"}  # Debian's haproxy.service has no port


def test_an_upgrade_of_docker_is_unnoticed(week: Week, tmp_path: Path) -> None:
    machine = week.premises.only("db").host
    before = machine.engine.request("GET", "/version")["Version"]
    with unnoticed(week, machine):
        upgrade(machine, ["docker.io", "docker-cli", "containerd", "runc"], tmp_path)
        machine.shell("systemctl restart docker")  # Debian's packages restart only containerd
    assert machine.engine.request("GET", "/version")["Version"] != before
    with database_stops_cleanly(week):
        reboot(week, machine)
