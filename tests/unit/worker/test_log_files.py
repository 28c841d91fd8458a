"""The rotation of the logs of a node's programs."""

from pathlib import Path

import pytest
from swarm_api.files.atomic_file import open_log
from swarm_worker.node.log_files import LOG_LIMIT_BYTES, rotate_long_logs


@pytest.mark.parametrize("program", ["manager", "worker", "resolver"])
def test_a_long_log_keeps_one_older_part_while_its_program_writes_on(tmp_path: Path, program: str) -> None:
    with open_log(tmp_path / f"{program}.log") as output:
        for text in (b"first" + bytes(LOG_LIMIT_BYTES), b"other" + bytes(LOG_LIMIT_BYTES), b"short"):
            output.write(text)
            output.flush()
            rotate_long_logs(tmp_path)

    beginnings = {file.name: file.read_bytes()[:5] for file in tmp_path.iterdir()}
    assert beginnings == {f"{program}.log": b"short", f"{program}.log.1": b"other"}


def test_a_node_without_logs_is_left_alone(tmp_path: Path) -> None:
    rotate_long_logs(tmp_path / "log")
    assert not list(tmp_path.iterdir())


def test_only_the_last_lines_of_a_log_that_grew_for_long_are_copied(tmp_path: Path) -> None:
    with (tmp_path / "worker.log").open("wb") as output:
        output.seek(5 * LOG_LIMIT_BYTES)
        output.write(b"\nlast\n")
    rotate_long_logs(tmp_path)
    assert {file.name: file.stat().st_size for file in tmp_path.iterdir()} == {"worker.log": 0, "worker.log.1": 5}


def test_a_log_is_emptied_even_if_its_copy_fails(tmp_path: Path) -> None:
    (tmp_path / "worker.log").write_bytes(bytes(LOG_LIMIT_BYTES + 1))
    (tmp_path / "worker.log.1" / "worker.log").mkdir(parents=True)  # in the way of any copy
    rotate_long_logs(tmp_path)
    assert (tmp_path / "worker.log").stat().st_size == 0
