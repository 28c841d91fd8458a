"""`swarm-cli cluster reboot` on machines that really shut down and boot: `scripts/soak reboot`.

The tests share a cluster of three managers with autolock. Boot ids and files on the machines say what has happened.
"""

import json
import shutil
import signal
import subprocess
from collections.abc import Iterator

import pytest

from bench.reboot import SITE, WEB
from testbed import artifacts, balancer, images, roots
from testbed.cluster import Testbed
from testbed.load import Load
from testbed.machine import Machine
from testbed.process import wait_until
from tests.e2e.laptop import Laptop

pytestmark = pytest.mark.timeout(1800)
REBOOT = "swarm-cli cluster reboot --yes --balancer-wait 0"
IDLE = {"image": "busybox:local", "init": True, "command": "sleep 1d"}
STACK = {
    "services": {
        "web": WEB,
        "db": IDLE | {"volumes": ["db:/data"]},
        "ring": IDLE | {"deploy": {"replicas": 3, "x-max-unavailable": 1, "placement": {"max_replicas_per_node": 1}}},
    },
    "volumes": {"db": {}},
}


@pytest.fixture(scope="module")
def machines(testbed: Testbed) -> list[Machine]:
    return testbed.renew_machines(["trixie"] * 3, roots.ENGINE_AND_DEPENDENCIES)


@pytest.fixture(scope="module")
def laptop(testbed: Testbed, machines: list[Machine], tmp_path_factory: pytest.TempPathFactory) -> Laptop:
    laptop = Laptop(testbed.add_laptop(), tmp_path_factory.mktemp("laptop"))
    shutil.copy(artifacts.deb(), laptop.folder)
    laptop.run("swarm-cli cluster up admin@n1 admin@n2 admin@n3 --overlay-encryption off")
    images.load(machines, ["busybox:local"])
    laptop.run("swarm-cli stack deploy -c - app", stdin=json.dumps(STACK))
    laptop.run("swarm-cli cluster update --autolock on >/dev/null 2>&1")
    return laptop


@pytest.fixture(autouse=True)
def leaves_all_nodes_active(laptop: Laptop) -> Iterator[None]:
    yield
    listing = laptop.run("swarm-cli node ls").stdout
    assert "No reboot is under way" in laptop.run("swarm-cli cluster reboot --cancel").stdout
    assert listing.count("Active") == listing.count("Ready") == len(laptop.nodes())


def boot_ids(machines: list[Machine]) -> dict[str, str]:
    return {machine.name: machine.path("/run/boot_id").read_text() for machine in machines}


def rebooted(machines: list[Machine], before: dict[str, str]) -> list[str]:
    return [name for name, boot_id in boot_ids(machines).items() if boot_id != before[name]]


def health(laptop: Laptop, name: str) -> str:
    return laptop.run(f"curl -so /dev/null -w '%{{http_code}}' http://{name}/.well-known/raftswarm/health").stdout


def interrupt(laptop: Laptop, line: str, number: int, at: str, times: int = 1) -> str:
    """Send the command a signal when it has printed a text so many times. Return all that it printed."""
    pid_file = laptop.folder / "pid"
    argv = laptop.host.exec_argv(["sh", "-c", f"echo $$ >{pid_file}; exec env --default-signal {line}"])
    with subprocess.Popen(argv, env=laptop.host.environment(), stderr=subprocess.PIPE, text=True) as command:
        assert command.stderr is not None
        said = ""
        while said.count(at) < times:
            said += command.stderr.readline() or pytest.fail(said)
        laptop.run(f"kill -{number} $(cat {pid_file})")
        said += command.stderr.read()
    print(said)
    return said


def test_it_says_what_will_be_down_and_changes_nothing_unasked(laptop: Laptop, machines: list[Machine]) -> None:
    before = boot_ids(machines)
    said = laptop.run("swarm-cli cluster reboot", code=1).stderr
    assert "app_db is down while" in said and "app_web" not in said and "--yes" in said
    laptop.run("sh -n", stdin=laptop.run("swarm-cli cluster reboot --print --if-required --run 'echo $HOME'").stdout)
    assert "No machine was due" in laptop.run(f"{REBOOT} --if-required").stdout
    assert rebooted(machines, before) == []


def test_a_killed_run_continues_and_no_request_fails(laptop: Laptop, machines: list[Machine]) -> None:
    before = boot_ids(machines)
    line = f"{REBOOT} --balancer-wait 10 --run 'echo ran >>/root/runs'"
    with balancer.balancing(laptop.host, machines, SITE), Load([laptop.host], balancer.PORT, 20) as load:
        interrupt(laptop, line, signal.SIGKILL, at="Waiting for it to boot", times=2)
        assert "An earlier reboot continues" in laptop.run(line).stderr
        assert load.stop()[laptop.host.name].failures == []
    assert rebooted(machines, before) == ["n1", "n2", "n3"]
    assert [machine.path("/root/runs").read_text() for machine in machines] == ["ran\n"] * 3
    assert all("app_ring" in machine.shell("docker ps").stdout for machine in machines)


def test_a_failed_command_stops_the_run_and_another_may_require_a_reboot(
    laptop: Laptop, machines: list[Machine]
) -> None:
    before = boot_ids(machines)
    line = f"{REBOOT} admin@n1 admin@n2 --if-required"
    said = laptop.run(f"{line} --run 'echo no luck; exit 255'", code=1).stderr
    assert said.count("no luck") == 1 and "is maintenance. It was not rebooted." in said
    wait_until(lambda: {health(laptop, "n1"), health(laptop, "n2")} == {"200", "503"}, "one withdrawn node", 30)
    laptop.run(f"{line} --run '[ $(uname -n) = n1 ] || touch /run/reboot-required'")
    assert rebooted(machines, before) == ["n2"]


def test_after_ctrl_c_the_run_can_be_cancelled(laptop: Laptop) -> None:
    said = interrupt(laptop, f"{REBOOT} admin@n1 --balancer-wait 1h", signal.SIGINT, at="Load balancers")
    assert "--cancel" in said and "Traceback" not in said
    laptop.run("swarm-cli cluster reboot --cancel")
    wait_until(lambda: health(laptop, "n1") == "200", "the health URL", 30)


def test_a_budget_blocks_until_it_is_ignored(laptop: Laptop, machines: list[Machine]) -> None:
    before = boot_ids(machines)
    laptop.run("swarm-cli node update --availability maintenance n3")
    assert "budget of app_ring" in laptop.run(f"{REBOOT} admin@n1 --timeout 3", code=4).stderr
    assert "Traceback" not in interrupt(laptop, f"{REBOOT} --timeout 0", signal.SIGINT, at="budget of")
    assert rebooted(machines, before) == []
    laptop.run(f"{REBOOT} --ignore-budget")
    assert rebooted(machines, before) == ["n1"]
    laptop.run("swarm-cli node activate n3")


def test_the_only_manager_is_unlocked_after_its_reboot(laptop: Laptop, machines: list[Machine]) -> None:
    before = boot_ids(machines)
    laptop.run("swarm-cli node demote --yes n2 n3")
    wait_until(lambda: "eachable" not in laptop.run("swarm-cli node ls").stdout, "the demotions", 60)
    assert "With one manager" in laptop.run(f"{REBOOT} admin@n1").stderr
    assert rebooted(machines, before) == ["n1"]
