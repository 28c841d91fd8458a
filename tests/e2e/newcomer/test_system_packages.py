"""What the set-up does to a machine's packages and services, as dpkg and systemd see it."""

import pytest

from testbed.layout import CHECKOUT
from tests.e2e.newcomer.docker_ce import RELATIONS, build_package

INSTALL = "setup.d/install-packages"


@pytest.fixture(scope="module")
def machine(testbed):
    (machine,) = testbed.renew_machines(["bookworm"])
    machine.copy_in(CHECKOUT / "scripts/setup.d")
    return machine


def packages(machine):
    return machine.shell("dpkg-query -W -f '${Package} ${Version} ${Status}\\n'").stdout


@pytest.mark.parametrize(
    ("present", "relations", "refusal"),
    [
        ("docker-ce-cli", RELATIONS["docker-ce-cli"], "would remove docker-ce-cli"),
        ("containerd", "", "would replace containerd"),
    ],
    ids=["conflict", "upgrade"],
)
def test_no_part_of_an_engine_gives_way(machine, tmp_path, present, relations, refusal):
    machine.copy_in(build_package(tmp_path / present, relations, version="0.1"))
    machine.shell(f"dpkg --install {present}.deb")
    before = packages(machine)

    done = machine.shell(f"{INSTALL} nftables docker.io", check=False)

    after = packages(machine)
    machine.shell(f"dpkg --purge {present}")
    assert done.returncode == 1
    assert refusal in done.stderr
    assert after == before


def test_a_package_that_apt_lacks_is_named_and_nothing_is_installed(machine):
    before = packages(machine)

    done = machine.shell(f"{INSTALL} nftables no-such-package", check=False)

    assert done.returncode == 1
    assert "Unable to locate package no-such-package" in done.stderr
    assert packages(machine) == before


def test_a_new_service_stays_off_through_an_upgrade_and_a_boot_until_it_is_enabled(machine):
    def state():
        return machine.shell("systemctl is-active haproxy", check=False).stdout.strip()

    said = machine.shell(f"{INSTALL} 'no-such-package|haproxy'").stdout

    assert "installing haproxy" in said
    assert state() == "inactive"
    machine.shell("apt-get install -y --reinstall haproxy")
    assert state() == "inactive"
    machine.reboot()
    assert state() == "inactive"
    machine.shell("systemctl enable --now haproxy")
    assert state() == "active"


def test_an_interrupted_installation_is_completed_without_its_services(machine):
    machine.shell("apt-get purge -y haproxy")
    hook = machine.path("/etc/dpkg/dpkg.cfg.d/interrupt")
    hook.write_text("pre-invoke=test $DPKG_HOOK_ACTION != configure\n")
    machine.shell(f"{INSTALL} haproxy", check=False)
    hook.unlink()
    assert "haproxy" in machine.shell("dpkg --audit", check=False).stdout

    machine.shell(INSTALL)

    assert machine.shell("dpkg --audit").stdout == ""
    assert machine.shell("systemctl is-active haproxy", check=False).stdout == "inactive\n"
    assert machine.shell("systemctl is-enabled haproxy", check=False).stdout == "disabled\n"
