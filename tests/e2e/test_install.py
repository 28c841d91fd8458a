"""The package, the wheel and the image on fresh machines with systemd, in one cluster. The tests build on each other.

`scripts/soak install` runs them for each form on each release, and adds what takes longer. CI has test_package.py.
"""

import json

import pytest

from testbed.cluster import Testbed
from testbed.roots import ENGINE_AND_DEPENDENCIES
from testbed.site import Session, Site
from testbed.swarm import Swarm
from tests.e2e.checkup import doctor, failures
from tests.e2e.installing import Node, check_removal, documented, run_the_example
from tests.volume_files import described, fill

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]  # the first test may have to make roots, package and image
WAIT_S = 120


@pytest.fixture(scope="module")
def nodes(testbed: Testbed) -> list[Node]:
    releases = ("trixie", "bookworm", "bookworm")
    machines = testbed.renew_machines(releases, ENGINE_AND_DEPENDENCIES)
    return list(map(Node, machines, releases, ("package", "wheel", "image")))


@pytest.fixture(scope="module")
def swarm(nodes: list[Node]) -> Swarm:
    cluster = run_the_example(nodes)
    cluster.cli("cluster", "update", "--restart-grace", "5m", "--node-down-after", "60s")  # the machine may be busy
    return cluster


def one_of_each(nodes: list[Node], *forms: str) -> list[Node]:
    """The last node of each of these forms; in a cluster of the soak that has none, the test is skipped."""
    return list({node.form: node for node in nodes if node.form in forms}.values()) or pytest.skip("for other forms")


def without(node: Node, swarm: Swarm) -> Swarm:
    return Swarm([host for host in swarm.hosts if host is not node.machine])


def notes(swarm: Swarm) -> str:
    return " ".join(swarm.cli("node", "ls", "--wide").stdout.split())


def containers(node: Node) -> set[str]:
    return {container["Id"] for container in node.machine.engine.containers(label="swarm.service.name")}


def await_return(node: Node, swarm: Swarm) -> None:
    """Until its own manager answers, and reaches its worker."""
    ask = ("node", "logs", "--tail", "1", node.machine.name)
    swarm.wait(lambda: bool(swarm.cli(*ask, host=node.machine).stdout), "its session", WAIT_S)


def await_answers(swarm: Swarm) -> None:
    """Until the published port of each node has led to the example's workers on each node that has some."""
    swarm.wait_running("rnn", 8, WAIT_S)
    serving = {host.name for host in swarm.hosts if host.engine.containers(label="swarm.service.name=rnn_worker")}
    missing = {(host.address, name) for host in swarm.hosts for name in serving}

    def all_seen() -> bool:
        for address, _ in list(missing):
            said = swarm.hosts[0].run(["curl", "-fsm5", f"http://{address}:8080/"]).stdout
            missing.discard((address, json.loads(said)["node"]))
        return not missing

    assert serving
    swarm.wait(all_seen, "answers through every node", WAIT_S)


def test_the_example_answers_across_all_nodes(swarm: Swarm) -> None:
    await_answers(swarm)


def test_each_form_serves_the_web_page(testbed: Testbed, swarm: Swarm) -> None:
    for manager in swarm.managers:
        session = Session(Site(testbed, swarm).link(host=manager))
        swarm.wait(lambda session=session: session.user() == "admin", "the login", WAIT_S)
        assert "<script" in session.fetch("/")
        assert "preact" in session.fetch("/licenses.txt")


def test_each_form_serves_routes(swarm: Swarm) -> None:
    site = ("--name", "site", "--init", "--route", "site.internal")
    swarm.cli("service", "create", *site, "busybox:local", "httpd", "-f", "-h", "/etc")
    for name in ("site", "added"):  # the second name needs a reload
        if name == "added":
            swarm.cli("service", "update", "--route-add", "added.internal", "site")
        for host in swarm.hosts:
            curl = ["curl", "-fksm5", "--connect-to", f"::{host.address}:", f"https://{name}.internal/hostname"]
            swarm.wait(lambda curl=curl: bool(swarm.hosts[0].run(curl).stdout), f"the route on {host.name}", WAIT_S)


def test_each_form_can_make_all_checks(swarm: Swarm) -> None:
    assert not failures(doctor(swarm.hosts[0]))


def test_a_confined_daemon_gives_tasks_their_files_and_enters_them(nodes: list[Node], swarm: Swarm) -> None:
    for node in nodes:
        node.machine.shell("mkdir /srv/real; ln -s /srv/real /srv/data; hostname >/srv/data/name")
    nodes[0].machine.shell("""
        swarm-cli cluster update --policy restricted --bind-root /srv --namespace files
        printf '#!/bin/sh\\ncat /data/name' | swarm-cli secret create script -
        swarm-cli service create --name files --mode global --user 7 --network rnn_rnn --init \\
            --secret source=script,uid=7,mode=0500 --mount type=bind,source=/srv/data,target=/data \\
            busybox:local sleep 9999
    """)
    tasks = [task["id"] for task in swarm.ask("service", "ps", "files")["tasks"] if task["desired_state"] == "running"]
    assert {swarm.cli("exec", task, "/run/secrets/script").stdout.strip() for task in tasks} == {"n1", "n2", "n3"}
    for task in tasks:
        swarm.wait(lambda task=task: bool(swarm.cli("network", "trace", task, "redis:6379")), "a good trace", WAIT_S)
    assert swarm.cli("stats", "--no-stream", "files").stdout.count("files.") == len(nodes)


def test_a_confined_daemon_keeps_everything_of_a_volume(nodes: list[Node], swarm: Swarm) -> None:
    first, folder = nodes[0].machine, "/var/lib/docker/volumes/data/_data"
    first.shell(f"docker volume create data; swarm-cli volume create data; swarm-cli volume move data {first.name}")
    fill(first.path(folder))
    before = described(first.path(folder))
    for node in reversed(nodes):
        swarm.wait(lambda: not swarm.ask("volume", "inspect", "data")[0]["leftovers"], "one copy", WAIT_S)
        swarm.cli("volume", "move", "data", node.machine.name)
        assert described(node.machine.path(folder)) == before


def test_each_form_backs_up_and_restores_over_sftp(nodes: list[Node], swarm: Swarm) -> None:
    first, folder = nodes[0].machine, "/var/lib/docker/volumes/data/_data"
    first.shell(f"""
        ssh-keygen -q -t ed25519 -N '' -f backup-key
        cat backup-key.pub >>/etc/ssh/authorized_keys
        echo a long passphrase >passphrase
        cp /etc/ssh/ssh_host_ed25519_key.pub host.pub  # the image's client sees only the current folder
        swarm-cli backup-target add offsite sftp://root@{first.address}/srv/backups --passphrase-file passphrase \\
            --ssh-key-file backup-key --host-key-file host.pub
    """)
    before = described(first.path(folder))
    for node in reversed(nodes):
        swarm.wait(lambda: not swarm.ask("volume", "inspect", "data")[0]["leftovers"], "one copy", WAIT_S)
        swarm.cli("volume", "move", "data", node.machine.name)
        swarm.cli("backups", "run", "data")
        node.machine.shell(f"rm -r {folder}/*; touch {folder}/later")
        swarm.cli("backups", "restore", "data", "--yes")
        assert described(node.machine.path(folder)) == before


def test_each_form_serves_dockers_api(nodes: list[Node], swarm: Swarm) -> None:
    docker = "docker --host unix:///run/raftswarm/docker.sock"
    for node in nodes:
        assert "Loaded image" in node.machine.shell(f"docker save busybox:local | {docker} load").stdout
        assert node.machine.shell(f"echo hello | {docker} run -i --rm busybox:local cat").stdout == "hello\n"


def test_the_package_has_man_pages_completion_and_a_valid_unit(nodes: list[Node], swarm: Swarm) -> None:
    for node in one_of_each(nodes, "package"):
        shell = node.machine.shell
        assert "\\-\\-replicas" in shell("zcat /usr/share/man/man1/swarm-cli-service-create.1.gz").stdout
        assert shell(". /usr/share/bash-completion/completions/swarm-cli; complete -p swarm-cli").stdout
        assert shell("dpkg --verify raftswarm; systemd-analyze verify --man=no raftswarm.service 2>&1").stdout == ""


def test_the_unit_confines_the_daemon(nodes: list[Node], swarm: Swarm) -> None:
    for node in one_of_each(nodes, "package", "wheel"):
        lines = node.machine.shell("cat /proc/$(cat /run/raftswarm/worker.pid)/status").stdout.splitlines()
        status = dict(line.split(":", 1) for line in lines)
        assert (int(status["CapEff"], 16).bit_count(), int(status["Seccomp"])) == (14, 2)  # no machine has SYS_MODULE


def test_the_container_names_the_option_that_it_lacks(nodes: list[Node], swarm: Swarm) -> None:
    for node in one_of_each(nodes, "image"):
        command = node.docker_run().replace("-d --name raftswarm --restart always", "--rm")
        volumes = ("-v /run:/run:rshared", "-v /var/lib/raftswarm:/var/lib/raftswarm")
        for option in ("--pid host", "--network host", "--cgroupns host", *volumes):
            done = node.machine.shell(command.replace(option, ""), check=False)
            assert (done.returncode, option in done.stderr) == (2, True), done.stderr


def test_a_stopped_daemon_is_announced_and_keeps_its_tasks(nodes: list[Node], swarm: Swarm) -> None:
    for node in one_of_each(nodes, "package", "image"):
        before, others = containers(node), without(node, swarm)
        node.daemon("stop")
        others.wait(lambda others=others: "Its daemon is stopped" in notes(others), "the announcement", WAIT_S)
        node.daemon("start")
        await_return(node, swarm)
        assert containers(node) == before != set()


def test_a_node_in_maintenance_has_its_tasks_after_a_reboot(nodes: list[Node], swarm: Swarm) -> None:
    def places() -> set[tuple[str, int, str]]:
        return {(task["service_id"], task["slot"], task["node_id"]) for task in swarm.tasks("rnn")}

    node, before = nodes[0], places()
    swarm.cli("node", "update", "--availability", "maintenance", node.machine.name)
    node.machine.reboot()
    await_return(node, swarm)
    await_answers(swarm)
    assert places() == before
    swarm.cli("node", "activate", node.machine.name)


def test_an_upgrade_replaces_the_daemon_and_no_container(nodes: list[Node], swarm: Swarm) -> None:
    node = nodes[0]
    swarm.wait(lambda: bool(node.machine.engine.containers(label="swarm.service.name=files")), "its task", WAIT_S)
    site = "swarm.service.name=site"  # its one task may be on the node that has just rebooted
    swarm.wait(lambda: any(host.engine.containers(label=site) for host in swarm.hosts), "the site's task", WAIT_S)
    pid_files = [node.machine.path(f"/run/raftswarm/{name}.pid") for name in ("worker", "manager")]
    before, pids = containers(node), {file.read_text() for file in pid_files}
    if node.form == "package":
        node.machine.shell("dpkg --install raftswarm_*.deb")  # the same steps as for a newer version
    else:
        node.machine.shell(documented(f"Upgrade the {node.form}") + (node.docker_run() if node.form == "image" else ""))
    await_return(node, swarm)
    swarm.wait(lambda: all(file.exists() for file in pid_files), "its manager", WAIT_S)
    assert not pids & {file.read_text() for file in pid_files}
    assert containers(node) == before


def test_removal_leaves_nothing(nodes: list[Node], swarm: Swarm) -> None:
    for node in reversed(nodes):
        check_removal(node, is_last=node is nodes[0])
