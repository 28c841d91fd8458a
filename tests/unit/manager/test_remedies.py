"""An error's cause and remedy reach programs as data, and the command line as one sentence."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import swarm_manager
from swarm_api.client.access import Endpoint
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.error_detail import ERROR_DETAIL, detail_in
from swarm_api.client.errors import NotFoundError, PreconditionError
from swarm_api.control_pb2 import RemoveNodeRequest
from swarm_api.types_pb2 import Remedy
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.status import status_of

from tests.unit.served_cluster import ServedCluster, Server

pytestmark = pytest.mark.rest


@pytest.fixture
def connection(tmp_path: Path) -> Iterator[ManagerConnection]:
    address = f"unix:{tmp_path}/manager.sock"
    server, connection = Server(ServedCluster(), address), ManagerConnection((Endpoint(address, None),))
    yield connection
    connection.close()
    server.stop()


def test_a_client_gets_the_sentence_and_its_parts(connection: ManagerConnection) -> None:
    with pytest.raises(PreconditionError) as refused:
        connection.call(lambda stub: stub.RemoveNode, RemoveNodeRequest(id="n1"))
    error = refused.value
    assert str(error) == "Node n1 is a manager; demote it first with 'swarm-cli node demote n1', then remove it."
    assert error.cause == "Node n1 is a manager."
    assert error.remedy is not None
    assert error.remedy.action == "Demote the node, then remove it."
    assert (error.remedy.rpc, error.remedy.target) == ("UpdateNode", "n1")


def test_without_a_remedy_the_sentence_is_the_cause(connection: ManagerConnection) -> None:
    with pytest.raises(NotFoundError) as refused:
        connection.call(lambda stub: stub.RemoveNode, RemoveNodeRequest(id="other"))
    assert (refused.value.cause, refused.value.remedy) == (str(refused.value), None)


def test_a_cause_may_end_with_a_colon() -> None:
    status = status_of(RefusedError("it is off:", Remedy(action="Turn it on.", cli="use --on")))
    assert status is not None and status.detail is not None
    assert (str(status), status.detail.cause) == ("It is off: use --on.", "It is off.")


@pytest.mark.parametrize("cause", ["X" * 4000, "Ä" * 1000], ids=["long", "escaped"])
def test_the_detail_never_crowds_out_the_sentence(cause: str) -> None:
    status = status_of(RefusedError(cause, Remedy(action="Wait.", cli="wait")))
    assert status is not None
    assert (str(status), status.trailing) == (f"{cause}; wait.", ())


def test_a_damaged_detail_is_none() -> None:
    assert detail_in([(ERROR_DETAIL, b"\xff")]) is None


COMMAND_OR_FLAG = re.compile(r"swarm-cli| --[a-z]")


@pytest.fixture(scope="module")
def calls() -> list[tuple[str, ast.Call]]:
    """The calls in the code of a running manager, with the name of what they call."""
    files = (file for file in Path(swarm_manager.__file__).parent.rglob("*.py") if file.parent.name != "offline")
    nodes = (node for file in files for node in ast.walk(ast.parse(file.read_text())))
    return [(node.func.id, node) for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Name)]


@pytest.mark.long
def test_no_cause_names_a_command_or_a_flag(calls: list[tuple[str, ast.Call]]) -> None:
    errors = [call for name, call in calls if name.endswith("Error") and name != "StartError" and call.args]
    assert errors
    assert [cause for call in errors if COMMAND_OR_FLAG.search(cause := ast.unparse(call.args[0]))] == []


@pytest.mark.long
def test_remedies_name_rpcs_and_fields_that_exist(calls: list[tuple[str, ast.Call]]) -> None:
    requests = {path.rpartition("/")[2]: rule.request_type.DESCRIPTOR for path, rule in read_rules().items()}
    remedies = [call for name, call in calls if name == "Remedy"]
    assert remedies
    for call in remedies:
        given = {word.arg: str(word.value.value) for word in call.keywords if isinstance(word.value, ast.Constant)}
        assert not COMMAND_OR_FLAG.search(given.get("action", ""))
        if "rpc" in given:
            assert given["rpc"] in requests
            assert "field" not in given or given["field"] in requests[given["rpc"]].fields_by_name, given
