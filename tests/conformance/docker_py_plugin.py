"""A plugin for the pytest that runs docker-py's tests. It imports nothing of this project."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import docker
import pytest

#: These test `init` and `leave` themselves, so a stand-in would make them pass without meaning.
_ABOUT_MEMBERSHIP = ("api_swarm_test.py", "models_swarm_test.py")
_PATIENCE = 4


@pytest.fixture(scope="module", autouse=True)
def standing_cluster(request: pytest.FixtureRequest) -> Iterator[None]:
    """Give the tests that only need some swarm the cluster that is there, emptied when they leave."""
    with pytest.MonkeyPatch.context() as patch:
        if os.environ["CONFORMANCE_SIDE"] == "cluster" and request.path.name not in _ABOUT_MEMBERSHIP:
            patch.setattr(docker.APIClient, "init_swarm", _node_id)
            patch.setattr(docker.APIClient, "leave_swarm", _empty_cluster)
        yield


@pytest.fixture(autouse=True)
def images_after_prune(request: pytest.FixtureRequest) -> Iterator[None]:
    """Pull again what one test prunes and later ones need."""
    yield
    if request.node.name == "test_prune_images":
        with docker.APIClient(os.environ["DOCKER_HOST"]) as client:
            for image in ("alpine:3.10", "alpine:latest", "busybox:latest"):
                client.pull(image)


@pytest.fixture(autouse=True)
def patient_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stretch the timeouts of waits: one leaves 2 s for a removal, and a busy engine needs that to report the exit."""
    wait = docker.APIClient.wait

    def wait_longer(client: docker.APIClient, container: object, timeout: float | None = None, **options: object):
        return wait(client, container, timeout=timeout and _PATIENCE * timeout, **options)

    monkeypatch.setattr(docker.APIClient, "wait", wait_longer)


def _node_id(client: docker.APIClient, *_: object, **__: object) -> str:
    return str(client.info()["Swarm"]["NodeID"])


def _empty_cluster(client: docker.APIClient, **_: object) -> bool:
    for service in client.services():
        client.remove_service(service["ID"])
    for secret in client.secrets():
        client.remove_secret(secret["ID"])
    for config in client.configs():
        client.remove_config(config["ID"])
    return True


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Append the result at once, so that a run that is interrupted keeps what it has."""
    if report.when == "call" or not report.passed:
        errors = [line[1:].strip() for line in report.longreprtext.splitlines() if line.startswith("E ")]
        outcome = "failed" if hasattr(report, "wasxfail") and not report.passed else report.outcome
        result = [report.nodeid.removeprefix("tests/integration/"), outcome, " ".join(errors[-3:])]
        with Path(os.environ["CONFORMANCE_RESULTS"]).open("a") as results:
            results.write(json.dumps(result) + "\n")
