"""How `up` ends: where the published ports answer, those that lead nowhere, and when schedules run."""

import sys
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
import yaml
from swarm_api.control_pb2 import PortAddress
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import PortConfig
from swarm_cli.actions.show_ports import Entrance, port_lines
from swarm_manager.core.orchestrate.readiness.silent_ports import silent_ports_note

CLOUD = Entrance("id1", "shop.example")
HOST = {"publish_mode": PortConfig.PUBLISH_MODE_HOST}


def on(node, published=8080, target=80, *, also=(), **settings):
    port = PortConfig(published_port=published, target_port=target, **settings)
    address = port.host_ip or f"10.0.0.{node}"
    return PortAddress(port=port, address=address, node=f"n{node}", node_ids=[f"id{one}" for one in (node, *also)])


def up(project, flags="", **web):
    Path("compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": {"web": {"image": "web:1", **web}}}))
    return project.do(f"up {flags}")


@pytest.mark.parametrize(
    ("ports", "line"),
    [
        ([on(2)], "shop.example:8080->80/tcp"),
        ([on(2, protocol=PortConfig.PROTOCOL_UDP)], "shop.example:8080->80/udp"),
        ([on(2), on(2, 8081, 81), on(2, 8082, 82)], "shop.example:8080-8082->80-82/tcp"),
        ([on(2, host_ip="127.0.0.1")], "127.0.0.1:8080->80/tcp (only for programs on the nodes)"),
        ([on(1, **HOST)], "shop.example:8080->80/tcp (on n1)"),
        ([on(2, **HOST)], "10.0.0.2:8080->80/tcp (on n2)"),
        ([on(1, host_ip="0.0.0.0", **HOST)], "shop.example:8080->80/tcp (on n1)"),
        ([on(1, host_ip="fd00::1", **HOST)], "[fd00::1]:8080->80/tcp (on n1)"),
        ([on(2, host_ip="127.0.0.1", **HOST)], "127.0.0.1:8080->80/tcp (only for programs on n2)"),
        ([on(2, local=PortConfig.LOCAL_ONLY)], "10.0.0.2:8080->80/tcp (on nodes with a task)"),
        ([on(2, also=[1], local=PortConfig.LOCAL_ONLY)], "shop.example:8080->80/tcp (on nodes with a task)"),
    ],
)
def test_a_port_has_the_address_that_serves_this_client(ports, line):
    assert port_lines("web", ports, CLOUD) == [f"web: {line}"]


@pytest.mark.parametrize(
    ("address", "host"),
    [
        ("shop.example:2377", "shop.example"),
        ("[2001:db8::1]:2377", "[2001:db8::1]"),
        ("unix:/run/manager.sock", "10.0.0.2"),
        ("localhost:2377", "10.0.0.2"),
        ("127.0.0.1:4000", "10.0.0.2"),
        ("[::1]:2377", "10.0.0.2"),
    ],
)
def test_a_socket_or_a_tunnel_to_the_manager_leads_to_no_other_port(address, host):
    assert port_lines("web", [on(2)], Entrance.at(address, "id1")) == [f"web: {host}:8080->80/tcp"]


def test_of_many_nodes_the_clients_own_comes_first():
    lines = port_lines("web", [on(node, **HOST) for node in range(20, 0, -1)], CLOUD)
    assert lines[0] == "web: shop.example:8080->80/tcp (on n1)"
    assert lines[5:] == ["web: 'swarm-cli service port web' lists the rest"]


def test_up_ends_with_the_port_and_leaves_standard_output_alone(empty):
    done = up(empty, ports=["8080:80"])
    address = empty.cluster.snapshot.nodes["n1"].status.address
    assert done.err.splitlines()[-1] == f"shop_web: {address}:8080->80/tcp"
    assert "8080" not in done.out


@pytest.mark.parametrize("flags", ["-q", "--format json"])
def test_quiet_forms_name_no_port(empty, flags):
    assert up(empty, flags, ports=["8080:81"]).err == ""


def test_ps_names_the_ports_only_on_a_terminal(shop, monkeypatch):
    assert shop.do("ps").err == ""
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert ":8080->80/tcp" in shop.do("ps").err
    assert shop.do("ps -q").err == ""


def test_up_notes_a_port_that_leads_nowhere(empty):
    done = up(empty, ports=["8080:81"])
    assert done.code == 0
    assert "Note: So far shop_web listens on port 80, but not on the published target 81." in done.err


def listening(**sockets):
    task = Task()
    task.status.container.sockets.MergeFrom(type(task.status.container.sockets)(**sockets))
    return task


@pytest.mark.parametrize(
    ("tasks", "note"),
    [
        ([listening(decide=True)], "web does not listen on port 80 yet; it may still be starting."),
        ([listening(ports=[90])], "So far web listens on port 90, but not on the published target 80."),
        ([listening(loopback_ports=[80])], "web listens on port 80 only at a loopback address"),
        ([listening(decide=True), listening(ports=[80])], ""),
        ([listening(decide=True), listening()], ""),
        ([listening(ports=range(40000, 40016))], ""),
        ([], ""),
    ],
)
def test_the_note_says_only_what_the_nodes_have_seen(tasks, note):
    said = silent_ports_note("web", [on(1).port], tasks)
    assert said.startswith(note) if note else said == ""


def test_nothing_is_known_of_udp():
    assert silent_ports_note("web", [on(1, protocol=PortConfig.PROTOCOL_UDP).port], [listening(decide=True)]) == ""


@pytest.mark.parametrize("zone", ["UTC", "Asia/Tokyo"])
def test_up_gives_the_next_run_in_the_zone_of_the_schedule(empty, zone):
    done = up(empty, deploy={"mode": "replicated-job", "x-schedule": {"expression": "30 3 * * *", "time_zone": zone}})
    when = datetime.fromtimestamp(empty.cluster.service("shop_web").schedule_status.next_run_at.seconds, ZoneInfo(zone))
    assert done.err.splitlines()[-1] == f"shop_web: next run {when:%Y-%m-%d} 03:30:00 {zone}"
