"""Nodes with Debian's ufw and firewalld, as they come: `scripts/soak firewalls`."""

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import cache_folder
from testbed.images.packages import Packages
from testbed.process import run, wait_until
from testbed.swarm import Swarm
from tests.e2e.checkup import IMAGE, doctor, failures, join_line, refusal, serve, sh, wait_for_port, wait_for_traffic

UFW = """
cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw/
ufw --force enable
"""
FIREWALLD = """
id messagebus || useradd --system messagebus
mkdir /run/dbus
dbus-daemon --system --fork
firewalld --nofork --nopid --log-target console >/run/firewalld.log 2>&1 &
"""


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The packages' files. They are not installed: that would turn a firewall on for this machine."""
    folder, wanted = tmp_path_factory.mktemp("firewalls"), ["ufw", "firewalld"]
    packages = Packages(cache_folder() / "firewalls")
    files = packages.closure(wanted).values()
    packages.fetch(wanted)
    for file in files:
        run(["dpkg-deb", "--extract", str(file), str(folder)])
    run(["cp", "-a", str(folder / "lib"), str(folder / "usr")])
    policy = folder / "usr/share/polkit-1/actions/org.fedoraproject.FirewallD1.policy"  # as its postinst chooses
    policy.symlink_to("org.fedoraproject.FirewallD1.server.policy.choice")
    return folder


@pytest.mark.parametrize(("address", "encryption"), [("n{}", "off"), ("n{}", "on"), ("[fd00:7::{}]", "off")])
def test_the_remedies_are_all_that_a_cluster_needs(
    testbed: Testbed, unpacked: Path, address: str, encryption: str
) -> None:
    n1, n2, client = testbed.renew(3, [IMAGE])
    swarm = Swarm([n1, n2], managers=2)
    for host in (n1, n2, client):
        sh(host, f"ip address add fd00:7::{host.index}/64 dev eth0 nodad")
    for host, start in ((n1, UFW), (n2, FIREWALLD)):
        sh(host, f"mount -t overlay overlay -o lowerdir=/usr:{unpacked}/usr /usr; cp -rn {unpacked}/etc /")
        sh(host, start)
    wait_until(lambda: not n2.run(["firewall-cmd", "--state"], check=False).returncode, "firewalld", 90, 0.5)
    n2.engine.stop()  # it looks for firewalld when it starts
    testbed.power_on(n2)

    def admit(host: Host, command: str, firewall: str) -> None:
        print(said := refusal(host, command))
        assert f"The firewall ({firewall}) drops 2377/tcp, 2378/tcp, 4790/udp" in said
        sh(host, "\n".join([*said.split("`")[1::2], command]))

    admit(n1, f"swarm-cli init --advertise-addr {address.format(1)} --overlay-encryption {encryption}", "ufw")
    admit(n2, f"{join_line(n1, 'manager')} {address.format(1)}", "firewalld")
    swarm.wait_ready()
    serve(swarm, "web", service_flags="--publish 8080:80")
    serve(swarm, "inner", "--internal")
    for reloaded in (False, True):
        if reloaded:
            sh(n1, "ufw reload")
            sh(n2, "firewall-cmd --reload")
        wait_for_traffic(swarm, "web")
        wait_for_traffic(swarm, "inner")
        for host in swarm.hosts:
            wait_for_port(swarm, client, f"{address.format(host.index)}:8080")
        assert not failures(doctor(n1))
    seen = swarm.cli("service", "logs", "web")
    own = f"[fd00:7::{client.index}]" if ":" in address else f":{client.address}]"
    assert (seen.stdout + seen.stderr).count(own) >= 8, "each task saw the client through each node, twice"

    sh(n2, "firewall-cmd --remove-port=2377/tcp")
    assert failures(doctor(n1)).keys() == {"n1 managers", "n2 firewall", "n2 reachable"}
