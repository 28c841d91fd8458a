"""Root on a manager runs `swarm-cli --manager OTHER`, where it has only the node's certificate."""

from pathlib import Path

import pytest
from swarm_api.node_file import NodeFile
from swarm_api.security.identity import ROLE_MANAGER, new_key_and_csr, utc_now
from swarm_manager.ca.pki import create_ca, issue_from_csr

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_users import port  # noqa: F401 - a fixture
from tests.unit.manager.in_process_manager import CA

pytestmark = pytest.mark.long


@pytest.fixture
def root(swarm: Run, port: str, tmp_path: Path) -> Run:  # noqa: F811
    (folder := tmp_path / "state/node").mkdir(parents=True)
    NodeFile("n1", "cluster", ROLE_MANAGER, port, "", (port,)).save(folder)
    key, csr = new_key_and_csr()
    certificate = issue_from_csr(CA, csr, node_id="n1", role=ROLE_MANAGER, cluster_id="cluster", now=utc_now())
    for name, content in (("ca.crt", CA.certificate_pem), ("node.crt", certificate), ("node.key", key)):
        (folder / name).write_bytes(content)
    swarm("service", "create", "--name", "web", "web:1")
    return lambda *words: swarm("--manager", port, *words)


@pytest.mark.parametrize("line", ["service scale web=2", "service logs web", "events --since 1h --limit 1", "audit ls"])
def test_it_may_do_everything(root: Run, line: str) -> None:
    done = root(*line.split())
    assert done.code == 0, done.err


def test_the_certificate_alone_only_reads(root: Run, tmp_path: Path) -> None:
    (tmp_path / "run/manager.sock").unlink()
    assert "web" in root("service", "ls").out
    assert "own manager does not answer" in root("service", "scale", "web=2").err


@pytest.mark.parametrize("names_the_other", [True, False])
def test_status_shows_the_cluster_without_the_own_manager(
    root: Run, swarm: Run, tmp_path: Path, names_the_other: bool
) -> None:
    (tmp_path / "run/manager.sock").unlink()
    done = (root if names_the_other else swarm)("status")
    assert "web" in done.out
    assert done.err == ""


def test_a_stream_for_people_names_the_missing_manager(root: Run, swarm: Run, tmp_path: Path) -> None:
    (tmp_path / "run/manager.sock").unlink()
    assert "own manager does not answer" in swarm("doctor", "--node", "n1").err


def test_naming_another_cluster_changes_nothing_in_this_one(root: Run, swarm: Run, tmp_path: Path) -> None:
    (tmp_path / "state/node/ca.crt").write_bytes(create_ca("other", utc_now()).certificate_pem)
    assert "No manager of this cluster" in root("network", "create", "lan").err
    assert "lan" not in swarm("network", "ls").out
