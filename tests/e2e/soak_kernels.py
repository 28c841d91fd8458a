"""The networks on the kernels that users have, with the kernel's WireGuard and cgroup v2: `scripts/soak kernels`."""

import subprocess
import sys

import pytest

from testbed.layout import CHECKOUT
from testbed.roots import RELEASES

pytestmark = [pytest.mark.timeout(7200), pytest.mark.parametrize("release", RELEASES)]

_TESTS = (
    "test_connections.py",
    "test_conntrack.py::test_only_the_connections_of_the_endpoint_are_cut",
    "test_encryption.py",
    "test_guard.py::test_only_nodes_send_into_an_overlay",
    "test_guard.py::test_only_the_tunnel_leads_into_an_encrypted_network",
)
_FIRST_NETWORK = """
from pathlib import Path
from swarm_worker.net.encryption.support import kernel_has_wireguard
from swarm_worker.net.families import IPV4
from swarm_worker.net.kernel.sysctl import MachineSettings

read = lambda name: int(Path("/proc/sys/net", name).read_text())
assert kernel_has_wireguard() and not Path("/proc/sys/net/bridge").exists()
settings = MachineSettings(Path("/run/sysctls.json"))
settings.ensure(IPV4)
settings.tune()
assert read("bridge/bridge-nf-call-iptables") == 0 and read("ipv4/neigh/default/gc_thresh3") > 1024
settings.restore()
assert read("ipv4/ip_forward") == 0 and read("ipv4/neigh/default/gc_thresh3") == 1024
"""


def run_on(release: str, *command: str) -> int:
    return subprocess.run(["scripts/kernel", release, *command], cwd=CHECKOUT, check=False).returncode


def test_the_output_and_the_exit_code_are_the_commands(release: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert run_on(release, "sh", "-c", "uname -r; exit 3") == 3
    assert "-amd64" in capfd.readouterr().out


def test_the_settings_of_a_machine_that_has_just_booted(release: str) -> None:
    assert run_on(release, sys.executable, "-c", _FIRST_NETWORK) == 0


def test_networks(release: str) -> None:
    tests = (f"tests/integration/net/{name}" for name in _TESTS)
    assert run_on(release, sys.executable, "-m", "pytest", "-v", "--timeout=900", *tests) == 0
