"""Why a command did not start, whatever the engine's version says."""

import pytest
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TaskState
from swarm_worker.core.events import Container, Phase
from swarm_worker.core.plan import record_exit
from swarm_worker.core.record import TaskRecord
from swarm_worker.rpc.commands import _recorded_end, _refused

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


@pytest.mark.parametrize(("code", "error", "shown"), [(0, "", 0), (7, "", 7), (128, "no such user", 126)])
def test_a_slow_engine_does_not_change_the_exit_code(code: int, error: str, shown: int) -> None:
    record = TaskRecord(Task(id="t1", desired_state=TaskState.TASK_STATE_RUNNING), TaskState.TASK_STATE_RUNNING)
    record.container = Container(id="c1", task_id="t1", phase=Phase.EXITED, exit_code=code, error=error)
    record_exit(record, record.container)
    end = _recorded_end(record)
    assert (end.exit_code, end.error) == (shown, error)
