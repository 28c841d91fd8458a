"""Database ports and internal networks are closed, and an upgrade closes nothing that runs."""

import json
from pathlib import Path

import pytest
import yaml
from swarm_api.releases import RELEASE
from swarm_api.spec.port_reach import DATABASE_PORTS
from swarm_api.types_pb2 import PortConfig
from swarm_manager.core.dispatch.ports import port_assignment

from tests.unit.previous_release import set_cluster_version

ROUTE = {"x-routes": ["shop.test"]}


def up(project, command="up", **db):
    file = {"name": "shop", "services": {"db": {"image": "web:1", **db}}, "networks": {"back": {"internal": True}}}
    Path("compose.yaml").write_text(yaml.safe_dump(file))
    return project.do(command)


def deploy_before_upgrade(project, **db):
    set_cluster_version(project.cluster)
    assert up(project, **db).code == 0
    assert still_open(project) == []
    set_cluster_version(project.cluster, RELEASE)


def still_open(project):
    problems = json.loads(project.do("status --format json").out).get("problems", [])
    return [problem["remedy"]["cli"] for problem in problems if problem["kind"] == "still_open"]


def opened(project, name="shop_db"):
    """Return the addresses by port that nodes are told to open, or to have their engines bind."""
    view = project.cluster.snapshot
    assigned = (port_assignment(view, "ingress", key).port for key in view.published)
    of_tasks = (port for task in project.cluster.running(name) for port in task.endpoint.ports)
    bound = (port for port in of_tasks if port.publish_mode == PortConfig.PUBLISH_MODE_HOST)
    return {port.published_port: port.host_ip or "all" for port in (*assigned, *bound)}


def ways_out(project):
    """Say for each task whether it may open connections through ingress."""
    ingress = project.cluster.snapshot.ingress_network()
    return [
        any(ingress and joined.network_id == ingress.id and not joined.inbound_only for joined in task.networks)
        for task in project.cluster.running("shop_db")
    ]


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        ("5432:5432", {5432: "127.0.0.1"}),
        ("15432:5432", {15432: "127.0.0.1"}),
        ("11211:11211/udp", {11211: "127.0.0.1"}),
        ("6379-6380:6379-6380", {6379: "127.0.0.1", 6380: "all"}),
        ({"target": 3306, "published": 3306, "mode": "host"}, {3306: "127.0.0.1"}),
        ("0.0.0.0:5432:5432", {5432: "all"}),
        ("[::]:5432:5432", {5432: "all"}),
        ({"target": 3306, "published": 3306, "mode": "host", "host_ip": "0.0.0.0"}, {3306: "all"}),
        ("5432:80", {5432: "all"}),
        ("5432", {30000: "all"}),
    ],
)
def test_a_fixed_database_port_needs_an_address_to_be_open(empty, port, expected):
    assert up(empty, ports=[port]).code == 0
    assert opened(empty) == expected
    version = empty.cluster.service("shop_db").spec_version
    assert up(empty, ports=[port]).code == 0
    assert empty.cluster.service("shop_db").spec_version == version
    assert still_open(empty) == []


def test_up_says_how_to_open_the_port_and_then_where_it_is_open(empty):
    assert 'write "0.0.0.0:5432:5432"' in up(empty, ports=["5432:5432"]).out
    said = up(empty, ports=["0.0.0.0:5432:5432"]).err
    address = empty.cluster.node("n1").status.address
    assert f"{address}:5432->5432/tcp (a database's port, open to all who reach the nodes)" in said


@pytest.mark.parametrize(
    ("first", "later", "expected"),
    [("5432:5432", "0.0.0.0:5432:5432", "all"), ("0.0.0.0:5432:5432", "5432:5432", "127.0.0.1")],
)
def test_an_override_file_decides_whether_the_port_is_open(empty, first, later, expected):
    Path("compose.override.yaml").write_text(yaml.safe_dump({"services": {"db": {"ports": [later]}}}))
    assert up(empty, ports=[first]).code == 0
    assert opened(empty) == {5432: expected}


@pytest.mark.parametrize("command", ["stack rollback shop", "service rollback shop_db"])
def test_a_rollback_says_that_the_earlier_version_opens_the_port(empty, command):
    up(empty, image="web:0", ports=["0.0.0.0:5432:5432"])
    up(empty, ports=["127.0.0.1:5432:5432"])
    done = empty.do(command)
    assert opened(empty) == {5432: "all"}
    assert "is open again to all who reach a node" in done.out + done.err


def test_an_open_port_never_closes_because_its_address_is_left_out(empty):
    """A client of 0.7 leaves out 0.0.0.0."""
    up(empty, ports=["0.0.0.0:5432:5432"])
    assert '"127.0.0.1:5432:5432"' in up(empty, ports=["5432:5432"]).err
    renamed = {"name": "shop", "services": {"store": {"image": "web:1", "ports": ["5432:5432"]}}}
    Path("compose.yaml").write_text(yaml.safe_dump(renamed))
    assert "nothing was changed" in empty.do("up --remove-orphans").err
    assert opened(empty) == {5432: "all"}


@pytest.mark.parametrize("port", ["5432:5432", "mode=host,published=5432,target=5432"])
def test_the_advised_command_opens_the_port_of_a_service(empty, port):
    said = empty.do(f"service create --name db -p {port} web:1").err
    assert opened(empty, "db") == {5432: "127.0.0.1"}
    assert empty.do(said.partition("run 'swarm-cli ")[2].partition("'")[0]).code == 0
    assert empty.do("service update --image web:2 db").code == 0
    assert opened(empty, "db") == {5432: "all"}


@pytest.mark.parametrize(("address", "expected"), [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", "all")])
def test_a_port_from_before_the_upgrade_stays_open_until_it_names_an_address(empty, address, expected):
    set_cluster_version(empty.cluster)
    up(empty, ports=["5432:5432"], image="web:0")
    deploy_before_upgrade(empty, ports=["5432:5432"])
    line = f'"{address}:5432:5432"'
    assert line in still_open(empty)[0]
    for refused in (empty.do("up"), empty.do("service update --image web:2 shop_db")):
        assert (refused.code, line in refused.err) == (1, True)
    commands = ["scale db=2", "service update --replicas 1 shop_db", "restart", "stop", "start"]
    for command in (*commands, "stack rollback shop", "service rollback shop_db"):
        done = empty.do(command)
        assert (done.code, opened(empty)) == (0, {5432: "all"}), (command, done.err)
    assert "nothing was changed" not in empty.do("run -d db").err
    assert up(empty, ports=[line.strip('"')]).code == 0
    assert (opened(empty), still_open(empty)) == ({5432: expected}, [])


@pytest.mark.parametrize("command", ["stack rollback shop", "service rollback shop_db"])
@pytest.mark.parametrize(("networks", "expected"), [(["default"], {5432: "127.0.0.1"}), (["back"], {})])
def test_a_rollback_opens_nothing_that_was_closed(empty, command, networks, expected):
    for image in ("web:0", "web:1"):
        up(empty, image=image, ports=["5432:5432"], networks=networks)
    assert empty.do(command).code == 0
    assert (opened(empty), still_open(empty)) == (expected, [])


@pytest.mark.parametrize("command", ["stack rollback shop", "service rollback shop_db"])
@pytest.mark.parametrize(
    ("chosen", "expected"), [(["127.0.0.1:5432:5432"], "127.0.0.1"), ([], "127.0.0.1"), (["0.0.0.0:5432:5432"], "all")]
)
def test_a_rollback_to_before_the_upgrade_neither_opens_nor_closes_a_database(empty, command, chosen, expected):
    deploy_before_upgrade(empty, image="web:0", ports=["5432:5432"])
    assert up(empty, ports=chosen).code == 0
    done = empty.do(command)
    assert (done.code, opened(empty)) == (0, {5432: expected})
    assert ("answers only on 127.0.0.1" in done.out + done.err) == (expected != "all")
    assert [task.spec.container.image.partition("@")[0] for task in empty.cluster.running("shop_db")] == ["web:0"]


@pytest.mark.parametrize("command", ["stack rollback shop", "service rollback shop_db"])
@pytest.mark.parametrize(
    ("chosen", "expected"),
    [({"networks": ["back"]}, {}), ({"networks": ["back", "default"], "ports": ["8080:80"]}, {8080: "all"})],
)
def test_a_rollback_to_before_the_upgrade_neither_opens_nor_closes_an_internal_service(
    empty, command, chosen, expected
):
    deploy_before_upgrade(empty, image="web:0", ports=["8080:80"], networks=["back"])
    assert up(empty, **chosen).code == 0
    done = empty.do(command)
    assert (done.code, opened(empty), ways_out(empty)) == (0, expected, [bool(expected)])
    assert ("publishes no ports" in done.out + done.err) == (not expected)


def test_status_names_each_open_database_port(empty):
    deploy_before_upgrade(empty, ports=["5432:5432", "6379:6379"])
    said = " ".join(empty.do("status").out.split())
    assert "Port 5432/tcp of shop_db" in said
    assert "the same holds for 6379/tcp" in said


def test_naming_the_address_of_an_open_host_port_restarts_no_database(empty):
    port = {"target": 5432, "published": 5432, "mode": "host"}
    deploy_before_upgrade(empty, ports=[port])
    (before,) = empty.cluster.running("shop_db")
    assert up(empty, ports=[port | {"host_ip": "0.0.0.0"}]).code == 0
    assert [task.id for task in empty.cluster.running("shop_db")] == [before.id]


@pytest.mark.parametrize("port", ["8080:80", {"target": 80, "published": 8080, "mode": "host"}])
def test_a_service_with_only_internal_networks_publishes_nothing(empty, port):
    assert up(empty, ports=[port], networks=["back"]).out.count("publishes no ports") == 1
    assert (opened(empty), ways_out(empty)) == ({}, [False])
    assert "8080" not in empty.do("service ls").out + empty.do("ps").out
    assert up(empty, ports=[port], networks=["back", "default"]).code == 0
    assert opened(empty) == {8080: "all"}
    assert up(empty, ports=[port], networks=["back"]).code == 0
    assert opened(empty) == {}


def test_its_routes_lead_in_but_not_out(empty):
    assert up(empty, networks=["back"], **ROUTE).code == 0
    (task,) = empty.cluster.running("shop_db")
    assert [joined.inbound_only for joined in task.networks] == [False, True]


def test_its_ports_from_before_the_upgrade_stay_until_they_are_removed(empty):
    deploy_before_upgrade(empty, ports=["8080:80"], networks=["back"])
    assert "remove its ports" in still_open(empty)[0]
    assert "remove its ports" in empty.do("up").err
    assert empty.do("scale db=2").code == 0
    assert (opened(empty), ways_out(empty)) == ({8080: "all"}, [True, True])
    assert up(empty, networks=["back"], deploy={"replicas": 2}).code == 0
    assert (opened(empty), ways_out(empty), still_open(empty)) == ({}, [False, False], [])


def test_its_way_out_from_before_the_upgrade_stays_until_an_update_is_forced(empty):
    deploy_before_upgrade(empty, networks=["back"], **ROUTE)
    command = "service update --force shop_db"
    assert command in still_open(empty)[0]
    assert command in empty.do("up").err
    for harmless in ("scale db=2", "restart"):
        assert (empty.do(harmless).code, ways_out(empty)) == (0, [True, True])
    assert empty.do(command).code == 0
    assert (ways_out(empty), still_open(empty)) == ([False, False], [])
    assert empty.do("up").code == 0


def test_binds_are_limited_from_the_end_of_the_upgrade(empty):
    deploy_before_upgrade(empty)
    empty.do("scale db=2")
    assert sorted(task.binds_own_names for task in empty.cluster.running("shop_db")) == [False, True]


def test_the_manual_lists_the_database_ports():
    manual = Path(__file__).parents[4] / "docs/reference/networks.md"
    assert ", ".join(f"{port} ({name})" for port, name in DATABASE_PORTS.items()) in " ".join(
        manual.read_text().split()
    )
