"""Which findings of `doctor` make `cluster up` fail, and which only keep it from saying "ready"."""

import pytest
from swarm_api.checks import check_list
from swarm_api.doctor_pb2 import Check
from swarm_cli.remote.probes import judge

from tests.unit.cli.examined_nodes import CLOSED, NARROW

NO_PING = Check(subject=Check.SUBJECT_MTU, result=Check.RESULT_WARNING)
SILENT = Check(subject=Check.SUBJECT_NODE, result=Check.RESULT_FAILURE)
NO_BACKUP = Check(subject=Check.SUBJECT_BACKUPS, result=Check.RESULT_WARNING)


@pytest.mark.parametrize(
    ("found", "ignored", "is_encrypted", "failed", "warned"),
    [
        pytest.param({"n1": NO_BACKUP}, [], False, [], [], id="other advice is left to doctor"),
        pytest.param({"n1": CLOSED, "n2": NARROW}, [], False, ["a@n1", "a@n2"], [], id="traffic is lost"),
        pytest.param({"n1": NO_PING, "n2": SILENT}, [], False, [], ["a@n1", "a@n2"], id="nothing is known"),
        pytest.param({"n3": CLOSED, "n4": NO_BACKUP}, [], False, [], ["n3"], id="the machine was not named"),
        pytest.param({"n3": CLOSED, "n4": CLOSED}, [], False, ["n3", "n4"], [], id="all others shut them out"),
        pytest.param({"n3": CLOSED, "n4": CLOSED}, [], True, [], ["n3", "n4"], id="the others can open tunnels"),
        pytest.param({"n3": CLOSED}, ["reachable"], False, [], ["n3"], id="shut out on purpose"),
        pytest.param({"n1": CLOSED}, [], True, [], ["a@n1"], id="one end can open a tunnel"),
        pytest.param({"n1": CLOSED, "n3": CLOSED}, [], True, ["a@n1"], ["n3"], id="neither end can"),
        pytest.param({"n1": CLOSED, "n2": NARROW}, ["firewall"], False, ["a@n2"], ["a@n1"], id="closed on purpose"),
    ],
)
def test_only_lost_traffic_of_a_named_machine_fails(found, ignored, is_encrypted, failed, warned) -> None:
    checks = [check_list(node, [check]).checks[0] for node, check in found.items()]
    verdict = judge(checks, {"n1": "a@n1", "n2": "a@n2"}, ignored, is_encrypted=is_encrypted)
    assert list(verdict.errors) == failed
    assert [warning.partition(":")[0] for warning in verdict.warnings] == warned
