"""The example of the Python client does what it says."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

EXAMPLE = Path(__file__).parents[3] / "examples" / "client.py"


def run(*arguments: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([sys.executable, str(EXAMPLE), *arguments], capture_output=True, text=True, check=False)


def test_it_creates_watches_and_removes(cluster: ServedCluster) -> None:
    done = run("--replicas", "2", "--name", "web")
    assert (done.returncode, done.stderr) == (0, "")
    assert "web: 2 of 2 running" in done.stdout
    assert "slot 2: running" in done.stdout
    assert done.stdout.endswith("removed web\n")
    assert not cluster.snapshot.services


def test_it_removes_what_does_not_converge_and_says_why(cluster: ServedCluster) -> None:
    cluster.lose_node("n1")
    done = run("--name", "web", "--timeout-s", "0.5")
    assert (done.returncode, "No suitable node: 1 node is not ready" in done.stderr) == (1, True)
    assert not cluster.snapshot.services


def test_without_a_cluster_it_says_so_in_one_sentence() -> None:
    done = run()
    assert (done.returncode, done.stderr.count("\n"), done.stderr.startswith("failed: ")) == (1, 1, True)
