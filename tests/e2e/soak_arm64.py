"""`scripts/soak arm64`: the package for arm64 in an emulated root, as a manager next to one on amd64.

The root has no engine and cannot change the network, so it runs no task.
"""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.control_pb2 import CreateServiceRequest, ListRequest
from swarm_api.releases import VERSION
from swarm_cli.packaging.deb import DEPENDS

from testbed import arm64
from testbed.layout import CHECKOUT
from testbed.process import run
from tests.integration.manager.processes import ManagerProcess, api_ports, service, wait_for

pytestmark = pytest.mark.timeout(3600)
PYTHON = "/usr/lib/raftswarm/bin/python"
WAIT_S = 300
LARGEST_PAGE_BYTES = 65536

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
    arm64.make_root(folder, ["python3", *DEPENDS])
    run([CHECKOUT / "scripts/package", "deb", "--arch", "arm64", "--output", folder / "srv"], timeout_s=900)
    install = "apt-get install -y --no-install-recommends /srv/raftswarm_*_arm64.deb"
    run(arm64.inside(folder, ["sh", "-c", install]), timeout_s=1800)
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
