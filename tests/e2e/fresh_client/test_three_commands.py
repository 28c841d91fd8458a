"""The README's way from a fresh clone to a running application, on bare machines.

The tests are one story: each leaves the client and the machines as the next one needs them. The machines are
Debian 12, Debian 13, and one like Ubuntu 26.04.
"""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.releases import RELEASE, VERSION

from testbed import roots
from testbed.cluster import Testbed
from testbed.like_ubuntu import make_like_ubuntu
from testbed.machine import Machine
from testbed.process import wait_until
from tests.e2e.fresh_client.client import Client
from tests.e2e.installing import documented, load_example_base
from tests.e2e.laptop import replaced

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]
INSTALL, CLUSTER_UP, UP = re.findall(r"(?m)^[^#\n]+", documented("Install and run", "README.md"))
CURL = ("curl", "--fail", "--silent", "--retry", "10", "--retry-all-errors")


@pytest.fixture(scope="module")
def machines(testbed: Testbed) -> list[Machine]:
    made = testbed.renew_machines(["bookworm", "trixie", roots.TESTING])
    make_like_ubuntu(made[2])
    return made


@pytest.fixture(scope="module")
def client(testbed: Testbed, machines: list[Machine]) -> Iterator[Client]:
    """It has installed swarm-cli, and its clone has then gone from where it was."""
    with tempfile.TemporaryDirectory(dir="/tmp") as home:  # only root may enter pytest's folders
        made = Client(Path(home), testbed.add_laptop())
        made.prepare(testbed, machines)
        made.run(f"cd clone && {INSTALL}", online=True)
        Path(home, "clone").rename(Path(home, "moved"))
        yield made


def test_without_pypi_no_machine_is_changed(client: Client, machines: list[Machine]) -> None:
    said = client.run(CLUSTER_UP, code=1).stderr
    assert "check that this computer reaches PyPI" in said.splitlines()[-1]
    assert list((client.home / ".cache/raftswarm").iterdir()) == []
    assert not any(machine.path("/var/cache/raftswarm.deb").exists() for machine in machines)


def test_the_printed_script_names_a_package_that_is_built_once(client: Client) -> None:
    printed = client.run(f"{CLUSTER_UP} --print", online=True)
    assert printed.stderr.count("Building") == 1
    (package,) = client.home.glob(".cache/raftswarm/**/*.deb")
    assert printed.stdout.count(f"<{package}\n") == 3


def test_the_cluster_comes_up_with_its_page(client: Client, machines: list[Machine]) -> None:
    assert "The cluster is ready" in client.run(CLUSTER_UP).stdout
    assert "/usr/lib" not in machines[0].shell("dpkg --verify raftswarm").stdout
    origin = client.run("swarm-cli web --no-open").stdout.partition("/login")[0]
    page = client.host.run([*CURL, "--insecure", f"{origin}/"]).stdout
    script = re.search(r"assets/[\w.-]+\.js", page)
    assert script, page
    served = client.host.run([*CURL, "--insecure", "--compressed", f"{origin}/{script[0]}"]).stdout
    assert "function" in served


@pytest.mark.parametrize(
    ("question", "answer"),
    [
        ("python3 --version", "3.14"),
        ("sudo --version", "sudo-rs"),
        ("env --version", "uutils"),
        ("networkctl status eth0", "eth0.network"),
        ("cat /etc/resolv.conf", "nameserver 127.0.0.53"),
        ("docker info", "io.containerd.snapshotter"),
    ],
)
def test_the_third_machine_is_like_ubuntu(machines, question, answer):
    assert answer in machines[2].shell(f"{question} 2>&1").stdout


def assert_the_example_answers(client, machines):
    for machine in machines:
        assert '"visits"' in client.host.run([*CURL, f"http://{machine.address}:8080/"]).stdout


def test_the_example_answers(client: Client, machines: list[Machine], tmp_path: Path) -> None:
    load_example_base(machines, tmp_path)
    client.run(f"cd rnn && {UP}")
    assert_the_example_answers(client, machines)
    assert machines[2].engine.containers()
    assert machines[2].shell("wg show sw-wireguard").stdout.count("latest handshake") == 2


def test_a_restart_of_networkd_and_resolved_takes_nothing_away(client, machines):
    like_ubuntu = machines[2]
    routes = like_ubuntu.shell("ip -4 route").stdout
    assert "blackhole" in routes, "it keeps packets for a lost tunnel from leaving in the clear"
    like_ubuntu.shell("systemctl restart systemd-networkd systemd-resolved")
    wait_until(lambda: "(configured)" in like_ubuntu.shell("networkctl status eth0").stdout, "networkd", 60, 0.5)
    assert like_ubuntu.shell("ip -4 route").stdout == routes
    assert_the_example_answers(client, machines)
    assert "Traceback" not in like_ubuntu.shell("journalctl -u raftswarm").stdout


def test_a_machine_without_raftswarm_is_added(client: Client, machines: list[Machine]) -> None:
    client.run("swarm-cli cluster remove --yes --force admin@n3")
    machines[2].shell("apt-get purge -y raftswarm")
    add = "swarm-cli cluster add --role manager admin@n3"
    with replaced(machines[2].path("/etc/sudoers.d/admin"), "admin ALL=(ALL) ALL\n"):
        assert "sudo needs a password" in client.run(add, code=1).stderr
        assert "sudo refuses the password" in client.run(f"echo wrong | {add} --sudo-password-stdin", code=1).stderr
        assert f"install Raftswarm {VERSION}" in client.run(f"echo admin | {add} --sudo-password-stdin").stderr


def test_a_newer_client_upgrades_the_machines(client: Client, machines: list[Machine]) -> None:
    newer = f"{RELEASE}.99"
    for name in ("pyproject.toml", "proto/swarm_api/releases.py"):
        file = client.home / "moved" / name
        file.write_text(file.read_text().replace(f'"{VERSION}"', f'"{newer}"'))
    client.run(f"cd moved && {INSTALL} --reinstall", online=True)
    upgraded = client.run("UV_OFFLINE=1 swarm-cli cluster upgrade")  # uv has kept the dependencies
    assert f"All machines run Raftswarm {newer}" in upgraded.stdout
    assert {machine.shell("swarm-cli --version").stdout for machine in machines} == {f"swarm-cli {newer}\n"}
    kept = sorted(file.name for file in client.home.glob(".cache/raftswarm/**/*.deb"))
    assert kept == [f"raftswarm_{version}_amd64.deb" for version in (VERSION, newer)]
