"""Findings for states that the testbed's hosts do not have."""

import json
import os
import platform
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from socketserver import StreamRequestHandler, UnixStreamServer

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.checks import check_list, clock_ahead_s
from swarm_api.doctor_pb2 import Check, ClusterFacts
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_api.node_doctor_pb2 import Prober
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import InitRequest, JoinRequest
from swarm_api.releases import RELEASE, VERSION
from swarm_api.security.identity import ROLE_WORKER
from swarm_api.trace_pb2 import Probe
from swarm_worker.config import Config
from swarm_worker.doctor import system
from swarm_worker.doctor.catalogue import examine, kernel_error
from swarm_worker.doctor.distance import about_distance
from swarm_worker.doctor.engine import engine_findings
from swarm_worker.doctor.findings import Machine, Port
from swarm_worker.doctor.network import about_holder, ports, reachable
from swarm_worker.doctor.system import clock_difference
from swarm_worker.errors import JoinError
from swarm_worker.net.kernel import commands, local_node
from swarm_worker.net.kernel.commands import ENVIRONMENT
from swarm_worker.node.addresses import complete_addresses
from swarm_worker.node.checkup import about_certificate, check_this_machine
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.preflight import machine_at
from swarm_worker.node.storage import NodeStore

from tests.ports import free_ports
from tests.unit.worker.fake_ca import CLUSTER, FakeCa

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
        ({"ServerVersion": "20.10.24+dfsg1"}, WARNING),
        ({"ServerVersion": "23.0.0"}, OK),
        ({"FirewallBackend": {"Driver": "nftables"}}, WARNING),
        ({"DockerRootDir": "/var/lib/docker"}, OK),
        ({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}, WARNING),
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
    assert found.result == result and f"{available_mib} MiB of 2 GiB" in found.finding


@pytest.mark.parametrize(("is_manager", "result"), [(False, FAILURE), (True, WARNING)])
def test_missing_programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_manager: bool, result: int) -> None:
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    (tmp_path / "nft").symlink_to("/bin/sh")
    (found,) = check_list("n1", examine(Machine(Config(), is_manager), [Check.SUBJECT_PROGRAMS])).checks
    assert (found.result, found.remedy) == (result, "apt-get install -y iptables iproute2")


@pytest.mark.parametrize(("version", "warnings"), [("2.6.12-1+deb12u1", 1), ("3.0.11-1", 0)])
def test_a_haproxy_that_hides_a_cut_answer(tmp_path, monkeypatch, version, warnings):
    (tmp_path / "haproxy").write_text(f"#!/bin/sh\necho HAProxy version {version}\n")
    (tmp_path / "haproxy").chmod(0o755)
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    found = system.programs(Machine(Config(), False, cluster=ClusterFacts(proxy_ports=[80])))
    assert [check.result for check in found if "HAProxy 2.6" in check.finding] == [WARNING] * warnings


def test_an_engine_without_git(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    for program in ("nft", "iptables", "ip", "dockerd"):
        (tmp_path / program).symlink_to("/bin/sh")
    (found,) = check_list("n1", examine(Machine(Config(), False), [Check.SUBJECT_PROGRAMS])).checks
    assert (found.result, found.remedy) == (WARNING, "apt-get install -y git")


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine's root. br_netfilter is built in, nf_conntrack is loaded, and modprobe finds nothing."""
    for folder in ("proc/sys/net/bridge", "sys/module/nf_conntrack", "bin", "etc"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "proc/sys/net/bridge/bridge-nf-call-iptables").write_text("0")
    (tmp_path / "bin/modprobe").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "bin/modprobe").chmod(0o755)
    monkeypatch.setattr(system, "_PROC", tmp_path / "proc")
    monkeypatch.setattr(system, "_MODULE_FILES", tmp_path / "lib/modules")
    monkeypatch.setattr(commands, "_LOADED_MODULES", tmp_path / "sys/module")
    monkeypatch.setattr(platform, "release", lambda: "6.1")
    monkeypatch.setitem(ENVIRONMENT, "PATH", f"{tmp_path}/bin:/bin")
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path))
    return tmp_path


@contextmanager
def machine_with_engine(folder: Path, info: Mapping[str, object]) -> Iterator[Machine]:
    """Its engine gives this answer to every request, and lists its `Listed` containers."""

    class Engine(StreamRequestHandler):
        def handle(self) -> None:
            is_listing = b"/containers/json" in self.rfile.readline()
            while self.rfile.readline().strip():
                continue
            body = json.dumps(info.get("Listed", []) if is_listing else {"ApiVersion": "1.41", **info}).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    with UnixStreamServer(str(folder / "engine"), Engine) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield Machine(Config(docker_host=f"unix://{folder}/engine"), False)
        finally:
            server.shutdown()


def only(subject: "Check.Subject.ValueType", machine: Machine) -> Check:
    (found,) = check_list("n1", examine(machine, [subject])).checks
    return found


@pytest.mark.parametrize("options", [{}, {"max-size": "10m"}])
def test_a_container_whose_log_never_rotates_is_named(tmp_path: Path, options: dict[str, str]) -> None:
    answer = {
        "ServerVersion": "28.2.2",
        "LiveRestoreEnabled": True,
        "Listed": [{"Id": "c", "Labels": {"swarm.service.name": "shop_db"}}],
        "HostConfig": {"LogConfig": {"Type": "json-file", "Config": options}},
    }
    with machine_with_engine(tmp_path, answer) as machine:
        assert ("shop_db grow without a limit" in only(Check.SUBJECT_ENGINE, machine).finding) == (not options)


@pytest.mark.parametrize(
    ("file", "text", "remedy"),
    [
        ("etc/os-release", "ID=debian", "apt-get install -y --reinstall linux-image-6.1"),
        ("etc/os-release", "ID=ubuntu", "apt-get install -y linux-modules-extra-6.1"),
        ("bin/dnf", "", "dnf install -y kernel-modules-6.1 kernel-modules-extra-6.1"),
    ],
)
def test_a_missing_module_fails_and_names_its_package(kernel: Path, file: str, text: str, remedy: str) -> None:
    (kernel / "lib/modules/6.1").mkdir(parents=True)
    (kernel / file).write_text(text)
    found = only(Check.SUBJECT_MODULES, Machine(Config(), False))
    assert (found.result, found.remedy) == (FAILURE, remedy) and "need vxlan, which" in found.finding


def test_a_module_that_a_container_cannot_see_warns_until_it_can_be_loaded(kernel: Path) -> None:
    found = only(Check.SUBJECT_MODULES, Machine(Config(), False))
    assert (found.result, found.remedy) == (WARNING, "modprobe -a vxlan")
    (kernel / "bin/modprobe").write_text("#!/bin/sh\n")
    assert only(Check.SUBJECT_MODULES, Machine(Config(), False)).result == OK


def test_a_container_fails_until_its_machine_has_loaded_br_netfilter(kernel: Path) -> None:
    assert kernel_error() == ""
    (kernel / "proc/sys/net/bridge/bridge-nf-call-iptables").unlink()
    found = only(Check.SUBJECT_MODULES, Machine(Config(), False))
    assert (found.result, found.remedy) == (FAILURE, "modprobe br_netfilter")
    assert kernel_error() == f"{found.finding} Run `modprobe br_netfilter`."


def test_only_a_local_node_goes_without_rules_for_bridges_and_then_without_raw_sockets(
    kernel: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusal = "/dev/stdin:3:1-5: Error: Could not process rule: No such file or directory"
    (kernel / "bin/nft").write_text(f"#!/bin/sh\nif grep 'table bridge'; then echo '{refusal}' >&2; exit 1; fi\n")
    (kernel / "bin/nft").chmod(0o755)
    monkeypatch.setattr(local_node, "_MARK", kernel / "mark")
    assert "refuses the rules for bridges" in kernel_error()
    assert local_node.dropped_capabilities(["MKNOD"]) == ["MKNOD"]
    (kernel / "mark").touch()
    assert kernel_error() == ""
    assert local_node.dropped_capabilities(["MKNOD"]) == ["MKNOD", "NET_RAW"]


@pytest.mark.parametrize(
    ("lacks", "result", "words"),
    [("", OK, "v2 can limit"), ("MemoryLimit", WARNING, "for memory do"), ("CpuCfsQuota", WARNING, "for cpu do")],
)
def test_cgroups(tmp_path: Path, lacks: str, result: int, words: str) -> None:
    info = {"CgroupVersion": "2", "MemoryLimit": True, "CpuCfsQuota": True, "PidsLimit": True, lacks: False}
    with machine_with_engine(tmp_path, info) as machine:
        found = only(Check.SUBJECT_CGROUPS, machine)
    assert found.result == result and words in found.finding


@pytest.mark.parametrize(("state", "warns"), [("active", True), ("inactive", False)])
def test_docker_swarm_is_in_the_way(tmp_path: Path, state: str, warns: bool) -> None:
    with machine_with_engine(tmp_path, {"Swarm": {"LocalNodeState": state}}) as machine:
        found = examine(machine, [Check.SUBJECT_ORCHESTRATORS])
    assert ((WARNING, "docker swarm leave --force") in [(one.result, one.remedy) for one in found]) == warns


@pytest.mark.parametrize(("slow", "is_manager", "result"), [(3, True, WARNING), (3, False, OK), (2, True, OK)])
def test_a_disk_that_is_mostly_slow_warns_on_a_manager(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slow: int, is_manager: bool, result: int
) -> None:
    syncs_s: list[float] = []
    monkeypatch.setattr(os, "fdatasync", lambda _: syncs_s.append(0.06 if len(syncs_s) < slow else 0.001))
    monkeypatch.setattr(time, "monotonic", lambda: sum(syncs_s))
    found = only(Check.SUBJECT_FSYNC, Machine(Config(state_dir=tmp_path / "new"), is_manager))
    assert found.result == result and ("60.0 ms" in found.finding) == (slow == 3)
    assert not list(tmp_path.iterdir())


def node_of_age(folder: Path, days: int) -> NodeStore:
    """A worker with a certificate for 90 days."""
    store = NodeStore(folder)
    FakeCa().credentials("n1", ROLE_WORKER, timedelta(days=days)).save(store.node_dir)
    store.save_node(NodeFile("n1", CLUSTER, ROLE_WORKER, "10.0.0.7:2377"))
    return store


@pytest.mark.parametrize(
    ("days", "result", "words"),
    [
        (0, OK, "Valid until"),
        (75, OK, "Valid until"),
        (85, WARNING, "was not renewed"),
        (91, FAILURE, "swarm-cli rejoin"),
        (-1, FAILURE, "clock is behind"),
    ],
)
def test_certificates(tmp_path: Path, days: int, result: int, words: str) -> None:
    identity = NodeIdentity.load(node_of_age(tmp_path, days))
    assert identity is not None
    found = about_certificate(identity, is_alone=True)
    assert found.result == result and words in found.finding


async def test_a_damaged_certificate_fails(tmp_path: Path) -> None:
    (node_of_age(tmp_path, 0).node_dir / "node.crt").write_text("damaged")
    checks = (await check_this_machine(Config(state_dir=tmp_path), JoinRequest())).checks
    assert [one.result for one in checks if one.subject == Check.SUBJECT_CERTIFICATE] == [FAILURE]


def test_a_taken_web_port_keeps_no_manager_out() -> None:
    api_port, _, web_port = free_ports(3)
    machine = Machine(Config(), True, listen_address=f"127.0.0.1:{api_port}", cluster=ClusterFacts(web_port=web_port))
    with socket.create_server(("127.0.0.1", web_port)):
        (taken,) = [check for check in ports(machine) if f"{web_port}/tcp is taken" in check.finding]
    assert taken.result == WARNING
    assert "--web-port" in taken.finding


@pytest.mark.parametrize(
    ("nodes", "most", "warns"), [(500, 1024, True), (40, 1024, False), (500, 65536, False), (500, 0, False)]
)
def test_the_default_table_of_neighbours_is_too_small_for_500_nodes(nodes: int, most: int, warns: bool) -> None:
    assert any("gc_thresh3" in check.remedy for check in system.about_neighbours(nodes, most)) == warns


@pytest.mark.parametrize(
    ("round_trip_s", "is_manager", "warns"),
    [(0.16, True, False), (0.4, True, True), (0.4, False, False), (0.8, False, True)],
)
def test_a_round_trip_near_the_bound_is_named(round_trip_s: float, is_manager: bool, warns: bool) -> None:
    assert bool(list(about_distance("10.0.0.1:2377", round_trip_s, is_manager=is_manager))) == warns


@pytest.mark.parametrize(("problem", "expected"), [("The journal is damaged.", []), ("", ["Nothing listens"])])
def test_no_firewall_is_blamed_for_a_manager_that_does_not_run(problem: str, expected: list[str]) -> None:
    port = free_ports(2)[0]
    machine = Machine(
        Config(),
        is_manager=True,
        is_node=True,
        manager_problem=problem,
        advertise_address=f"127.0.0.1:{port}",
        cluster=ClusterFacts(),
        probers=[Prober(name="n1", connections={port: Probe.CONNECTION_REFUSED})],
    )
    assert [check.finding.partition(" on ")[0] for check in reachable(machine)] == expected


def test_a_machine_is_checked_at_the_addresses_that_were_given() -> None:
    at = JoinRequest(advertise_address="10.0.0.1:2377", listen_address="10.0.0.2:2377", data_path_address="10.0.0.3")
    machine = machine_at(Config(), at, is_manager=True)
    assert machine.address == "10.0.0.1"
    assert machine.manager_listens_at[0] == ("10.0.0.2", 2377)
    assert machine.overlay_address == "10.0.0.3"
