"""What a process elsewhere gets of a terminal that is not raw yet, as before the process has started."""

import os
import sys
from contextlib import closing

import pytest
from swarm_cli.local.terminal import Input


@pytest.mark.parametrize(("has_terminal", "expected"), [(True, b"\x04"), (False, None)])
def test_ctrl_d_ends_only_the_input_of_a_process_without_a_terminal(
    monkeypatch: pytest.MonkeyPatch, has_terminal: bool, expected: bytes | None
) -> None:
    keyboard, terminal = os.openpty()
    with open(terminal) as stdin, closing(Input(stdin=True, terminal=has_terminal)) as given:
        monkeypatch.setattr(sys, "stdin", stdin)
        passed = (one.stdin for one in given)
        os.write(keyboard, b"\x04")
        assert next(passed, None) == expected
        os.close(keyboard)
        assert next(passed, None) is None, "a terminal that is gone ends the input"
