"""What the Tab key offers."""

from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster


@pytest.fixture(autouse=True)
def patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine may take longer than a person waits."""
    monkeypatch.setattr("swarm_cli.flags.object_names._COMPLETION_BUDGET_S", 30.0)


def offered(line: str, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What bash gets for the last word of the line."""
    with monkeypatch.context() as shell:
        shell.setenv("_SWARM_CLI_COMPLETE", "bash_complete")
        shell.setenv("COMP_WORDS", f"swarm-cli {line}")
        shell.setenv("COMP_CWORD", str(len(line.split())))
        done = swarm()
    assert (done.code, done.err) == (0, "")
    return [one.removeprefix("plain,") for one in done.out.split()]


def test_names_come_from_the_cluster(cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("web2", "db", "web1"):
        cluster.add_node(name)
    assert offered("node inspect we", swarm, monkeypatch) == ["web1", "web2"]


def test_without_a_cluster_nothing_is_offered_or_said(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    assert offered("service rm we", swarm, monkeypatch) == []


def test_the_options_on_the_line_choose_the_cluster(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert offered("--context other node rm n", swarm, monkeypatch) == []
    monkeypatch.setenv("RAFTSWARM_RUN_DIR", str(tmp_path / "elsewhere"))
    assert offered(f"--run-dir {tmp_path}/run node rm n", swarm, monkeypatch) == ["n1"]
