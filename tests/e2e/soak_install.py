"""`scripts/soak install`: each form on each release, from machines without Docker or Python to a cluster and back.

Choose with `-k`, as in `scripts/soak install -k trixie-26-image`.
"""

import shutil
import signal
import sysconfig
import time
from pathlib import Path

import pytest

from testbed import engine_versions
from testbed.cluster import Testbed, in_parallel
from testbed.layout import CHECKOUT
from testbed.load import Load
from testbed.machine import Machine
from testbed.process import run
from testbed.roots import RELEASES
from testbed.swarm import Swarm
from tests.e2e import test_install as short
from tests.e2e.installing import Node, documented
from tests.e2e.test_install import WAIT_S, await_answers, await_return, containers, notes, one_of_each, swarm, without

__all__ = ["swarm"]
pytestmark = pytest.mark.timeout(900)
CLUSTERS = [f"{system}-{form}" for system in ("bookworm-20", "trixie-26") for form in ("package", "wheel", "image")]
DOWN_AFTER_S = 8


@pytest.fixture(scope="module", params=[*CLUSTERS, "trixie-28-package"])
def nodes(request: pytest.FixtureRequest, testbed: Testbed) -> list[Node]:
    release, engine, form = request.param.split("-")
    machines = testbed.renew_machines([release] * 3)
    if engine == "28":
        in_parallel(_add_docker_28_and_wireguard, machines)
    return [Node(machine, release, form) for machine in machines]


def _add_docker_28_and_wireguard(machine: Machine) -> None:
    """wireguard-go is for kernels without WireGuard; the image has its own."""
    programs = engine_versions.fetch("28")
    shutil.copytree(programs.parent, machine.path(str(programs.parent)), symlinks=True)  # runc has this path in it
    shutil.copy("/usr/bin/wireguard-go", machine.path("/usr/bin"))
    machine.shell(f"""
        apt-get install -y docker.io
        systemctl stop docker.socket docker containerd
        for program in {programs}/*; do ln -sf $program "$(command -v ${{program##*/}} || echo /usr/bin)"; done
        systemctl start docker
        docker version --format '{{{{.Server.Version}}}}' | grep ^{engine_versions.major_version("28")}
    """)


test_example = short.test_the_example_answers_across_all_nodes
test_files = short.test_a_confined_daemon_gives_tasks_their_files_and_enters_them
test_routes = short.test_each_form_serves_routes
test_volumes = short.test_a_confined_daemon_keeps_everything_of_a_volume
test_backups = short.test_each_form_backs_up_and_restores_over_sftp
test_docker_api = short.test_each_form_serves_dockers_api
test_package = short.test_the_package_has_man_pages_completion_and_a_valid_unit
test_unit = short.test_the_unit_confines_the_daemon
test_options = short.test_the_container_names_the_option_that_it_lacks


def test_the_engine_is_the_one_in_the_name(nodes: list[Node], swarm: Swarm, request: pytest.FixtureRequest) -> None:
    versions = {node.machine.engine.request("GET", "/info")["ServerVersion"].partition(".")[0] for node in nodes}
    assert versions == {request.node.callspec.params["nodes"].split("-")[1]}


def test_what_a_new_user_tries(nodes: list[Node], swarm: Swarm, testbed: Testbed) -> None:
    first, laptop = nodes[0].machine, testbed.add_laptop()
    assert "of a cluster already" in first.shell("swarm-cli init", check=False).stderr
    assert swarm.cli("node", "ls").stdout.count(swarm.cli("--version").stdout.split()[1]) == len(nodes)
    assert "failure: 0" in swarm.cli("doctor").stdout
    recipe = "ssh " + swarm.cli("context", "--help").stdout.partition("ssh ")[2].partition("\n\n")[0]
    assert "n3" in laptop.run(["bash", "-eo", "pipefail", "-c", recipe.replace("@manager", "@n1")]).stdout
    if nodes[0].form == "package":
        first.shell("apt-get install -y man-db")
        pages = first.shell("man -w swarm-worker; zcat /usr/share/man/man?/swarm-* | man --warnings --local-file -")
        assert (pages.stderr, "swarm-cli service create [OPTIONS]" in pages.stdout) == ("", True)


def test_the_package_brings_the_bytecode_for_the_python_that_built_it(nodes: list[Node], swarm: Swarm) -> None:
    for node in one_of_each(nodes, "package"):
        compiled_here = node.machine.shell("find /usr/lib/raftswarm -name '*.pyc' -newer raftswarm_*.deb").stdout
        is_same_python = RELEASES[node.release] == sysconfig.get_python_version()
        assert ("swarm_cli" in compiled_here) != is_same_python


def test_a_slow_restart_costs_no_task_and_no_request(nodes: list[Node], swarm: Swarm, testbed: Testbed) -> None:
    node, before = nodes[0], [containers(node) for node in nodes]
    swarm.cli("cluster", "update", "--node-down-after", f"{DOWN_AFTER_S}s")
    with Load(testbed.hosts[-1:], 8080, 10, node.machine.address) as load:
        node.daemon("stop")
        time.sleep(DOWN_AFTER_S + 2)
        node.daemon("start")
        if node.form != "image":
            node.machine.shell(documented("The unit"))
        await_return(node, swarm)
        (fared,) = load.stop().values()
    swarm.cli("cluster", "update", "--node-down-after", "60s")
    print(f"{len(fared.failures)} of {fared.requests} requests failed")
    assert [containers(node) for node in nodes] == before
    assert node.form == "image" or not fared.failures  # the resolver stops with the container


def test_a_daemon_that_crashes_or_hangs_is_started_again(nodes: list[Node], swarm: Swarm) -> None:
    node, before = nodes[1], containers(nodes[1])
    pid_file = node.machine.path("/run/raftswarm/worker.pid")
    for number in (signal.SIGKILL, signal.SIGSTOP) if node.form == "package" else (signal.SIGKILL,):
        pid = pid_file.read_text()
        node.machine.shell(f"kill -{number} {pid}")
        swarm.wait(lambda pid=pid: pid_file.read_text() != pid, "a new daemon", WAIT_S)
        await_return(node, swarm)
    assert containers(node) == before
    if node.form == "package":
        assert "most recent call first" in swarm.cli("node", "logs", node.machine.name).stdout
        assert nodes[2].machine.shell("systemctl show -P NRestarts raftswarm").stdout == "0\n"


test_reboot = short.test_a_node_in_maintenance_has_its_tasks_after_a_reboot
test_upgrade = short.test_an_upgrade_replaces_the_daemon_and_no_container


def test_an_update_goes_on_while_the_leader_s_package_is_upgraded(nodes: list[Node], swarm: Swarm) -> None:
    def state() -> str:
        return swarm.cli("service", "inspect", "rnn_worker", "--format", "jsonpath=$..update_status.state").stdout

    for _ in one_of_each(nodes, "package"):
        leader = next(node for node in nodes if node.machine is swarm.leader())
        swarm.cli("service", "update", "--detach", "--update-delay", "5s", "--env-add", "NEW=1", "rnn_worker")
        leader.machine.shell("dpkg --unpack raftswarm_*.deb")  # and there it may be interrupted
        leader.machine.shell("dpkg --configure --pending")
        await_return(leader, swarm)
        print(f"after the upgrade, the update is {state()}")
        swarm.wait(lambda: "completed" in state(), "the end of the update", WAIT_S)


def test_a_shutdown_is_not_taken_for_a_restart(nodes: list[Node], swarm: Swarm) -> None:
    node, others = nodes[1], without(nodes[1], swarm)
    swarm.cli("cluster", "update", "--node-down-after", f"{DOWN_AFTER_S}s")
    began = time.monotonic()
    node.machine.shut_down()
    print(f"the shutdown took {time.monotonic() - began:.1f} s")
    assert "Its daemon is stopped" not in notes(others)
    others.wait_ready(2, WAIT_S)
    await_answers(others)
    node.machine.power_on()
    await_return(node, swarm)
    swarm.wait_ready()


def test_a_confined_daemon_encrypts_networks(nodes: list[Node], swarm: Swarm) -> None:
    node = nodes[0]
    if node.form != "image" and not node.machine.path("/usr/bin/wireguard-go").exists():
        pytest.skip("for machines with wireguard-go")
    swarm.cli("cluster", "update", "--overlay-encryption", "on")
    received = ["cat", "/sys/class/net/sw-wireguard/statistics/rx_packets"]

    def passes_the_tunnel() -> bool:
        await_answers(swarm)
        return int(node.machine.run(received).stdout) > 0

    swarm.wait(passes_the_tunnel, "encrypted traffic", WAIT_S)


test_removal = short.test_removal_leaves_nothing


def test_all_programs_and_modules_for_arm64_are_arm64(tmp_path: Path) -> None:
    built = run([CHECKOUT / "scripts/package", "deb", "image", "--arch", "arm64", "--output", tmp_path], timeout_s=900)
    deb, image = built.stdout.split()
    run(["dpkg-deb", "--extract", deb, tmp_path / "deb"])
    run(["tar", "-xf", image, "-C", tmp_path])
    for layer in list(tmp_path.glob("*/layer.tar")):
        run(["tar", "-xf", layer, "-C", layer.parent])
    heads = [file.read_bytes()[:20] for file in tmp_path.rglob("*") if not file.is_symlink() and file.is_file()]
    assert {head[18] for head in heads if head.startswith(b"\x7fELF")} == {183}  # EM_AARCH64
