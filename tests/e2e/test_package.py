"""One installation for CI: the Debian package on one machine. test_install.py has the other forms and releases."""

import pytest

from testbed.cluster import Testbed
from testbed.roots import ENGINE_AND_DEPENDENCIES
from testbed.site import Session, Site
from tests.e2e.installing import Node, check_removal, run_the_example


@pytest.mark.timeout(900)  # it may have to make the root and the package
def test_the_package_runs_the_example_serves_its_page_and_leaves_nothing(testbed: Testbed) -> None:
    (machine,) = testbed.renew_machines(["bookworm"], ENGINE_AND_DEPENDENCIES)
    node = Node(machine, "bookworm", "package")
    machine.shell("systemctl disable docker.service docker.socket containerd")  # as scripts/demo installs them

    swarm = run_the_example([node])

    assert "docker.service" in machine.shell("systemctl list-dependencies --all default.target").stdout
    assert machine.shell("systemctl is-active raftswarm").stdout == "active\n"
    assert machine.shell("dpkg --verify raftswarm").stdout == ""
    assert "/etc/needrestart/conf.d/raftswarm.conf" in machine.shell("dpkg --status raftswarm").stdout
    assert "immutables/_map.cpython-314-" in machine.shell("dpkg --listfiles raftswarm").stdout
    session = Session(Site(testbed, swarm).link(host=machine))
    swarm.wait(lambda: session.user() == "admin", "the login", 120)
    assert "<script" in session.fetch("/")
    check_removal(node, is_last=True)
