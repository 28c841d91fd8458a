"""Why a command did not start, whatever the engine's version says."""

import pytest
from swarm_worker.rpc.commands import _refused

OCI = b'OCI runtime exec failed: exec failed: unable to start container process: exec: "x": '


@pytest.mark.parametrize(
    ("text", "code", "reason"),
    [
        (OCI + b"executable file not found in $PATH: unknown\r\n", 127, "The container has no program 'x'."),
        (OCI + b"stat x: no such file or directory: unknown", 127, "The container has no program 'x'."),
        (OCI + b"permission denied: unknown", 126, "The container's user may not execute 'x'."),
        (
            b'chdir to cwd ("/nope") set in config.json failed: no such file or directory: unknown',
            126,
            "The working directory cannot be entered: no such file or directory.",
        ),
        (b"unable to find user eve: no matching entries", 126, "unable to find user eve: no matching entries"),
    ],
)
def test_a_command_that_does_not_start_ends_as_in_a_shell(text: bytes, code: int, reason: str) -> None:
    end = _refused(text, "x")
    assert (end.exit_code, end.error) == (code, reason)
