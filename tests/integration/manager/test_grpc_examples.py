"""The programs of examples/grpc, against a real manager."""

import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from swarm_api.control_pb2 import CreateConfigRequest, CreateServiceRequest, GetRequest, ListTasksRequest
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_manager.store.event_log import RING_SIZE_BYTES

from tests.integration.manager.processes import FakeWorker, api_ports, service, wait_for
from tests.integration.manager.relay import Relay
from tests.integration.manager.test_plain_grpc import deployer_folder, give_image

pytestmark = pytest.mark.integration
EXAMPLE = Path(__file__).parents[3] / "examples" / "grpc"
TOOLS = Path(sys.prefix) / "grpc-clients"  # filled by scripts/setup
IMAGE = "web:2"
CONFIG_BYTES = 400_000
PATH = f"{TOOLS}/grpcurl/bin:{os.environ['PATH']}"


@pytest.fixture
def programs(tmp_path):
    """A copy of the example, with its packages."""
    copy = shutil.copytree(EXAMPLE, tmp_path / "example", ignore=shutil.ignore_patterns("node_modules", "swarm"))
    (copy / "node_modules").symlink_to(TOOLS / "node_modules")
    return copy


def folder_with(manager, addresses):
    """The files of a deployer who has these addresses for the managers."""
    folder = deployer_folder(manager)
    connection = json.loads((folder / "connection.json").read_text())
    (folder / "connection.json").write_text(json.dumps(connection | {"managers": addresses}))
    return folder


@contextmanager
def started(command, log):
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()
            print(log.read_text())  # shown by pytest when the test fails


def run_tasks_until(manager, has_ended):
    """Let a worker join that reports each of its tasks as running."""

    def run_tasks():
        worker.heartbeat()
        for task in control.ListTasks(ListTasksRequest(), timeout=10).tasks:
            if task.node_id == worker.node_id and task.status.state < TASK_STATE_RUNNING:
                worker.report(task, TASK_STATE_RUNNING)
        return has_ended()

    control = manager.local
    worker = FakeWorker(manager, manager.tokens()["worker"])
    worker.open(manager)
    wait_for("the example's end", run_tasks, 100)


def check_example(manager, program, folder):
    def deploy(file, *variables):
        command = [*program, folder, "shop", file, *variables]
        return subprocess.run(command, env={"PATH": PATH}, capture_output=True, text=True, timeout=90, check=False)

    give_image(manager, IMAGE)
    with ThreadPoolExecutor() as pool:
        deploying = pool.submit(deploy, EXAMPLE / "compose.yaml", f"IMAGE={IMAGE}")
        # The worker joins after the deploy, which would wait for its answer about the image.
        wait_for("the deploy", lambda: deploying.done() or manager.local.ListTasks(ListTasksRequest()).tasks, 60)
        run_tasks_until(manager, deploying.done)
    done = deploying.result()
    assert done.returncode == 0, done
    assert "shop_web ACTION_CREATED" in done.stdout
    assert "shop_web VERDICT_CONVERGED" in done.stdout
    assert manager.local.GetService(GetRequest(id="shop_web")).service.spec.task.container.image == IMAGE

    (folder / "wrong.yaml").write_text("services:\n  web: {image: web, ports: [none]}")
    refused = deploy(folder / "wrong.yaml")
    assert refused.returncode != 0
    assert "compose.yaml:2: services.web.ports" in refused.stderr


@pytest.mark.skipif(
    not shutil.which("grpcurl", path=PATH), reason="Debian has no grpcurl: install it, or micromamba for scripts/setup"
)
def test_grpcurl_deploys_by_reflection_although_the_first_manager_is_down(manager):
    folder = folder_with(manager, [f"127.0.0.1:{api_ports(1)[0]}", manager.address])
    check_example(manager, [EXAMPLE / "deploy.sh"], folder)


def test_node_deploys_although_the_first_manager_is_silent(manager, programs):
    with Relay(manager.address) as lost:
        lost.is_silent = True
        folder = folder_with(manager, [lost.address, manager.address.replace("127.0.0.1", "localhost")])
        check_example(manager, ["node", programs / "deploy.js"], folder)


def test_a_watch_and_a_deploy_outlast_a_power_loss_and_a_watch_lists_what_is_forgotten(manager, programs):
    def create(name):
        manager.local.CreateService(CreateServiceRequest(spec=service(name, replicas=0)), timeout=30)

    def watched(action):
        return [line.split()[-1] for line in watch_log.read_text().splitlines() if f" {action} " in line]

    with Relay(manager.address) as first, Relay(manager.address, is_on=False) as second, ExitStack() as running:
        folder = folder_with(manager, [first.address, second.address])
        watch_log, deploy_log = programs / "watch.log", programs / "deploy.log"
        give_image(manager, IMAGE)
        running.enter_context(started(["node", programs / "watch.js", folder], watch_log))
        wait_for("the list", lambda: watched("LISTED"))
        command = ["node", programs / "deploy.js", folder, "shop", EXAMPLE / "compose.yaml", f"IMAGE={IMAGE}"]
        deploy = running.enter_context(started(command, deploy_log))
        wait_for("the deploy's answer", lambda: "shop_web ACTION_CREATED" in deploy_log.read_text())
        wait_for("its event", lambda: watched("ACTION_CREATE"))

        first.is_silent = True  # the deploy is waiting for a worker
        second.is_on = True
        create("shop_meanwhile")
        run_tasks_until(manager, lambda: deploy.poll() is not None)
        assert deploy.returncode == 0, deploy_log.read_text()
        create("shop_after")
        wait_for("the last event", lambda: "shop_after" in watched("ACTION_CREATE"))
        assert watched("ACTION_CREATE") == ["shop_web", "shop_meanwhile", "shop_after"]
        assert watched("LISTED") == ["shop_listed"]

        second.switch_off()
        create("shop_forgotten")
        for number in range(RING_SIZE_BYTES // CONFIG_BYTES + 1):
            spec = ConfigSpec(annotations={"name": f"filler{number}"}, data=bytes(CONFIG_BYTES))
            manager.local.CreateConfig(CreateConfigRequest(spec=spec), timeout=30)
        second.is_on = True
        wait_for("a new list", lambda: "shop_forgotten" in watched("LISTED"))


def test_a_manager_permits_pings_on_an_idle_channel_and_refuses_in_a_way_that_grpc_retries(manager):
    command = ["node", Path(__file__).with_name("http2_probe.mjs"), deployer_folder(manager), manager.address]
    probed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    # gRPC retries a call only if its status comes with the first headers. These are NOT_FOUND and OUT_OF_RANGE.
    assert probed.stdout.splitlines() == ["GetService 5", "Watch 11"], probed.stderr
