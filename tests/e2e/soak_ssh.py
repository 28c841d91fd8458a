"""The long forms of test_over_ssh.py, each on new machines: `scripts/soak ssh [-k WORD]`."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from swarm_api.releases import RELEASE, VERSION

from testbed import artifacts, faults, releases, roots
from testbed.apt import Apt
from testbed.cluster import Testbed
from testbed.images import catalogue
from testbed.layout import CHECKOUT
from testbed.load import Load
from testbed.machine import Machine
from testbed.process import run, wait_until
from testbed.swarm import Swarm
from tests.e2e import lossy_relay
from tests.e2e.laptop import HANG_UP, Laptop, before_next, containers, relabelled_package, replaced
from tests.e2e.terminal import on_terminal
from tests.e2e.test_compose import STAND_INS, follow_readme

pytestmark = pytest.mark.timeout(1800)
Boot = Callable[..., tuple[Laptop, list[Machine]]]
PLAIN = "--overlay-encryption=off"
UP = f"swarm-cli cluster up {PLAIN}"
THREE = "root@n1 admin@n2 admin@n3"


@pytest.fixture
def boot(testbed: Testbed, tmp_path: Path) -> Boot:
    def start(
        systems: Sequence[str], installed: Sequence[str] = roots.ENGINE_AND_DEPENDENCIES
    ) -> tuple[Laptop, list[Machine]]:
        shutil.copy(artifacts.deb(), tmp_path)
        machines = testbed.renew_machines(systems, installed)
        return Laptop(testbed.add_laptop(), tmp_path), machines

    return start


def test_a_manager_with_python_3_14_and_tcsh(boot: Boot, tmp_path: Path) -> None:
    """Debian 13 with the Python of the next release stands in for Ubuntu 26.04."""
    Apt(tmp_path / "forky", "forky").download_with_dependencies(["python3", "tcsh", "libc-bin", "base-files"])
    run(["sh", "-c", 'cd "$0" && rm -rf lists cache && apt-ftparchive packages . >Packages', tmp_path / "forky"])
    laptop, machines = boot(["trixie", "bookworm"])
    new = machines[0]
    new.copy_in(tmp_path / "forky", "/srv")
    new.path("/etc/apt/sources.list.d/forky.list").write_text("deb [trusted=yes] file:/srv/forky ./\n")
    new.shell("apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y python3 tcsh", timeout_s=600)
    assert "3.14" in new.shell("chsh -s /usr/bin/tcsh admin && python3 -V").stdout
    laptop.run(f"{UP} admin@n1 admin@n2 --address-pool 172.24.0.0/13")
    catalogue.load(machines, ["busybox:local"])
    laptop.run("swarm-cli network create back")
    laptop.run("swarm-cli service create --name idle --mode global --network back --init busybox:local sleep 9999")
    for container in containers([new]):
        assert "172.24." in new.shell(f"docker exec {container} ping -c 1 tasks.idle").stdout
    assert (len(containers([new])), len(containers(machines))) == (1, 2)
    assert "Traceback" not in new.shell("journalctl -u raftswarm").stdout


def test_one_machine_alone_runs_the_examples(boot: Boot) -> None:
    _, (machine,) = boot(["bookworm"])
    machine.copy_in(artifacts.deb())
    machine.copy_in(CHECKOUT / "examples")
    machine.shell(f"apt-get update && apt-get install -y ./raftswarm_*.deb && swarm-cli init {PLAIN}")
    catalogue.load([machine])
    machine.shell(f"mkdir -p {CHECKOUT} && mv examples {CHECKOUT}")
    for public, ours in STAND_INS.items():
        machine.run(["docker", "tag", ours, public])
    for name in ("blog", "voting", "secrets", "ingress", "cron"):
        follow_readme(Swarm([machine], managers=1), CHECKOUT / "examples" / name)
        machine.shell(f"cd {CHECKOUT}/examples/{name} && LOGIN=x swarm-cli down")
    machine.shell(f"swarm-cli stack deploy -c {CHECKOUT}/examples/rnn/docker-compose.yml rnn")
    machine.shell("curl -fsS --retry 10 --retry-all-errors http://127.0.0.1:8080/")


def test_the_printed_scripts_do_the_work_on_bare_machines(boot: Boot) -> None:
    laptop, machines = boot(["trixie", "bookworm"], ())
    assert len(laptop.errors("up root@n1 admin@n2 --engine present")) == 2
    laptop.run(f"{UP} root@n1 admin@n2 --print | sh >/dev/null")
    assert laptop.nodes() == ["n1 manager", "n2 worker"]
    assert laptop.run(f"{UP} root@n1 admin@n2").stderr.count("nothing to change") == 2
    relabelled_package(f"{RELEASE}.99", laptop.folder)
    laptop.run("swarm-cli cluster upgrade admin@n2 --print | sh >/dev/null")
    assert "admin@n2" not in laptop.run("swarm-cli cluster upgrade").stderr
    laptop.run("rm raftswarm_*.99_*")
    assert "to go back" in laptop.errors("upgrade")["n1"]
    laptop.run("swarm-cli cluster remove admin@n2 --print | sh")
    assert laptop.nodes() == ["n1 manager"]
    laptop.run("swarm-cli cluster down --print | sh")
    assert not machines[0].path("/var/lib/raftswarm/node/node.json").exists()


def test_a_jump_host_a_cut_link_ctrl_c_and_a_dead_machine(boot: Boot, testbed: Testbed) -> None:
    laptop, (n1, n2, n3) = boot(["bookworm"] * 3)
    settings = laptop.host.folder / "etc/ssh/ssh_config"
    settings.write_text(f"{settings.read_text()}RequestTTY force\nHost n1\nProxyJump admin@n2\n")
    before_next(n3, "apt-get", "until [ -e /run/go ]; do sleep 0.1; done", "install*")
    with on_terminal(
        laptop.host, "env", "-C", str(laptop.folder), "swarm-cli", "cluster", "up", PLAIN, "admin@n3"
    ) as terminal:
        terminal.expect("s +\\S*install Raftswarm")
        wait_until(lambda: not n3.path("/usr/local/bin/apt-get.due").exists(), "the installation", 60)
        faults.partition(testbed.switch, [[laptop.host], [n3]])
        terminal.expect("The connection broke")
        assert terminal.process.wait(60) == 1
    n3.path("/run/go").touch()
    faults.heal(testbed.switch)
    faults.partition(testbed.switch, [[laptop.host], [n1]])
    with on_terminal(
        laptop.host, "env", "-C", str(laptop.folder), "swarm-cli", "cluster", "up", PLAIN, "root@n1"
    ) as terminal:
        print(terminal.expect("s +\\S*install Raftswarm").decode())
        terminal.type("\x03")
        assert terminal.process.wait(60) == 130
    with replaced(n2.path("/etc/sudoers.d/admin"), "admin ALL=(ALL) ALL\n"):
        said = laptop.run(f"{UP} root@n1 admin@n2 --sudo-password-stdin", stdin="admin\n").stderr
    forward = said.partition("keep '")[2].partition("'")[0]
    assert "Leader" in laptop.run(f"{forward} -f >/dev/null 2>&1 && SWARM_MANAGERS=localhost swarm-cli node ls").stdout
    n3.shell(f"swarm-cli init {PLAIN}")
    assert "another cluster" in laptop.errors(f"up {THREE}")["n3"]
    n3.shell("swarm-cli leave --force")
    laptop.run(f"{UP} {THREE} --managers 3")
    assert laptop.nodes() == ["n1 manager", "n2 manager", "n3 manager"]
    before_next(n3, "swarm-cli", HANG_UP, "leave*")
    assert "connection broke" in laptop.errors("remove admin@n3 --yes")["n3"]
    assert "that it once was" in laptop.errors("add admin@n3")["n3"]
    laptop.run("swarm-cli cluster remove admin@n3 && swarm-cli cluster add admin@n3 --role manager")
    n3.power_off()
    assert "cannot connect" in laptop.errors("remove admin@n3 --yes")["n3"]
    laptop.run("swarm-cli cluster remove admin@n3 --yes --force")
    assert laptop.nodes() == ["n1 manager", "n2 manager"]


def test_the_connection_breaks_in_the_engine_s_start_and_in_a_drain(boot: Boot) -> None:
    laptop, machines = boot(["bookworm"] * 2)
    n1, n2 = machines
    n2.shell("systemctl stop docker.socket docker && rm -f /run/docker.sock")
    before_next(n2, "systemctl", HANG_UP, "start*docker")
    assert "Cannot start Docker. The connection broke" in laptop.errors("up admin@n1 admin@n2")["n2"]
    laptop.run(f"{UP} admin@n1 admin@n2")
    catalogue.load(machines, ["busybox:local"])
    # Without --init, `sleep` ignores the signal to stop: the drain lasts as long as the grace period.
    laptop.run("swarm-cli service create -q --name idle --replicas 2 --stop-grace-period 20s busybox:local sleep 9999")
    with on_terminal(laptop.host, "swarm-cli", "cluster", "remove", "admin@n2") as terminal:
        wait_until(lambda: "Drain" in laptop.run("swarm-cli node ls").stdout, "the drain", 60, 0.5)
        n1.shell("kill -9 $(pgrep -u admin -x sshd)")
        terminal.expect("HOSTNAME")
        assert terminal.process.wait(60) == 0
    assert laptop.nodes() == ["n1 manager"]
    assert (len(containers([n1])), containers([n2])) == (2, [])


def test_the_connection_breaks_in_a_promotion_a_demotion_and_a_revocation(boot: Boot) -> None:
    laptop, (n1, *_) = boot(["bookworm"] * 3)
    laptop.run(f"{UP} --managers 1 {THREE}")
    (folder := n1.path("/run/lossy")).mkdir()
    (folder / "hang-up").write_text(HANG_UP)
    (folder / "text").write_text(laptop.run("swarm-cli node ls -q --filter name=n3").stdout.strip())
    shim = n1.path("/usr/local/bin/python3")
    shim.write_text(f"#!{lossy_relay.PYTHON}\n{Path(lossy_relay.__file__).read_text()}")
    shim.chmod(0o755)
    laptop.run(f"{UP} --managers 3 {THREE}")
    assert laptop.nodes() == ["n1 manager", "n2 manager", "n3 manager"]
    assert (lost := len(list(folder.glob("lost-*"))))
    laptop.run("swarm-cli cluster remove --yes admin@n3")
    assert laptop.nodes() == ["n1 manager", "n2 manager"]
    assert len(list(folder.glob("lost-*"))) >= lost + 3, "drain, demotion and revocation"


def test_an_upgrade_of_five_locked_nodes_under_load(boot: Boot) -> None:
    laptop, machines = boot(["bookworm"] * 5)
    laptop.run(f"mkdir old && git -C {CHECKOUT} archive {releases.PREVIOUS_COMMIT} | tar -x -C old")
    old = artifacts.deb(laptop.folder / "old")
    laptop.run(f"{UP} {THREE} admin@n4 admin@n5 --package {old}")
    catalogue.load(machines, ["busybox:local"])
    serve = "sh -c 'mkdir -p /w; echo ok >/w/index.html; exec httpd -f -h /w'"
    laptop.run(f"swarm-cli service create -q --name web --init --replicas 5 -p 8080:80 busybox:local {serve}")
    laptop.run("swarm-cli cluster update --autolock on >/dev/null")
    before = containers(machines)
    before_next(machines[3], "apt-get", HANG_UP, "install*")
    with Load([laptop.host], 8080, 20, machines[0].address) as load:
        laptop.run(f"swarm-cli cluster upgrade admin@n2 && swarm-cli cluster upgrade --package {old}")
        assert "connection broke" in laptop.errors("upgrade")["n4"]
        assert VERSION not in machines[4].shell("dpkg-query -W raftswarm").stdout
        assert "cluster finalize" in laptop.run("swarm-cli cluster upgrade").stdout
        (fared,) = load.stop().values()
    print(fared)
    assert fared.requests and not fared.failures
    assert containers(machines) == before
    laptop.run("swarm-cli cluster finalize --yes")
    assert "cannot go back" in laptop.run(f"swarm-cli cluster upgrade --package {old}", code=1).stderr
