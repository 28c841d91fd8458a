"""When a dismissed manager keeps its data."""

from pathlib import Path

import pytest
from swarm_api._kept_data import Progress, forget_progress, is_kept, must_keep, note_progress
from swarm_api.node_paths import NodePaths

OWN = Progress(epoch=5, index=100)


@pytest.fixture
def paths(tmp_path: Path) -> NodePaths:
    made = NodePaths(tmp_path)
    made.raft_dir.mkdir(parents=True)
    note_progress(made, OWN)
    return made


@pytest.mark.parametrize(
    ("leader", "keeps"),
    [
        (Progress(5, 99), True),
        (Progress(5, 100), False),
        (Progress(5, 101), False),
        (Progress(4, 999), True),
        (Progress(6, 1), False),
    ],
)
def test_only_from_a_leader_that_is_behind(paths: NodePaths, leader: Progress, keeps: bool) -> None:
    assert must_keep(paths, leader) == keeps
    assert is_kept(paths) == keeps


@pytest.mark.parametrize(("leader", "keeps"), [(Progress(5, 999), True), (Progress(6, 1), False)])
def test_the_decision_stands_until_a_later_epoch(paths: NodePaths, leader: Progress, keeps: bool) -> None:
    assert must_keep(paths, Progress(5, 99))
    assert must_keep(paths, leader) == keeps


def test_a_manager_that_starts_and_knows_less_at_first_lowers_no_note(paths: NodePaths) -> None:
    note_progress(paths, Progress(5, 90))
    assert must_keep(paths, Progress(5, 99))


def test_a_note_without_data_keeps_nothing(paths: NodePaths) -> None:
    paths.raft_dir.rmdir()
    assert not must_keep(paths, Progress(5, 99))


def test_the_note_of_replaced_data_keeps_nothing(paths: NodePaths) -> None:
    forget_progress(paths)
    assert not must_keep(paths, Progress(5, 99))


@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b'{"epoch": 5}'])
def test_a_damaged_note_proves_nothing(paths: NodePaths, content: bytes) -> None:
    (paths.manager_dir / "committed.json").write_bytes(content)
    assert not must_keep(paths, Progress(5, 99))


def test_a_damaged_decision_stands(paths: NodePaths) -> None:
    (paths.manager_dir / "kept.json").write_bytes(b"")
    assert must_keep(paths, Progress(6, 1))
