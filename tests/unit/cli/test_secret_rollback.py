"""A rollback takes a service back to a secret or config that has meanwhile become NAME@VERSION."""

import json
from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run

pytestmark = [pytest.mark.parametrize("noun", ["secret", "config"]), pytest.mark.usefixtures("cluster")]


def store(swarm: Run, folder: Path, noun: str, verb: str, data: str) -> str:
    (folder / "data").write_text(data)
    done = swarm(noun, verb, "key", str(folder / "data"))
    assert done.code == 0, done.err
    return done.err


def running(swarm: Run) -> set[str]:
    tasks = json.loads(swarm("service", "ps", "web", "--format", "json").out)["tasks"]
    return {task["id"] for task in tasks if task["desired_state"] == "running"}


def test_tasks_that_the_update_has_not_reached_stay(noun: str, swarm: Run, tmp_path: Path) -> None:
    store(swarm, tmp_path, noun, "create", "one")
    flags = ("--replicas=3", "--update-canary=1", "--update-monitor=1ms", "--rollback-monitor=1ms")
    assert swarm("service", "create", "--name=web", *flags, f"--{noun}=key", "nginx:1").code == 0
    first = running(swarm)
    store(swarm, tmp_path, noun, "update", "two")
    unreached = first & running(swarm)
    assert len(unreached) == 2
    assert swarm("service", "rollback", "web").code == 0
    assert unreached < running(swarm)


def test_the_next_update_says_that_it_leaves_the_service_out(noun: str, swarm: Run, tmp_path: Path) -> None:
    store(swarm, tmp_path, noun, "create", "one")
    assert swarm("service", "create", "--name=web", f"--{noun}=key", "nginx:1").code == 0
    assert "Warning" not in store(swarm, tmp_path, noun, "update", "two")
    assert swarm("service", "rollback", "web").code == 0
    assert "Warning: Service web keeps the old version key@" in store(swarm, tmp_path, noun, "update", "three")
