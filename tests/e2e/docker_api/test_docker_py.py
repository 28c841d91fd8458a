"""The short form of scripts/conformance, on four nodes."""

from pathlib import Path

from testbed.clients import Docker
from tests.conformance.suite import IMAGE, reason_for, run_suite

SELECTED = "api_secret_test or api_config_test or client_test or errors_test or WaitTest or RenameContainerTest"


def test_a_part_of_the_suite_passes(docker: Docker, tmp_path: Path) -> None:
    docker("tag", IMAGE, "alpine:3.10")
    results = run_suite(docker.host, "cluster", tmp_path, ["-k", SELECTED])
    expected = {test: result for test, result in results.items() if not reason_for(test)}
    assert len(expected) >= 20
    assert {test: result for test, result in expected.items() if result.outcome != "passed"} == {}
