"""The programs of examples/grpc, against a real manager."""

import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from swarm_api.control_pb2 import GetRequest, ListTasksRequest
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from tests.integration.manager.processes import FakeWorker, api_ports, wait_for
from tests.integration.manager.test_plain_grpc import deployer_folder

pytestmark = pytest.mark.integration
EXAMPLE = Path(__file__).parents[3] / "examples" / "grpc"
TOOLS = Path(sys.prefix) / "grpc-clients"  # filled by scripts/setup
IMAGE = "web:2"
PATH = f"{TOOLS}/grpcurl/bin:{os.environ['PATH']}"


def check_example(manager, program, folder):
    def deploy(file, *variables):
        command = [*program, folder, "shop", file, *variables]
        return subprocess.run(command, env={"PATH": PATH}, capture_output=True, text=True, timeout=90, check=False)

    def run_tasks():
        worker.heartbeat()
        for task in manager.local.ListTasks(ListTasksRequest(), timeout=10).tasks:
            if task.node_id == worker.node_id and task.status.state < TASK_STATE_RUNNING:
                worker.report(task, TASK_STATE_RUNNING)
        return deploying.done()

    with ThreadPoolExecutor() as pool:
        deploying = pool.submit(deploy, EXAMPLE / "compose.yaml", f"IMAGE={IMAGE}")
        # The worker joins after the deploy, which would wait for its answer about the image.
        wait_for("the deploy", lambda: deploying.done() or manager.local.ListTasks(ListTasksRequest()).tasks, 60)
        worker = FakeWorker(manager, manager.tokens()["worker"])
        worker.open(manager)
        wait_for("the example's end", run_tasks, 100)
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
def test_grpcurl_deploys_by_reflection(manager):
    check_example(manager, [EXAMPLE / "deploy.sh"], deployer_folder(manager))


def test_node_deploys_although_the_first_manager_is_down(manager, tmp_path):
    folder = deployer_folder(manager)
    connection = json.loads((folder / "connection.json").read_text())
    connection["managers"].insert(0, f"127.0.0.1:{api_ports(1)[0]}")
    (folder / "connection.json").write_text(json.dumps(connection))
    for name in ("deploy.js", "package.json"):
        shutil.copy(EXAMPLE / name, tmp_path)
    (tmp_path / "node_modules").symlink_to(TOOLS / "node_modules")
    check_example(manager, ["node", tmp_path / "deploy.js"], folder)
