"""`scripts/soak arm64`: the package for arm64 in an emulated root, next to a manager on amd64.

The client and a manager run on this machine's kernel. For a task, a virtual machine boots the same root.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from swarm_api.control_pb2 import CreateServiceRequest, ListRequest
from swarm_api.releases import VERSION
from swarm_cli.packaging.deb import DEPENDS, file_name

from testbed import arm64, arm64_machine, kernels
from testbed.arm64_machine import Arm64Machine
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images import archive
from testbed.layout import CHECKOUT
from testbed.process import run
from testbed.swarm import API_PORT, Swarm
from tests.e2e.conftest import formed
from tests.integration.manager.processes import ManagerProcess, api_ports, service, wait_for

pytestmark = pytest.mark.timeout(3600)
PYTHON = "/usr/lib/raftswarm/bin/python"
WAIT_S = 600
LARGEST_PAGE_BYTES = 65536
FOR_A_NODE = ("docker.io", "docker-cli")
ARM64_IMAGE = "busybox:arm64"
ARM64_PORT, AMD64_PORT = 8064, 8086
SITE = "arm.test"
CALL_FROM_THE_TASK = "docker exec $(docker ps -q) busybox timeout 30 busybox wget -q -O -"

IMPORT_NATIVE_MODULES = """
import importlib, importlib.machinery, pathlib, sysconfig
packages = pathlib.Path(sysconfig.get_path("platlib"))
names = {str(file.relative_to(packages)).partition(".")[0] for file in packages.rglob("*.so")}
for name in sorted(names):
    module = importlib.import_module(name.replace("/", "."))
    assert isinstance(module.__loader__, importlib.machinery.ExtensionFileLoader), name
    print(module.__name__)
"""
CALL_THE_KERNEL = """
import os
from swarm_worker.proxy.aborting import _copy_descriptor
from swarm_worker.volumes.identity import _of_machine, identify_folder
assert os.path.sameopenfile(_copy_descriptor(os.getpid(), 1), 1)
inode, seconds, nanos = map(int, os.popen("stat --format=%i.%.9W /usr").read().split("."))
assert identify_folder("/usr").id == _of_machine(f"{inode}.{seconds}.{nanos}")
"""


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("arm64") / "root"
    arm64.make_root(folder, ["python3", *DEPENDS, *arm64_machine.PACKAGES, *FOR_A_NODE])
    run([CHECKOUT / "scripts/package", "deb", "--arch", "arm64", "--output", folder / "srv"], timeout_s=900)
    arm64.install(folder, f"/srv/{file_name(VERSION, 'arm64')}")
    yield folder
    shutil.rmtree(folder)


def emulate(root: Path, *argv: str) -> str:
    return run(arm64.inside(root, argv), timeout_s=WAIT_S).stdout


def test_the_programs_start(root: Path) -> None:
    assert emulate(root, PYTHON, "-c", "import platform; print(platform.machine())") == "aarch64\n"
    assert VERSION in emulate(root, "swarm-cli", "--version")
    for program in ("swarm-worker", "swarm-manager"):
        assert f"usage: {program}" in emulate(root, program, "--help")


def test_each_native_module_loads(root: Path) -> None:
    modules = emulate(root, PYTHON, "-c", IMPORT_NATIVE_MODULES).split()
    print(*modules)
    assert "grpc._cython.cygrpc" in modules


def test_native_modules_suit_kernels_with_larger_pages(root: Path) -> None:
    for file in (root / "usr/lib/raftswarm").rglob("*.so"):
        headers = run(["aarch64-linux-gnu-readelf", "--program-headers", "--wide", file]).stdout
        segments = re.findall(r"LOAD +(0x\w+) (0x\w+)", headers)
        assert {(int(address, 16) - int(offset, 16)) % LARGEST_PAGE_BYTES for offset, address in segments} == {0}, file


def test_a_system_call_by_number_and_a_structure_of_the_kernel_are_right(root: Path) -> None:
    emulate(root, PYTHON, "-c", CALL_THE_KERNEL)


def start_emulated(root: Path, manager: ManagerProcess) -> None:
    flags = [flag.removeprefix(str(root)) for flag in manager.flags]
    manager.process = subprocess.Popen(arm64.inside(root, ["swarm-manager", "run", *flags]))
    wait_for("its socket", manager.info, WAIT_S)


def create(manager: ManagerProcess, name: str) -> None:
    request = CreateServiceRequest(spec=service(name), request_id=name)
    wait_for(f"the creation of {name}", lambda: manager.local.CreateService(request, timeout=30), WAIT_S)


def await_own_copy(manager: ManagerProcess, names: set[str]) -> None:
    def stored() -> set[str]:
        listed = manager.local.ListServices(ListRequest(stale=True), timeout=30)
        return {service.spec.annotations.name for service in listed.services}

    wait_for(f"the services {names}", lambda: stored() == names, WAIT_S)


def test_managers_on_both_processors_share_their_state_and_read_each_others_files(root: Path) -> None:
    first, second = (ManagerProcess(root / "srv" / str(port), port) for port in api_ports(2))
    (root / "run/raftswarm").symlink_to("/" / first.run_dir.relative_to(root))  # where swarm-cli looks
    try:
        first.init()
        start_emulated(root, first)
        create(first, "on-arm64")
        assert "on-arm64" in emulate(root, "swarm-cli", "service", "ls")

        second.join(first, first.tokens()["manager"])
        second.start()
        wait_for("two voters", lambda: sum(manager.voter for manager in first.info().managers) == 2, WAIT_S)
        create(second, "through-amd64")

        first.kill()
        second.kill()
        first.start()
        start_emulated(root, second)
        create(second, "after-the-swap")
        for manager in (first, second):
            await_own_copy(manager, {"on-arm64", "through-amd64", "after-the-swap"})
    finally:
        first.stop()
        second.stop()


@pytest.fixture(scope="module")
def swarm(root: Path, testbed: Testbed) -> Swarm:
    """The manager on amd64. It asks for the root, so that it does not idle while that is made."""
    return formed(testbed.renew(1, ["busybox:local"]), managers=1)


@pytest.fixture(scope="module")
def machine(root: Path, testbed: Testbed, swarm: Swarm) -> Iterator[Arm64Machine]:
    """A worker on arm64. The cluster is encrypted, as it is by default."""
    machine = Arm64Machine(testbed.add_laptop(), testbed.layout.address("n3"))
    machine.boot(root)
    swarm.cli("cluster", "update", "--overlay-encryption", "on", "--node-down-after", "2m")
    token = swarm.cli("join-token", "-q", "worker").stdout.strip()
    try:
        machine.shell(f"swarm-cli join --token {token} {swarm.hosts[0].address}:{API_PORT}")
        swarm.wait_ready(2, WAIT_S)
        yield machine
    finally:
        print(machine.shell("journalctl --unit raftswarm --lines 20", check=False).stdout)


def load_arm64_image(host: Host, folder: Path) -> None:
    busybox = kernels.fetch(arm64.RELEASE, "arm64") / "bin/busybox"
    with archive.LayerWriter(folder / "layer.tar") as layer:
        layer.add_file("bin/busybox", busybox.read_bytes(), 0o755)
    image = archive.image(ARM64_IMAGE, {"Env": ["PATH=/bin"]}, [layer.digest], "arm64")
    archive.write_archive(folder / "image.tar", [image], {layer.digest: layer.file})
    host.engine.load(folder / "image.tar")


def processor_server(image: str, platform: str, port: int) -> dict[str, object]:
    """Return a service that answers with the name of its processor."""
    script = "busybox uname -m >/index.html && exec busybox httpd -f -h /"
    return {
        "image": image,
        "platform": platform,
        "pull_policy": "never",
        "command": ["busybox", "sh", "-c", script],
        "ports": [f"{port}:80"],
    }


@pytest.fixture(scope="module")
def stack(swarm: Swarm, machine: Arm64Machine, tmp_path_factory: pytest.TempPathFactory) -> None:
    """A task on each processor. The worker gets its image from the manager."""
    folder = tmp_path_factory.mktemp("stack")
    load_arm64_image(swarm.hosts[0], folder)
    swarm.cli("image", "push", ARM64_IMAGE, timeout_s=WAIT_S)
    services = {
        "arm": processor_server(ARM64_IMAGE, "linux/arm64", ARM64_PORT) | {"x-routes": [SITE]},
        "amd": processor_server("busybox:local", "linux/amd64", AMD64_PORT),
    }
    file = folder / "compose.yaml"
    file.write_text(json.dumps({"name": "mixed", "services": services}))
    swarm.cli("up", "--detach", "-f", file, timeout_s=WAIT_S)
    swarm.wait_running("mixed", 2, WAIT_S)


def await_answer(swarm: Swarm, ask: Callable[[], subprocess.CompletedProcess[str]]) -> str:
    """Ask until the command succeeds, since nodes learn of a task one after the other. Return what it prints then."""
    answers = []

    def answered() -> bool:
        answers.append(ask())
        return answers[-1].returncode == 0

    swarm.wait(answered, "an answer", WAIT_S)
    return answers[-1].stdout.strip()


def curl(swarm: Swarm, visitor: Host, *words: str) -> str:
    return await_answer(swarm, lambda: visitor.run(["curl", "--fail", "--silent", "--max-time", "30", *words]))


@pytest.mark.usefixtures("stack")
class TestOnItsOwnKernel:
    def test_the_engine_lists_the_task(self, machine: Arm64Machine) -> None:
        assert machine.shell("docker info --format {{.Architecture}}").stdout == "aarch64\n"
        assert re.fullmatch(r"mixed_arm\.1\.\w+\n", machine.shell("docker ps --format {{.Names}}").stdout)

    def test_the_task_answers_by_name(self, swarm: Swarm) -> None:
        call = f"{CALL_FROM_THE_TASK} http://arm"
        assert await_answer(swarm, lambda: swarm.hosts[0].run(["sh", "-c", call])) == "aarch64"

    def test_the_task_calls_one_on_amd64(self, swarm: Swarm, machine: Arm64Machine) -> None:
        call = f"{CALL_FROM_THE_TASK} http://amd"
        assert await_answer(swarm, lambda: machine.shell(call)) == "x86_64"

    @pytest.mark.parametrize(("port", "processor"), [(ARM64_PORT, "aarch64"), (AMD64_PORT, "x86_64")])
    def test_a_published_port_answers_on_both_nodes(
        self, swarm: Swarm, machine: Arm64Machine, port: int, processor: str
    ) -> None:
        for address in (machine.address, swarm.hosts[0].address):
            assert curl(swarm, machine.carrier, f"http://{address}:{port}") == processor

    def test_the_route_answers_on_both_nodes(self, swarm: Swarm, machine: Arm64Machine, tmp_path: Path) -> None:
        authority = tmp_path / "ca.pem"
        authority.write_text(swarm.cli("route", "ca").stdout)
        for address in (machine.address, swarm.hosts[0].address):
            options = ["--cacert", str(authority), "--resolve", f"{SITE}:443:{address}"]
            assert curl(swarm, machine.carrier, *options, f"https://{SITE}") == "aarch64"

    def test_exec_reaches_the_task(self, swarm: Swarm) -> None:
        assert swarm.cli("exec", "mixed_arm", "busybox", "uname", "-m", timeout_s=WAIT_S).stdout == "aarch64\n"

    def test_the_kernels_wireguard_has_carried_the_traffic(self, machine: Arm64Machine) -> None:
        (link,) = json.loads(machine.shell("ip -json -details -stats link show sw-wireguard").stdout)
        assert link["linkinfo"]["info_kind"] == "wireguard"
        assert link["stats64"]["rx"]["bytes"] > 0
