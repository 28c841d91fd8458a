"""Where the managers are and who we are."""

import json
from pathlib import Path
from unittest.mock import patch

import pytest
from swarm_api.client.access import context, find_access, parse_addresses
from swarm_api.client.errors import AccessError
from swarm_api.client.user_token import make_user_token
from swarm_api.node_file import NodeFile


@pytest.fixture
def environ(tmp_path: Path) -> dict[str, str]:
    return {
        "XDG_CONFIG_HOME": str(tmp_path / "config"),
        "RAFTSWARM_STATE_DIR": str(tmp_path / "state"),
        "RAFTSWARM_RUN_DIR": str(tmp_path / "run"),
    }


def make_node(tmp_path: Path, role: str, managers: list[str]) -> None:
    folder = tmp_path / "state" / "node"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "node.json").write_text(
        json.dumps(
            {
                "node_id": "n1",
                "cluster_id": "c1",
                "role": role,
                "advertise_address": "10.0.0.1:2377",
                "managers": managers,
            }
        )
    )
    for name in ("ca.crt", "node.crt", "node.key"):
        (folder / name).write_bytes(name.encode())


def make_context(environ: dict[str, str], name: str, managers: str = '["10.0.0.9:2377"]') -> None:
    folder = context(name, environ).folder
    folder.mkdir(parents=True)
    (folder / "context.toml").write_text(f"managers = {managers}\n")
    for file in ("ca.crt", "client.crt", "client.key"):
        (folder / file).write_bytes(file.encode())


def addresses(found: object) -> list[str]:
    return [endpoint.address for endpoint in found.endpoints]  # type: ignore[attr-defined]


def make_socket(tmp_path: Path) -> str:
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "manager.sock").touch()
    return f"unix:{tmp_path}/run/manager.sock"


def test_on_a_manager_the_local_socket_comes_first_and_the_other_managers_stand_by(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    local = make_socket(tmp_path)
    make_node(tmp_path, "swarm-manager", ["10.0.0.1:2377", "10.0.0.2:2377"])
    found = find_access(environ=environ)
    assert addresses(found) == [local, "10.0.0.1:2377", "10.0.0.2:2377"]
    assert found.endpoints[0].credentials is None
    assert found.endpoints[1].credentials is not None


def test_the_local_socket_is_waited_for_while_this_nodes_manager_restarts(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    """Root is root there only; to the other managers it is a node."""
    make_node(tmp_path, "swarm-manager", ["10.0.0.1:2377"])
    assert addresses(find_access(environ=environ)) == [f"unix:{tmp_path}/run/manager.sock", "10.0.0.1:2377"]


def test_addresses_that_are_given_replace_the_known_ones_and_the_socket(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    make_socket(tmp_path)
    make_node(tmp_path, "swarm-manager", ["10.0.0.1:2377"])
    assert addresses(find_access(["a:1,b", "c:3"], environ=environ)) == ["a:1", "b:2377", "c:3"]
    environ["SWARM_MANAGERS"] = "d:4"
    assert addresses(find_access(environ=environ)) == ["d:4"]


def test_a_worker_learns_why_and_where_to_go(tmp_path: Path, environ: dict[str, str]) -> None:
    make_node(tmp_path, "swarm-worker", ["10.0.0.1:2377"])
    with pytest.raises(AccessError, match=r"This node is a worker.*\(10\.0\.0\.1:2377\).*--context"):
        find_access(environ=environ)


def test_a_context_wins_over_the_node(tmp_path: Path, environ: dict[str, str]) -> None:
    make_node(tmp_path, "swarm-worker", ["10.0.0.1:2377"])
    make_context(environ, "prod")
    assert addresses(find_access(context_name="prod", environ=environ)) == ["10.0.0.9:2377"]
    environ["SWARM_CONTEXT"] = "prod"
    assert addresses(find_access(environ=environ)) == ["10.0.0.9:2377"]
    assert addresses(find_access(["x:1"], environ=environ)) == ["x:1"]


def test_the_chosen_context_is_used_on_a_machine_that_is_not_a_node(environ: dict[str, str]) -> None:
    make_context(environ, "prod")
    chosen = Path(environ["XDG_CONFIG_HOME"]) / "raftswarm" / "current-context"
    chosen.write_text("prod\n")
    assert addresses(find_access(environ=environ)) == ["10.0.0.9:2377"]


def test_the_chosen_context_is_used_on_a_worker_but_not_on_a_manager(tmp_path: Path, environ: dict[str, str]) -> None:
    make_context(environ, "prod")
    (Path(environ["XDG_CONFIG_HOME"]) / "raftswarm" / "current-context").write_text("prod\n")
    make_node(tmp_path, "swarm-worker", ["10.0.0.1:2377"])
    assert addresses(find_access(environ=environ)) == ["10.0.0.9:2377"]
    make_node(tmp_path, "swarm-manager", ["10.0.0.1:2377"])
    assert addresses(find_access(environ=environ)) == [f"unix:{tmp_path}/run/manager.sock", "10.0.0.1:2377"]


def test_a_closed_state_folder_is_not_taken_for_a_node(environ: dict[str, str]) -> None:
    closed = patch.object(NodeFile, "load", side_effect=PermissionError)
    with closed, pytest.raises(AccessError, match=r"if this machine is a node.*cluster up"):
        find_access(environ=environ)


def test_a_machine_that_is_nothing_learns_what_to_do(environ: dict[str, str]) -> None:
    with pytest.raises(AccessError, match=r"not a node of a cluster.*swarm-cli init.*--context"):
        find_access(environ=environ)
    with pytest.raises(AccessError, match=r"has no certificate of a cluster"):
        find_access(["10.0.0.1"], environ=environ)


@pytest.mark.parametrize(
    ("managers", "sentence"),
    [
        ("7", "must be a list"),
        ("[", "cannot be read"),
        ("[]", "names no manager"),
        ('["a b"]', "manager's address must"),
    ],
)
def test_a_damaged_context_is_named(managers: str, sentence: str, environ: dict[str, str]) -> None:
    make_context(environ, "prod", managers)
    with pytest.raises(AccessError, match=sentence):
        find_access(context_name="prod", environ=environ)


@pytest.mark.parametrize(
    ("name", "sentence"), [("nope", "There is no context 'nope'"), ("../x", "cannot name a context")]
)
def test_an_unknown_context(name: str, sentence: str, environ: dict[str, str]) -> None:
    with pytest.raises(AccessError, match=sentence):
        find_access(context_name=name, environ=environ)


def test_a_context_that_does_not_exist_cannot_be_chosen(environ: dict[str, str]) -> None:
    with pytest.raises(AccessError, match="There is no context 'prod'"):
        context("prod", environ).credentials()


def test_a_damaged_node_file_is_named(tmp_path: Path, environ: dict[str, str]) -> None:
    make_node(tmp_path, "swarm-manager", [])
    (tmp_path / "state" / "node" / "node.json").write_text("{")
    with pytest.raises(AccessError, match=r"node\.json is damaged"):
        find_access(environ=environ)


@pytest.mark.parametrize("text", ["a:b", "a:99999", "a:0", "http://a:1", "a b", ":1"])
def test_what_is_not_an_address(text: str) -> None:
    with pytest.raises(AccessError, match="manager's address must"):
        parse_addresses([text])


def test_addresses_keep_their_order_and_come_once() -> None:
    assert parse_addresses(["b, a:1", "b:2377", "[::1]:5"]) == ("b:2377", "a:1", "[::1]:5")


def test_on_a_copy_of_a_manager_the_error_says_so(tmp_path: Path, environ: dict[str, str]) -> None:
    make_node(tmp_path, "swarm-manager", ["10.0.0.2:2377"])
    (tmp_path / "state" / "node" / "copy-of").write_text("10.0.0.1")
    with pytest.raises(AccessError, match=r"is a copy of the node at 10\.0\.0\.1.*swarm-cli rejoin"):
        find_access(environ=environ)


def test_a_token_from_the_caller_outranks_every_variable(environ):
    make_context(environ, "prod")
    other = make_user_token(["other:1"], b"other", b"other", b"other")
    environ |= {"SWARM_CONTEXT": "prod", "SWARM_TOKEN": other, "SWARM_MANAGERS": "other:2"}
    token = make_user_token(["own:1"], b"ca", b"certificate", b"key")
    (endpoint,) = find_access(token=token, environ=environ).endpoints
    assert endpoint.address == "own:1"
    assert endpoint.credentials.key_pem == b"key"
    assert addresses(find_access(["given:3"], token=token, environ=environ)) == ["given:3"]


def test_an_empty_token_leads_to_no_other_cluster(environ):
    make_context(environ, "prod")
    with pytest.raises(AccessError, match="The token that was given is damaged"):
        find_access(token="", environ=environ | {"SWARM_CONTEXT": "prod"})


def test_a_token_and_a_context_exclude_each_other(environ):
    with pytest.raises(AccessError, match="only one"):
        find_access(context_name="prod", token=make_user_token(["own:1"], b"", b"", b""), environ=environ)
