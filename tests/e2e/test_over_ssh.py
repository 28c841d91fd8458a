"""`swarm-cli cluster up` and its siblings, on machines with real sshd, sudo, apt and systemd.

The tests are one story: each leaves the machines as the next one needs them.  soak_ssh.py has more.
"""

import re
import shutil

import pytest
from swarm_api.naming import ROLE_WORKER
from swarm_api.node_file import NodeFile
from swarm_api.releases import RELEASE

from testbed import artifacts, engine_versions, roots
from testbed.cluster import Testbed
from testbed.images import catalogue
from testbed.machine import Machine
from testbed.process import wait_until
from tests import manual
from tests.e2e.laptop import HANG_UP, Laptop, before_next, containers, relabelled_package, replaced, small_disk
from tests.e2e.terminal import on_terminal
from tests.engines import fetched

pytestmark = [
    pytest.mark.soak,
    pytest.mark.timeout(900),  # the first test may have to build the package and the machines' root
]
DOCUMENTED_UP = "swarm-cli cluster up admin@n1 admin@n2 admin@n3"
UP = "up admin@n1 admin@n2 admin@n3 --overlay-encryption off"
SUDOERS, WITH_PASSWORD = "/etc/sudoers.d/admin", "admin ALL=(ALL) ALL\n"
KEYS = "/etc/ssh/authorized_keys"


@pytest.fixture(scope="module")
def machines(testbed: Testbed) -> list[Machine]:
    return testbed.renew_machines(["bookworm"] * 3, roots.ENGINE_AND_DEPENDENCIES)


@pytest.fixture(scope="module")
def laptop(testbed: Testbed, machines: list[Machine], tmp_path_factory: pytest.TempPathFactory) -> Laptop:
    folder = tmp_path_factory.mktemp("laptop")
    shutil.copy(artifacts.deb(), folder)
    return Laptop(testbed.add_laptop(), folder)


def test_each_machine_that_lets_no_one_in_says_why(laptop: Laptop, machines: list[Machine]) -> None:
    n1, n2, n3 = machines
    wrong_key = n1.known_hosts_line().replace("n1,", "n2,")
    with (
        replaced(n1.path(KEYS), ""),
        replaced(laptop.host.folder / "etc/ssh/ssh_known_hosts", wrong_key),
        replaced(n3.path(SUDOERS), WITH_PASSWORD),
    ):
        errors = laptop.errors(f"{UP} admin@127.0.0.1")
    assert "'ssh-copy-id admin@n1'" in errors["n1"]
    assert "host key is not the one" in errors["n2"]
    assert "sudo needs a password" in errors["n3"]  # so a key that was not known is accepted
    assert "Connection refused" in errors["127.0.0.1"]
    with replaced(n1.path(SUDOERS), WITH_PASSWORD), replaced(n2.path(SUDOERS), "admin ALL=NOPASSWD: !ALL\n"):
        errors = laptop.errors(f"{UP} --sudo-password-stdin", stdin="wrong")
    assert "sudo refuses the password" in errors["n1"]
    assert "a user who may use sudo" in errors["n2"]


def test_print_changes_nothing(laptop: Laptop, machines: list[Machine]) -> None:
    script = laptop.documented(f"{DOCUMENTED_UP} --print").stdout
    assert (script.count("swarm-cli init"), script.count("swarm-cli join ")) == (1, 2)
    laptop.run("sh -n", stdin=script)
    assert not any(one.path("/usr/lib/raftswarm").exists() for one in machines)
    assert not (laptop.host.folder / "home/.config/raftswarm").exists()


def test_a_copy_that_breaks_a_full_disk_and_apt_without_a_network(laptop: Laptop, machines: list[Machine]) -> None:
    n1, n2, n3 = machines
    before_next(n1, "mktemp", HANG_UP)
    n3.shell("systemctl stop docker.socket docker && dpkg --remove docker.io")
    no_network = replaced(n3.path("/etc/apt/sources.list"), "deb http://127.0.0.1:9/ bookworm main\n")
    n3.path("/etc/apt/apt.conf.d/retries").write_text('Acquire::Retries "0";\n')
    with small_disk(n2, "/var/cache"), no_network:
        errors = laptop.errors(UP)
    assert "Cannot copy" in errors["n1"] and "connection broke" in errors["n1"]
    assert "Cannot copy" in errors["n2"] and "disk is full" in errors["n2"]
    assert "apt cannot get packages" in errors["n3"]
    assert not n1.path("/var/cache/raftswarm.deb").exists()


def test_an_installation_loses_its_connection_its_room_or_its_process(laptop: Laptop, machines: list[Machine]) -> None:
    n1, n2, n3 = machines
    before_next(n1, "apt-get", HANG_UP, "install*")
    n3.path("/etc/apt/apt.conf.d/path").write_text('DPkg::Path "/usr/local/bin:/usr/sbin:/usr/bin";\n')
    before_next(n3, "dpkg-deb", "kill -9 $PPID", "--fsys-tarfile*raftswarm*")
    with small_disk(n2, "/usr/lib/raftswarm"):
        errors = laptop.errors(UP)
    assert "Cannot install" in errors["n1"] and "connection broke" in errors["n1"]
    assert "Cannot install" in errors["n2"] and "disk is full" in errors["n2"]
    assert "dpkg" in errors["n3"] and "half-installed" in n3.shell("dpkg --status raftswarm").stdout


def test_the_next_run_repairs_packages_and_loses_the_connection_in_init(
    laptop: Laptop, machines: list[Machine]
) -> None:
    before_next(machines[0], "swarm-cli", HANG_UP, "init*")
    said = laptop.run(f"swarm-cli cluster {UP}", code=1).stderr
    assert "admin@n1: install" not in said  # it went on without its connection
    assert "admin@n1: Cannot create the cluster. The connection broke" in said
    assert machines[2].shell("dpkg --audit && docker ps -q").stdout == ""


def test_a_join_loses_its_connection_and_a_port_is_taken(laptop: Laptop, machines: list[Machine]) -> None:
    _, n2, n3 = machines
    before_next(n2, "swarm-cli", HANG_UP, "join*")
    n3.shell("systemd-run --unit taken --socket-property ListenStream=2377 sleep 600")
    errors = laptop.errors(UP)
    n3.shell("systemctl stop 'taken.*'")
    assert "Cannot join as a manager. The connection broke" in errors["n2"]
    assert "Cannot join" in errors["n3"] and "2377" in errors["n3"]


def test_on_a_terminal_each_password_is_typed_once(laptop: Laptop, machines: list[Machine]) -> None:
    n1, n2, n3 = machines
    n1.path("/home/admin/.bashrc").write_text("printf 'Welcome!'\n")
    with (
        replaced(n1.path(SUDOERS), WITH_PASSWORD),
        replaced(n2.path(KEYS), ""),
        replaced(n3.path(SUDOERS), WITH_PASSWORD),
        on_terminal(laptop.host, "swarm-cli", "cluster", *UP.split()) as terminal,
    ):
        for question, answer in (("n2's password: ", "admin"), ("sudo on admin@n1: ", "admin"), (r"same\): ", "")):
            terminal.expect(question)
            terminal.type(f"{answer}\n")
        terminal.expect("admin@n3 [^\n]*━[^\n]*done")
        terminal.expect("The cluster is ready")
        assert terminal.process.wait(60) == 0
    assert laptop.nodes() == ["n1 manager", "n2 manager", "n3 manager"]
    commands = n3.shell("journalctl -t sudo").stdout
    assert "--token-file" in commands and "SWMTKN" not in commands


def test_a_second_run_changes_nothing_and_the_context_deploys(laptop: Laptop, machines: list[Machine]) -> None:
    assert laptop.documented(DOCUMENTED_UP).stderr.count("nothing to change") == 3
    catalogue.load(machines, ["busybox:local"])
    service = "{image: 'busybox:local', command: sleep 9999, init: true, deploy: {replicas: 3}}"
    (laptop.folder / "compose.yaml").write_text(f"services: {{idle: {service}}}")
    # Tasks must stay where they are, however long a busy machine makes a node wait.
    laptop.run("swarm-cli cluster update --node-down-after 60s")
    laptop.documented("swarm-cli up")


def test_docker_reaches_the_cluster_over_ssh(laptop: Laptop, machines: list[Machine]) -> None:
    assert "ssh://root@n1/run/raftswarm/docker.sock" in manual.read("use/docker.md#from-another-machine")
    programs = engine_versions.fetch(fetched("28"), any_package=True)
    docker = f"{programs}/docker -H ssh://root@n1/run/raftswarm/docker.sock"
    listed = laptop.run(f"{docker} node ls --format '{{{{.Hostname}}}}'").stdout
    assert listed.split() == [machine.name for machine in machines]


def test_a_removed_manager_hands_over_its_tasks(laptop: Laptop, machines: list[Machine]) -> None:
    assert "Only 2 managers remain" in laptop.run("swarm-cli cluster remove admin@n1", code=1).stderr
    laptop.documented("swarm-cli cluster remove admin@n1 --yes")
    assert laptop.nodes() == ["n2 manager", "n3 manager"]
    assert (len(containers(machines[:1])), len(containers(machines))) == (0, 3)


def test_a_node_of_another_cluster_is_left_alone(laptop: Laptop, machines: list[Machine]) -> None:
    folder = machines[0].path("/var/lib/raftswarm/node")
    NodeFile("stranger", "another", ROLE_WORKER, "192.0.2.1:2377").save(folder)
    assert "node of another cluster" in laptop.errors("add admin@n1")["n1"]
    assert "not a machine of 'default'" in laptop.errors("remove admin@n1")["n1"]
    NodeFile.remove(folder)
    laptop.documented("swarm-cli cluster add admin@n1")
    assert laptop.nodes() == ["n1 worker", "n2 manager", "n3 manager"]


def test_an_upgrade_keeps_all_containers(laptop: Laptop, machines: list[Machine]) -> None:
    before, version = containers(machines), f"{RELEASE}.99"
    assert "install" not in laptop.documented("swarm-cli cluster upgrade").stderr
    relabelled_package(version, laptop.folder)
    nodes = laptop.run("swarm-cli cluster upgrade admin@n2").stdout.splitlines()
    assert [line.split()[1] for line in nodes if "Ready" in line and version in line] == ["n2"]
    rest = laptop.run("swarm-cli cluster upgrade --print").stdout
    assert re.findall("^# admin@(n.): ", rest, re.MULTILINE) == ["n3"] * 3 + ["n1"] * 3  # copy, install, wait
    assert containers(machines) == before


def test_down_leaves_no_container_node_context_or_connection(laptop: Laptop, machines: list[Machine]) -> None:
    assert "confirm it with --yes" in laptop.run("swarm-cli cluster down", code=1).stderr
    laptop.documented("swarm-cli cluster down --yes")
    assert containers(machines) == []
    assert not any(one.path("/var/lib/raftswarm/node/node.json").exists() for one in machines)
    assert laptop.run("swarm-cli context ls -q").stdout == ""
    wait_until(lambda: not any("swarm-ssh" in one.command for one in laptop.host.processes()), "the end of ssh", 60)
