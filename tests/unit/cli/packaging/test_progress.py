"""In a log, a long step of `cluster up` shows that it still runs."""

import re

import pytest
from swarm_cli.render.machine_progress import MachineProgress

from testbed.process import wait_until


def test_only_the_step_that_still_runs_is_repeated(capsys: pytest.CaptureFixture[str]) -> None:
    said = ""

    def is_repeated() -> bool:
        nonlocal said
        said += capsys.readouterr().err
        return bool(re.search(r"n1: install Docker \(\d+ s so far\)", said))

    with MachineProgress({"n1": 1, "n2": 1}, repeat_after_s=0.01) as progress, progress.step("n1", "install Docker"):
        wait_until(is_repeated, "a second line of the step", timeout_s=30)
    assert "n2" not in said
