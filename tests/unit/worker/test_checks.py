"""Findings for states that the testbed's hosts do not have."""

import json
import subprocess
from pathlib import Path

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.checks import check_list, clock_ahead_s
from swarm_api.doctor_pb2 import Check, ClusterFacts
from swarm_api.node_pb2 import InitRequest
from swarm_api.releases import RELEASE, VERSION
from swarm_worker.config import Config
from swarm_worker.doctor import system
from swarm_worker.doctor.catalogue import examine
from swarm_worker.doctor.engine import engine_findings
from swarm_worker.doctor.findings import Machine, Port
from swarm_worker.doctor.network import about_holder
from swarm_worker.doctor.system import clock_difference
from swarm_worker.errors import JoinError
from swarm_worker.net.commands import ENVIRONMENT
from swarm_worker.node.addresses import complete_addresses

OK, WARNING, FAILURE = Check.RESULT_OK, Check.RESULT_WARNING, Check.RESULT_FAILURE
ENGINE = {"ServerVersion": "28.5.2", "LiveRestoreEnabled": True}


@pytest.mark.parametrize(
    ("theirs_s", "result"), [(5000, OK), (5030, OK), (5033, WARNING), (4990, WARNING), (1400, FAILURE), (8630, FAILURE)]
)
def test_a_slow_answer_is_not_a_wrong_clock(theirs_s: int, result: int) -> None:
    assert clock_difference(clock_ahead_s(5000, Timestamp(seconds=theirs_s), 5030)).result == result


@pytest.mark.parametrize(
    ("info", "result"),
    [
        ({}, OK),
        ({"ServerVersion": "19.03.1"}, WARNING),
        ({"FirewallBackend": {"Driver": "nftables"}}, WARNING),
        ({"SecurityOptions": ["name=rootless"]}, FAILURE),
    ],
)
def test_engines(info: dict[str, object], result: int) -> None:
    assert [one.result for one in check_list("n1", engine_findings(ENGINE | info)).checks] == [result]


@pytest.mark.parametrize("before", [{}, {"mtu": 1400}])
def test_the_remedy_for_live_restore_keeps_other_options(tmp_path: Path, before: dict[str, int]) -> None:
    file = tmp_path / "daemon.json"
    if before:
        file.write_text(json.dumps(before))
    edit = next(engine_findings(ENGINE | {"LiveRestoreEnabled": False})).remedy.partition(" && ")[0]
    subprocess.run(["sh", "-c", edit.replace("/etc/docker", str(tmp_path))], check=True)
    assert json.loads(file.read_text()) == before | {"live-restore": True}


@pytest.mark.parametrize(
    ("manager", "cluster", "result"),
    [(VERSION, RELEASE, OK), (RELEASE.next, RELEASE, WARNING), (RELEASE.next, RELEASE.next, FAILURE)],
)
def test_versions(manager: object, cluster: object, result: int) -> None:
    machine = Machine(Config(), False, cluster=ClusterFacts(version=str(manager), cluster_version=str(cluster)))
    assert examine(machine, [Check.SUBJECT_VERSION])[0].result == result


def test_a_disk_without_room_fails_and_what_cannot_be_checked_warns() -> None:
    machine = Machine(Config(state_dir=Path("/proc/none")), True)
    found = check_list("n1", examine(machine, [Check.SUBJECT_DISK, Check.SUBJECT_FSYNC]))
    assert [one.result for one in found.checks] == [FAILURE, WARNING]


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ("lo", "stands for no address"),
        ("127.257", "stands for 127.0.1.1"),
        ("a..b", "known host name"),
        ("::", "other nodes can reach"),
        ("fe80::1%lo", "other nodes can reach"),
        ("192.0.2.77", "that is with --data-path-address"),
    ],
)
def test_useless_data_path_addresses(given: str, words: str) -> None:
    with pytest.raises(JoinError, match=words):
        complete_addresses(InitRequest(advertise_address="127.0.0.1", data_path_address=given))


@pytest.mark.parametrize("holder", [("systemd", "1"), ("systemd", "812"), ("init", "1"), ("dockerd", "400"), ("", "")])
def test_no_remedy_kills_init_or_the_engine(holder: tuple[str, str]) -> None:
    assert "kill" not in about_holder(Port(2377, "tcp"), *holder)[1]


@pytest.mark.parametrize(("available_mib", "result"), [(255, WARNING), (256, OK)])
def test_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, available_mib: int, result: int) -> None:
    monkeypatch.setattr(system, "_PROC", tmp_path)
    (tmp_path / "meminfo").write_text(f"MemTotal: 2097152 kB\nMemAvailable: {available_mib * 1024} kB\n")
    (found,) = check_list("n1", examine(Machine(Config(), False), [Check.SUBJECT_MEMORY])).checks
    assert found.result == result and f"{available_mib} MiB of 2.0 GiB" in found.finding


@pytest.mark.parametrize(("is_manager", "result"), [(False, FAILURE), (True, WARNING)])
def test_missing_programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_manager: bool, result: int) -> None:
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    (tmp_path / "nft").symlink_to("/bin/sh")
    (found,) = check_list("n1", examine(Machine(Config(), is_manager), [Check.SUBJECT_PROGRAMS])).checks
    assert (found.result, found.remedy) == (result, "apt-get install -y iptables conntrack iproute2")
