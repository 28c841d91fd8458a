"""What a user does with the command line and the Python client, on a real cluster."""

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak

COMPOSE = """\
services:
  web:
    image: busybox:local
    command: sleep 100000
    init: true
    deploy:
      replicas: 2
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    project = tmp_path / "shop"
    project.mkdir()
    (project / "compose.yml").write_text(COMPOSE)
    return project


def test_up_ps_scale_and_down_in_a_folder(swarm: Swarm, folder: Path) -> None:
    def here(words: str) -> str:
        return swarm.hosts[0].run(["sh", "-c", f"cd {folder} && swarm-cli {words}"], timeout_s=120).stdout

    here("up")
    assert swarm.running("shop") == 2
    assert "shop_web.1" in here("ps") and "shop_web.2" in here("ps")
    here("scale web=5")
    assert swarm.running("shop") == 5
    here("down")
    swarm.wait(lambda: "shop_web" not in swarm.cli("service", "ls").stdout, "the end of the service", 60)


STUBBORN = """\
services:
  web:
    image: busybox:local
    command: sh -c 'trap "echo hung up" HUP; while true; do sleep 0.2; done'
    stop_grace_period: 1h
    healthcheck: {test: "test ! -e /sick", interval: 1s}
"""


def test_pause_kill_and_down_with_a_timeout(swarm: Swarm, folder: Path) -> None:
    def compose(*words: str) -> str:
        return swarm.cli("-f", folder / "compose.yml", "-p", "hard", *words).stdout

    def states() -> list[str]:
        listing = ["docker", "ps", "--filter", "name=hard_web", "--format", "{{.State}}"]
        return [state for host in swarm.hosts for state in host.run(listing).stdout.split()]

    def is_serving() -> bool:
        return any(one["serving"] for one in swarm.ask("network", "inspect", "hard_default")[0]["endpoints"])

    (folder / "compose.yml").write_text(STUBBORN)
    compose("up", "-d", "--wait")
    first = compose("ps", "-q")
    assert compose("pause") == compose("pause", "web") == "hard_web.1\n"
    swarm.wait(lambda: "Paused" in compose("ps"), "the report of the pause", 60)
    assert (states(), is_serving()) == (["paused"], False)
    for words in (("exec", "hard_web", "true"), ("attach", "hard_web")):
        assert "The task is paused" in swarm.cli(*words, check=False).stderr
    compose("unpause")
    swarm.wait(is_serving, "traffic for the task", 60)
    compose("kill", "-s", "SIGHUP")
    swarm.wait(lambda: "hung up" in compose("logs", "web"), "the signal", 60)
    assert compose("ps", "-a", "-q") == first
    compose("pause")
    compose("down", "-t", "1")  # else it would take an hour
    assert states() == []


def test_the_python_client_example(swarm: Swarm) -> None:
    example = CHECKOUT / "examples" / "client.py"
    done = swarm.hosts[0].run(["python3", example, "--image", "rnn-redis:1"], timeout_s=120)
    assert done.stdout
    swarm.wait(lambda: not swarm.ask("service", "ls").get("services"), "the end of the example's service", 60)


def test_a_manager_without_an_engine_says_why_it_takes_no_tasks(swarm: Swarm, testbed: Testbed) -> None:
    """A machine with no Docker at all is a manager like any other; its node carries the reason."""
    host = swarm.managers[-1]
    host.power_off()
    host.power_on(engine_options=None)
    swarm.wait(lambda: bool(_described(swarm, host.name).get("engine_error")), "the reason", 60)
    assert "Docker" in _described(swarm, host.name)["engine_error"]
    assert "Docker" in swarm.cli("node", "ls").stdout
    swarm.wait(lambda: len(_reachable(swarm)) == 3, "three managers", 60)
    swarm.cli(
        "service", "create", "--name", "elsewhere", "--replicas", "4", "--init", "busybox:local", "sleep", "100000"
    )
    (node_id,) = [n["id"] for n in swarm.nodes() if n["description"]["hostname"] == host.name]
    assert all(t["node_id"] != node_id for t in swarm.ask("service", "ps", "elsewhere")["tasks"])
    swarm.cli("service", "rm", "elsewhere")
    host.engine.start(testbed.engine_options())
    swarm.wait(lambda: not _described(swarm, host.name).get("engine_error"), "the engine", 60)


def _described(swarm: Swarm, name: str) -> dict[str, str]:
    return next(n["description"] for n in swarm.nodes() if n["description"]["hostname"] == name)


def _reachable(swarm: Swarm) -> list[str]:
    return [m["node_id"] for m in swarm.ask("info")["managers"] if m["reachability"] == "reachable"]
