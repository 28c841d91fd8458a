"""The order of services, and the verdict on them, with real containers on two nodes."""

from collections.abc import Callable

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

SAVES_AT_THE_END = """\
services:
  db:
    image: busybox:local
    command: httpd -f -h /run/secrets
    stop_signal: SIGKILL
    secrets: [word]
    deploy: {placement: {constraints: [node.hostname==n1]}}
  app:
    image: busybox:local
    command: [sh, -c, 'trap "sleep 2; wget -q -O- db/word >> /data/log; exit" TERM; sleep 3000 & wait']
    depends_on: [db]
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname==n2]}}
volumes: {data: {}}
secrets: {word: {file: word}}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(2, TEST_IMAGES)


@pytest.fixture(scope="module")
def compose(swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., str]:
    folder = tmp_path_factory.mktemp("order")
    (folder / "word").write_text("saved\n")
    (folder / "compose.yml").write_text(SAVES_AT_THE_END)
    return lambda *words: swarm.cli("-f", folder / "compose.yml", "-p", "order", *words).stdout


def test_a_database_serves_until_its_users_have_ended(compose: Callable[..., str]) -> None:
    for command in ("up", "stop", "start", "down", "up"):
        compose(command)
    assert compose("exec", "app", "cat", "/data/log") == "saved\nsaved\n"


def test_a_wait_knows_of_a_pause_as_soon_as_that_has_returned(swarm: Swarm, compose: Callable[..., str]) -> None:
    compose("up")
    assert compose("pause") == "order_app.1\norder_db.1\n"
    assert "task 1 is paused" in swarm.cli("service", "scale", "order_db=1").stderr
    compose("unpause")
    compose("up")
