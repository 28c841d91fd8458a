"""Which ends of containers the engine's watch blames on the engine or the machine."""

from typing import Any
from unittest.mock import MagicMock

import pytest
from swarm_api import naming
from swarm_worker.core.events import ContainerExited, EngineUp
from swarm_worker.engine import watch
from swarm_worker.tasks.runtime import EngineError, RuntimeEvent

from tests.unit.worker.fakes import NO_RUNS

BEFORE, ENDED, AFTER = (f"2024-05-01T10:0{minute}:00.5Z" for minute in range(3))
LABELS = {naming.NODE_ID_LABEL: "n1"}


def engine(exit_code: int, remembered: list[str], neighbour_started: str = AFTER) -> MagicMock:
    """An engine on which c1 has ended and c2 runs."""
    states = {
        "c1": {"Status": "exited", "ExitCode": exit_code, "FinishedAt": ENDED},
        "c2": {"Status": "running", "StartedAt": neighbour_started},
    }
    api = MagicMock()
    client = api.call.return_value.__enter__.return_value
    client.containers.return_value = [{"Id": name, "Labels": LABELS} for name in states]
    client.inspect_container.side_effect = lambda name: {"Id": name, "State": states[name], "Config": {}}
    client.events.return_value = [event(action, exit_code) for action in remembered]
    client.logs.return_value = b""
    return api


def event(action: str, exit_code: int) -> dict[str, Any]:
    return {"Action": action, "Actor": {"ID": "c1", "Attributes": {"signal": "15", "exitCode": str(exit_code)}}}


@pytest.mark.parametrize(
    ("exit_code", "remembered", "neighbour_started", "stopped", "interrupted"),
    [
        pytest.param(255, [], AFTER, True, True, id="power loss"),
        pytest.param(0, [], AFTER, True, True, id="engine restart"),
        pytest.param(0, ["die"], AFTER, False, False, id="finished"),
        pytest.param(1, ["die"], AFTER, False, False, id="crash"),
        pytest.param(1, [], BEFORE, False, False, id="forgotten crash"),
        pytest.param(137, ["kill", "die"], AFTER, True, False, id="docker kill"),
    ],
)
def test_an_end_while_the_worker_was_away(
    exit_code: int, remembered: list[str], neighbour_started: str, stopped: bool, interrupted: bool
) -> None:
    heard: list[RuntimeEvent] = []
    watching = watch.EngineWatch(engine(exit_code, remembered, neighbour_started), "n1", NO_RUNS, heard.append)
    watching.resync()
    watching.close()
    [ended] = [one.containers[0] for one in heard if isinstance(one, EngineUp)]
    assert (ended.was_stopped, ended.interrupted) == (stopped, interrupted)


@pytest.mark.parametrize(
    ("exit_code", "actions", "stopping", "interrupted"),
    [
        (1, ["kill", "die"], "engine", True),
        (143, ["die"], "machine", True),
        (143, ["kill", "die"], "nothing", False),
        (1, ["die"], "engine", False),
        (1, ["die"], "machine", False),
    ],
)
def test_an_end_that_the_worker_sees(
    monkeypatch: pytest.MonkeyPatch, exit_code: int, actions: list[str], stopping: str, interrupted: bool
) -> None:
    monkeypatch.setattr(watch, "is_shutting_down", lambda **_: stopping == "machine")
    api = engine(exit_code, [])
    if stopping == "engine":
        api.events_client.return_value.ping.side_effect = EngineError("refused")
    heard: list[RuntimeEvent] = []
    watching = watch.EngineWatch(api, "n1", NO_RUNS, heard.append)
    for action in actions:
        watching._on_event(event(action, exit_code))
    watching.close()
    assert [one.interrupted for one in heard if isinstance(one, ContainerExited)] == [interrupted]
