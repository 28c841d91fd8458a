"""Several services change in one commit, and commands show the manager's verdict."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import InvalidRequestError
from swarm_api.control_pb2 import ChangeServicesRequest, ServiceProgress, WaitServicesRequest
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

FILE = """name: shop
services:
  db: {image: db}
  web: {image: web, depends_on: [db], ports: ['8080:80']}
  agent: {image: agent, deploy: {mode: global}}
"""


@pytest.fixture(autouse=True)
def shop(cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(FILE)
    assert swarm("up").code == 0


@pytest.fixture
def client(tmp_path: Path) -> Iterator[Client]:
    with Client(Access((Endpoint(f"unix:{tmp_path}/run/manager.sock", None),))) as connected:
        yield connected


@pytest.mark.parametrize(
    "command", ["scale db=2 web=3", "service scale shop_db=2 shop_web=3", "stop", "stop db web db"]
)
def test_all_services_change_in_one_commit(cluster: ServedCluster, swarm: Run, command: str) -> None:
    before = cluster.snapshot.index
    assert swarm(*command.split()).code == 0
    assert {cluster.service(name).spec_version.index for name in ("shop_db", "shop_web")} == {before + 1}


def test_one_refusal_changes_nothing(cluster: ServedCluster, swarm: Run) -> None:
    before = cluster.snapshot.index
    for command, code, why in (
        ("scale db=2 agent=2", 2, "shop_agent is not replicated"),
        ("restart db webb", 1, "did you mean 'web'"),
        ("service stop shop_db nothing", 1, "no service 'nothing'"),
    ):
        done = swarm(*command.split())
        assert (done.code, done.out, cluster.snapshot.index) == (code, "", before)
        assert why in done.err


def test_a_request_that_says_too_little_or_too_much_is_refused(client: Client) -> None:
    for request in (
        ChangeServicesRequest(stack="shop"),
        ChangeServicesRequest(action="ACTION_STOP"),
        ChangeServicesRequest(action="ACTION_SCALE", stack="shop"),
        ChangeServicesRequest(action="ACTION_SCALE", targets=[{"service": "shop_db"}]),
        ChangeServicesRequest(action="ACTION_STOP", targets=[{"service": "shop_db", "replicas": 1}]),
        ChangeServicesRequest(action="ACTION_START", stack="shop", stop_grace_period={}),
    ):
        with pytest.raises(InvalidRequestError):
            client.connection.call(lambda stub: stub.ChangeServices, request)


def test_one_call_gives_any_caller_the_verdicts(client: Client) -> None:
    client.services.stop("shop_web")
    request = WaitServicesRequest(services=["shop_db", "shop_web", "nothing"])
    found = client.connection.call(lambda stub: stub.WaitServices, request).progress
    verdicts = [ServiceProgress.Verdict.Name(found[name].verdict) for name in request.services]
    assert verdicts == ["VERDICT_CONVERGED", "VERDICT_STOPPED", "VERDICT_REMOVED"]


def test_up_and_the_list_agree_on_a_paused_task(cluster: ServedCluster, swarm: Run) -> None:
    task = copy_of(cluster.running("shop_web")[0])
    task.status.container.paused = True
    cluster.put(task)
    done = swarm("up", "-q")
    assert done.code == 0
    assert "shop_web: 0 of 1 running, 1 paused: task 1 is paused; 'swarm-cli unpause'" in done.err
    assert swarm("service", "ls", "--filter", "name=shop_web", "--format", "{{.Replicas}}").out == "0/1\n"


def test_a_stop_says_what_it_waits_for_and_keeps_a_chosen_timeout(cluster: ServedCluster, swarm: Run) -> None:
    cluster.freeze_node("n1")
    done = swarm("stop", "--wait-timeout", "0.1")
    assert (done.code, "3 containers still run after 0.1 s" in done.err) == (4, True)
    assert "the services that depend on it stop first" in swarm("service", "ls").out


def test_signals_and_ports_leave_out_a_node_that_is_down(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("service", "update", "--on-disconnect", "keep", "shop_web").code == 0
    assert swarm("service", "ls", "--filter", "mode=global", "--format", "{{.Name}}").out == "shop_agent\n"
    assert (swarm("kill", "-s", "HUP").out, swarm("port", "web", "80").out) == (
        "shop_agent.n1\nshop_db.1\nshop_web.1\n",
        "192.168.0.1:8080\n",
    )
    cluster.lose_node("n1")
    assert (swarm("kill", "-s", "HUP").err, swarm("port", "web", "80").code) == ("No task runs.\n", 1)
