"""The README's way from a fresh clone to a running application, on bare machines.

The tests are one story: each leaves the client and the machines as the next one needs them.
"""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.releases import RELEASE, VERSION

from testbed.cluster import Testbed
from testbed.machine import Machine
from tests.e2e.fresh_client.client import Client
from tests.e2e.installing import documented, load_example_base

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]
INSTALL, CLUSTER_UP, UP = re.findall(r"(?m)^[^#\n]+", documented("Install and run", "README.md"))
CURL = ("curl", "--fail", "--silent", "--retry", "10", "--retry-all-errors")


@pytest.fixture(scope="module")
def machines(testbed: Testbed) -> list[Machine]:
    return testbed.renew_machines(["bookworm", "trixie", "bookworm"])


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


def test_the_example_answers(client: Client, machines: list[Machine], tmp_path: Path) -> None:
    load_example_base(machines, tmp_path)
    client.run(f"cd rnn && {UP}")
    for machine in machines:
        assert '"visits"' in client.host.run([*CURL, f"http://{machine.address}:8080/"]).stdout


def test_a_machine_without_raftswarm_is_added(client: Client, machines: list[Machine]) -> None:
    client.run("swarm-cli cluster remove --yes --force admin@n3")
    machines[2].shell("apt-get purge -y raftswarm")
    assert f"install Raftswarm {VERSION}" in client.run("swarm-cli cluster add --role manager admin@n3").stderr


def test_a_newer_client_upgrades_the_machines(client: Client, machines: list[Machine]) -> None:
    newer = f"{RELEASE}.99"
    for name in ("pyproject.toml", "proto/swarm_api/releases.py"):
        file = client.home / "moved" / name
        file.write_text(file.read_text().replace(f'"{VERSION}"', f'"{newer}"'))
    client.run(f"cd moved && {INSTALL} --reinstall", online=True)
    upgraded = client.run("UV_OFFLINE=1 swarm-cli cluster upgrade")  # uv has kept the dependencies
    assert f"All machines run Raftswarm {newer}" in upgraded.stdout
    assert {machine.shell("swarm-cli --version").stdout for machine in machines} == {f"swarm-cli {newer}\n"}
    assert len(list(client.home.glob(".cache/raftswarm/**/*.deb"))) == 1
