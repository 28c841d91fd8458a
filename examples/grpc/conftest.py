"""A fixture with three real managers and simulated nodes. Copy it into your own tests."""

import json
import subprocess

import pytest


class Cluster:
    """Talks to `swarm-cli cluster simulate`, a line at a time."""

    def __init__(self, process):
        self._process = process
        self.token = self._answer()["token"]

    def order(self, line):
        """Give an order such as "kill leader" or "start n2", and return the name of its node."""
        print(line, file=self._process.stdin, flush=True)
        return self._answer()["node"]

    def _answer(self):
        answer = json.loads(self._process.stdout.readline())
        assert "error" not in answer, answer["error"]
        return answer


@pytest.fixture
def cluster(monkeypatch):
    for variable in ("SWARM_CONTEXT", "SWARM_MANAGERS"):  # they would lead the test to a real cluster
        monkeypatch.delenv(variable, raising=False)
    command = ["swarm-cli", "cluster", "simulate", "--format", "json"]
    # The cluster is removed when its input is closed, even if pytest is killed.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Cluster(process)
