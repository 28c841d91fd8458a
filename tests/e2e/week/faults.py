"""The steps in which something breaks. Each ends with all machines powered on."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from testbed.host import Host
from testbed.process import wait_until
from tests.e2e.week.commands import back_up
from tests.e2e.week.judge import DATABASE
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S, RECEIPTS, Container
from tests.e2e.week.shop import GOOD


def crash_web(week: Week) -> None:
    _kill(week.chance.choice(week.premises.ready("web")))


def crash_all_containers(week: Week) -> None:
    for service in ("web", "db", "receipts"):
        for container in week.premises.ready(service):
            _kill(container)


def kill_the_leader(week: Week) -> None:
    assert week.premises.swarm.leader().kill("swarm-manager")


def reboot_a_node(week: Week) -> None:
    _reboot(week, week.chance.choice(week.premises.ready("web")).host)


def reboot_all_nodes(week: Week) -> None:
    hosts = week.premises.hosts
    _reboot(week, *week.chance.sample(hosts, len(hosts)))


def lose_a_node_for_a_while(week: Week) -> None:
    host = week.chance.choice(week.premises.ready("web")).host
    host.power_off()
    week.judge.eventually(week.judge.web_is_whole)
    week.judge.eventually(week.judge.status_is_true)
    week.premises.testbed.power_on(host)


def lose_a_node_with_its_data(week: Week) -> None:
    premises = week.premises
    homes = {DATABASE: premises.only("db").host, RECEIPTS: premises.only("receipts").host}
    lost = week.chance.choice(list(homes.values()))
    names = tuple(name for name, host in homes.items() if host is lost)
    began = time.time()
    back_up(week, names)
    lost.destroy()
    premises.swarm.wait_ready(len(premises.hosts) - 1, DEADLINE_S)
    week.shop.cli("backups", "restore", "--yes", "--last-good", "--from-node", lost.name)
    week.judge.note_restore(names, began)
    week.shop.cli("node", "demote", lost.name)
    week.shop.cli("node", "rm", lost.name)
    premises.replace(lost)


def kill_the_leader_in_a_release(week: Week) -> None:
    _release_with(week, lambda: kill_the_leader(week), may_fail=False)


def reboot_a_node_in_a_release(week: Week) -> None:
    """The reboot may end the migration or its database. The first host is spared, because `up` runs there."""
    host = week.chance.choice(week.premises.hosts[1:])
    _release_with(week, lambda: _reboot(week, host), may_fail=True)


def _release_with(week: Week, fault: Callable[[], None], *, may_fail: bool) -> None:
    """Deploy a good release, with a fault as soon as its migration or its first replica has started."""
    shop, premises = week.shop, week.premises
    setup = shop.next_release(GOOD)
    service = week.chance.choice(["migrate", "web"])

    def has_begun() -> bool:
        return any(container.release == setup.release for container in premises.started(service))

    with ThreadPoolExecutor(1) as pool:
        deploy = pool.submit(shop.up, setup, check=not may_fail)
        wait_until(lambda: deploy.done() or has_begun(), f"the new {service}", DEADLINE_S, period_s=0.3)
        fault()
    done = deploy.result()
    if done.returncode != 0:
        assert "shop_migrate" in done.stderr.splitlines()[-1], "a reboot failed the update of web"
        premises.only("db")
        shop.up(setup)
    shop.note_deployed(setup)


def _kill(container: Container) -> None:
    container.host.run(["docker", "kill", container.id])


def _reboot(week: Week, *hosts: Host) -> None:
    for host in hosts:
        host.power_off()
    for host in hosts:
        week.premises.testbed.power_on(host)
