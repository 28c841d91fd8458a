"""`swarm-cli cluster simulate`, as its users see it."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from swarm_api.text._simulation import SIMULATED_NOTICE

from testbed.demo import COMPOSE, running_tasks
from testbed.errors import TestbedError
from testbed.layout import CHECKOUT
from testbed.process import children, run, wait_until
from testbed.simulated import simulated_cluster
from tests.integration.manager.test_grpc_examples import EXAMPLE, PATH, TOOLS

pytestmark = [pytest.mark.soak, pytest.mark.integration, pytest.mark.timeout(300)]
CLI = Path(sys.executable).with_name("swarm-cli")
REFUSAL = "the nodes of this cluster are simulated"
PROJECT = """
services:
  migrate: {image: app, volumes: ["data:/data"]}
  db: {image: db, volumes: ["/srv/db:/data"], healthcheck: {test: [CMD, "true"]}}
  job: {image: app, pull_policy: always, deploy: {mode: replicated-job}}
  web:
    image: app
    depends_on: {migrate: {condition: service_completed_successfully}, db: {condition: service_healthy}}
volumes: {data: }
"""


@pytest.fixture(scope="module")
def cluster():
    with simulated_cluster(CLI) as started:
        started.cli("stack", "deploy", "-c", COMPOSE, "rnn")
        yield started


def tasks_of(cluster, stack):
    return json.loads(cluster.cli("stack", "ps", stack, "--format", "json").stdout)["tasks"]


def test_the_example_is_deployed_without_a_build(cluster):
    assert running_tasks(cluster) == 8


def test_a_listing_says_that_it_is_simulated_and_stays_json(cluster):
    done = cluster.cli("node", "ls", "--format", "json")
    assert [node["description"]["simulated"] for node in json.loads(done.stdout)["nodes"]] == [True] * 4
    assert done.stderr == f"{SIMULATED_NOTICE}\n"


def test_the_overview_of_the_page_says_so_too(cluster):
    assert SIMULATED_NOTICE in " ".join(cluster.cli("status").stdout.split())


def test_a_deploy_names_no_url_and_no_port(cluster):
    done = cluster.cli("stack", "deploy", "-c", COMPOSE, "rnn")
    assert "://" not in done.stdout
    assert "8080" not in done.stderr


@pytest.mark.parametrize(
    "line",
    [
        "service logs rnn_redis",
        "exec rnn_redis.1 ls",
        "cp rnn_redis.1:/etc/hosts -",
        "stats --no-stream",
        "image ls",
        "ca rotate",
        "network trace rnn_front rnn_worker:3000",
        f"build -f {COMPOSE}",
    ],
)
def test_what_needs_an_engine_is_refused(cluster, line):
    done = cluster.cli(*line.split(), check=False)
    assert done.returncode == 1, done
    assert REFUSAL in done.stderr


@pytest.mark.parametrize("line", ["node promote n4", "node demote --yes n3"])
def test_a_node_keeps_its_role(cluster, line):
    assert "is simulated, and keeps its role" in cluster.cli(*line.split(), check=False).stderr


def test_jobs_and_awaited_services_complete(cluster, tmp_path):
    (tmp_path / "compose.yaml").write_text(PROJECT)
    done = cluster.cli("stack", "deploy", "-c", tmp_path / "compose.yaml", "app")
    states = {task["service_annotations"]["name"]: task["status"]["state"] for task in tasks_of(cluster, "app")}
    assert states == {
        "app_migrate": "complete",
        "app_job": "complete",
        "app_db": "running",
        "app_web": "running",
    }
    assert "Warning" not in done.stderr


@pytest.mark.parametrize(
    ("order", "reason"),
    [("kill", "not an order"), ("stop n1", "not an order"), ("kill n9", "no node"), ("kill-manager n4", "no manager")],
)
def test_a_wrong_order_is_answered_and_the_cluster_stays(cluster, order, reason):
    with pytest.raises(TestbedError, match=reason):
        cluster.order(order)
    assert cluster.order("start n4") == "n4"


@pytest.mark.parametrize("program", ["deploy.js", "deploy.sh"])
def test_the_programs_of_the_example_run_against_it(cluster, tmp_path, program):
    if program == "deploy.sh" and not shutil.which("grpcurl", path=PATH):
        pytest.skip("Debian has no grpcurl: install it, or micromamba for scripts/setup")
    copy = shutil.copytree(EXAMPLE, tmp_path / "example", ignore=shutil.ignore_patterns("node_modules", "swarm"))
    (copy / "node_modules").symlink_to(TOOLS / "node_modules")
    subprocess.run([CLI, "token", "unpack", copy / "swarm"], input=cluster.token, text=True, check=True)
    command = ["node" if program == "deploy.js" else "bash", copy / program]
    done = run([*command, copy / "swarm", program[-2:], copy / "compose.yaml"], env={"PATH": PATH}, timeout_s=90)
    assert "_web VERDICT_CONVERGED" in done.stdout


def test_the_tasks_of_a_node_that_returns_at_once_are_replaced(cluster):
    def running():
        return {task["id"]: task for task in tasks_of(cluster, "rnn") if task["status"]["state"] == "running"}

    node_id = cluster.cli("node", "inspect", "n4", "--format", "{{.id}}").stdout.strip()
    lost = {task_id for task_id, task in running().items() if task["node_id"] == node_id}
    assert lost
    cluster.order("kill n4")
    cluster.order("start n4")
    wait_until(lambda: len(running().keys() - lost) == 8, "new tasks", timeout_s=60, period_s=0.5)


def test_the_page_stays_at_its_address_when_its_manager_is_killed(cluster):
    def answers():
        return run(["curl", "-sk", "--noproxy", "*", cluster.link], check=False).returncode == 0

    cluster.order("kill-manager n1")
    wait_until(answers, "the page", timeout_s=60, period_s=0.5)
    cluster.order("start n1")


def test_the_tests_of_the_example_pass():
    environment = os.environ | {"PATH": f"{CLI.parent}:{os.environ['PATH']}"}
    run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider", EXAMPLE], env=environment, timeout_s=280)


@contextmanager
def in_background(folder, **variables):
    """Run the command without input, with `folder` for temporary files. Yield it and all that it has started."""
    command = [CLI, "cluster", "simulate", "--format", "json"]
    environment = os.environ | {"TMPDIR": folder} | variables
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=environment, text=True, start_new_session=True, **pipes) as process:
        try:
            assert "token" in json.loads(process.stdout.readline())
            (nodes,) = children(process.pid)
            yield process, [nodes, *children(nodes)]
        finally:
            process.kill()


def is_running(pid):
    try:
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["SIGTERM", "SIGKILL"])
def test_a_second_cluster_keeps_to_loopback_ignores_other_clusters_and_leaves_nothing(cluster, number):
    with tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", 0)) as other:
        variables = {"SWARM_MANAGERS": f"127.0.0.1:{other.getsockname()[1]}", "SWARM_CONTEXT": "real"}
        with in_background(folder, XDG_CONFIG_HOME=folder, **variables) as (process, pids):
            sockets = run(["ss", "-Hlntup"]).stdout.splitlines()
            addresses = [line.split()[4] for line in sockets if any(f"pid={pid}," in line for pid in pids)]
            os.killpg(process.pid, number)
            warnings = process.stderr.read()
        wait_until(lambda: not any(map(is_running, pids)), "the end of its processes", timeout_s=30)

        assert len(addresses) == 7  # the API and Raft of each manager, and the page
        assert all(address.removeprefix("[::ffff:").startswith("127.0.0.1") for address in addresses)
        assert "SWARM_CONTEXT is set" in warnings
        assert "SWARM_MANAGERS is set" in warnings
        assert not list(Path(folder).iterdir())
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()
    assert running_tasks(cluster)


def test_the_demo_survives_a_killed_leader():
    environment = os.environ | {"RAFTSWARM_VENV": str(CLI.parents[1])}
    assert "has survived" in run([CHECKOUT / "scripts/demo", "--simulated"], env=environment, timeout_s=280).stdout
