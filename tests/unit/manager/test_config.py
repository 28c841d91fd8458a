"""What a manager is given: settings, addresses, the node's file, and its list of members."""

import json
from pathlib import Path

import pytest
from swarm_api.node_file import NodeFile
from swarm_manager.config import (
    Settings,
    check_advertised_address,
    check_listen_address,
    read_node,
    read_settings,
)
from swarm_manager.errors import StartError
from swarm_manager.membership.members_file import InitialMembers, delete_raft_data, load_members, save_members
from swarm_manager.raft.config import LOG_START, LogPosition, Member


def test_the_manager_s_own_settings(tmp_path: Path) -> None:
    path = tmp_path / "raftswarm.toml"
    path.write_text('state_dir = "/a"\n[manager]\nlisten_address = "1.2.3.4:5"\n[worker]\nx = 1\n')
    found = read_settings({"config_file": path, "run_dir": "/c"})
    assert (found.raft_dir, found.run_dir, found.listen_address) == (Path("/a/manager/raft"), Path("/c"), "1.2.3.4:5")
    path.write_text("[manager]\nlisten = 1\n")
    (warning,) = read_settings({"config_file": path}).warnings
    assert warning.endswith("'listen', so it is ignored; did you mean listen_address in [manager]?")


def test_addresses_that_others_receive_are_ones_they_can_reach() -> None:
    check_advertised_address("10.0.0.1:2377")
    check_advertised_address("[fd00::1]:2377")
    for wrong in ("10.0.0.1", ":2377", "h:x", "10.0.0.1:65535", "host:2377", "0.0.0.0:2377", "[::]:2377"):
        with pytest.raises(StartError, match=r"^--advertise-address (must|needs)"):
            check_advertised_address(wrong)
    with pytest.raises(StartError, match=r"^--listen-address must have a port"):
        check_listen_address("0.0.0.0:0")


def test_a_manager_needs_the_nodes_file(tmp_path: Path) -> None:
    settings = Settings(state_dir=tmp_path)
    with pytest.raises(StartError, match="not a node yet"):
        read_node(settings)
    file = NodeFile("n1", "c1", "swarm-manager", "10.0.0.1:2377", "", ("10.0.0.2:2377",))
    file.save(settings.node_dir)
    assert read_node(settings) == file
    (settings.node_dir / "node.json").write_text('{"node_id": ')
    with pytest.raises(StartError, match="cannot be read"):
        read_node(settings)


def test_a_manager_that_lost_its_list_of_members_does_not_start_a_cluster_of_its_own(tmp_path: Path) -> None:
    settings = Settings(state_dir=tmp_path)
    assert load_members(settings) is None
    members = (Member("m1", "10.0.0.1:2378"), Member("m2", "10.0.0.2:2378", voter=False))
    save_members(settings, InitialMembers(members, joining=True))
    assert load_members(settings) == InitialMembers(members, joining=True)
    settings.raft_dir.mkdir(parents=True)
    (settings.raft_dir / "journal").touch()
    settings.members_file.unlink()
    with pytest.raises(StartError, match="is missing"):
        load_members(settings)
    delete_raft_data(settings)
    assert load_members(settings) is None


def test_the_join_point_is_a_key_that_earlier_releases_neither_write_nor_need(tmp_path: Path) -> None:
    settings = Settings(state_dir=tmp_path)
    initial = InitialMembers((Member("m1", "10.0.0.1:2378"),), joining=True, join_point=LogPosition(3, 40))
    save_members(settings, initial)
    assert load_members(settings) == initial
    stored = json.loads(settings.members_file.read_text())
    del stored["join_point"]
    assert stored == {"joining": True, "members": [["m1", "10.0.0.1:2378", True]]}
    settings.members_file.write_text(json.dumps(stored))
    assert load_members(settings) == InitialMembers(initial.members, joining=True, join_point=LOG_START)


@pytest.mark.parametrize("join_point", [None, 7, [3], ["three", 40], [3, None]])
def test_a_damaged_join_point_is_refused(tmp_path: Path, join_point: object) -> None:
    settings = Settings(state_dir=tmp_path)
    settings.manager_dir.mkdir()
    settings.members_file.write_text(json.dumps({"joining": True, "members": [], "join_point": join_point}))
    with pytest.raises(StartError, match="cannot be read"):
        load_members(settings)
