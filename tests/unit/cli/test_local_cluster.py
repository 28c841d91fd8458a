"""The decisions of `cluster local`. `scripts/soak local` runs it."""

from ipaddress import IPv4Interface, IPv4Network, ip_address

import pytest
from swarm_api.client import Client, access
from swarm_api.control_pb2 import PortAddress
from swarm_api.defaults import NO_BRIDGE_RULES_MARK
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.types_pb2 import PortConfig
from swarm_cli.actions.show_ports import Entrance, address_for_user
from swarm_cli.errors import CliError
from swarm_cli.local import contexts
from swarm_cli.local_cluster import CONTEXT, nodes, own_context, plan
from swarm_cli.local_cluster.engine import Engine
from swarm_cli.local_cluster.ports import MAX_PORTS, sort_ports
from swarm_cli.packaging.deb import DEPENDS
from swarm_cli.session import Session

from tests.ports import free_port
from tests.unit.api.conftest import Authority
from tests.unit.served_cluster import Server

ENGINE = Engine("unix:///nowhere/docker.sock")
CREDENTIALS = access.Credentials(b"ca", b"certificate", b"key")
MANAGERS = ("127.0.0.1:23770",)
UDP = PortConfig.PROTOCOL_UDP


@pytest.fixture(autouse=True)
def _no_other_cluster(tmp_path, monkeypatch):
    for name in ("XDG_CONFIG_HOME", "RAFTSWARM_STATE_DIR", "RAFTSWARM_RUN_DIR"):
        monkeypatch.setenv(name, str(tmp_path))
    for name in ("SWARM_CONTEXT", "SWARM_TOKEN", "SWARM_MANAGERS"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize("subnet", ["172.18.0.0/16", "192.168.16.0/20", "10.9.8.0/24"])
def test_nodes_forwarders_and_inner_containers_share_no_address(subnet):
    addresses = plan.Addresses(IPv4Network(subnet))
    for node in map(ip_address, addresses.nodes.values()):
        assert node in addresses.network
        assert node not in addresses.for_forwarders
    assert addresses.for_forwarders.num_addresses > MAX_PORTS + 4
    assert not IPv4Interface(addresses.inner_bridge).network.overlaps(addresses.network)


@pytest.mark.parametrize(
    ("component", "system", "options", "refusal"),
    [
        ("Engine", "linux", ["name=seccomp,profile=builtin", "name=cgroupns"], ""),
        ("Engine", "linux", ["name=seccomp,profile=builtin", "name=rootless"], "is rootless"),
        ("Podman Engine", "linux", [], "is Podman"),
        ("Raftswarm", "linux", [], "is the Docker API of a Raftswarm cluster"),
        ("Engine", "windows", [], "does not run Linux containers"),
    ],
)
def test_engines_that_are_refused(component, system, options, refusal):
    assert plan.engine_refusal({"Os": system, "Components": [{"Name": component}]}, options) == refusal


@pytest.mark.parametrize("host", ["ssh://admin@server.invalid", "tcp://server.invalid:2376"])
def test_a_remote_engine_is_refused_before_it_is_asked(host, tmp_path, monkeypatch):
    docker = tmp_path / "docker"
    docker.write_text(f'#!/bin/sh\necho "$1" >>{tmp_path}/calls\necho {host}\n')
    docker.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CliError, match="may be on another machine"):
        Engine.find()
    assert (tmp_path / "calls").read_text().split() == ["--version", "context"]


def test_another_port_resembles_the_taken_one_and_is_not_wanted_itself():
    assert plan.local_ports_for(8080, {8080, 28081})[:3] == [8080, 28080, 28082]


def test_only_tcp_that_a_forwarder_can_reach_is_passed_on_and_the_rest_is_named():
    ports = [
        PortConfig(published_port=53),
        PortConfig(published_port=53, protocol=UDP),
        PortConfig(published_port=80, host_ip="0.0.0.0"),
        PortConfig(published_port=5432, host_ip="127.0.0.1"),
        PortConfig(published_port=5433, host_ip="127.0.0.1", publish_mode=PortConfig.PUBLISH_MODE_HOST),
        PortConfig(published_port=5434, host_ip="192.0.2.1"),
        PortConfig(target_port=9000),
    ]
    passed, others = sort_ports(ports * 2)
    assert list(passed) == [53, 80, 5432]
    assert others == ["53/udp", "127.0.0.1:5433/tcp", "192.0.2.1:5434/tcp"]


def test_ports_beyond_the_limit_are_named():
    ports = [PortConfig(published_port=number) for number in range(1, MAX_PORTS + 2)]
    assert sort_ports(ports * 2)[1] == [f"{MAX_PORTS + 1}/tcp"]


@pytest.mark.parametrize(
    ("port", "address"),
    [
        (PortConfig(published_port=53), ("127.0.0.1", 20053)),
        (PortConfig(published_port=53, protocol=UDP), ("172.18.0.2", 53)),
        (PortConfig(published_port=54), ("172.18.0.2", 54)),
    ],
)
def test_a_port_is_shown_at_its_forwarder(port, address):
    assert address_for_user(PortAddress(port=port, address="172.18.0.2"), Entrance("", "", {53: 20053})) == address


def test_a_proxy_is_passed_on_with_exceptions_for_the_cluster():
    given = {"https_proxy": "http://proxy.example:3128", "HTTP_PROXY": "localhost:3128", "no_proxy": ".example"}
    variables, left_out = plan.proxy_variables(given)
    exceptions = ".example,localhost,127.0.0.1,172.18.0.0/16,n1,n2,n3"
    expected = {"https_proxy": "http://proxy.example:3128", "NO_PROXY": exceptions, "no_proxy": exceptions}
    assert plan.for_nodes(variables, plan.Addresses(IPv4Network("172.18.0.0/16"))) == expected
    assert left_out == ["HTTP_PROXY"]


def make_own_context():
    own_context.store(own_context.claim(ENGINE), MANAGERS, CREDENTIALS)


def test_the_earlier_context_comes_back_also_after_a_second_start():
    contexts.store(access.context("production"), ("10.0.0.1:2377",), CREDENTIALS)
    contexts.choose(access.context("production"))
    make_own_context()
    make_own_context()
    own_context.remove(own_context.record())
    assert access.current_context() == "production"


def test_a_context_that_the_user_has_chosen_since_stays():
    make_own_context()
    contexts.choose(access.context("staging"))
    own_context.remove(own_context.record())
    assert access.current_context() == "staging"


def test_the_context_is_foreign_once_it_leads_elsewhere():
    make_own_context()
    contexts.store(access.context(CONTEXT), ("10.0.0.1:2377",), CREDENTIALS)
    with pytest.raises(CliError, match="is not that of a local cluster"):
        own_context.claim(ENGINE)


def test_the_cluster_of_another_engine_is_not_forgotten():
    make_own_context()
    with pytest.raises(CliError, match="is on the engine at unix:///nowhere"):
        own_context.record_on(Engine("unix:///other.sock"))


@pytest.mark.parametrize("variable", ["SWARM_CONTEXT", "SWARM_TOKEN", "SWARM_MANAGERS"])
def test_a_variable_that_outranks_the_context_is_named(variable, monkeypatch, capsys):
    make_own_context()
    monkeypatch.setenv(variable, "other")
    own_context.warn_if_outranked(Session())
    assert f"{variable} is set" in capsys.readouterr().err


@pytest.mark.parametrize("is_manager", [True, False])
def test_a_manager_that_outranks_the_context_is_named(is_manager, tmp_path, capsys):
    make_own_context()
    if is_manager:
        (tmp_path / "manager.sock").touch()
    own_context.warn_if_outranked(Session())
    assert ("This machine is a manager" in capsys.readouterr().err) == is_manager


def test_the_first_step_of_the_image_installs_what_the_package_needs():
    assert set(DEPENDS) - set(nodes.DOCKERFILE.read_text().split()) == {"libstdc++6", "mount"}  # Debian has these


def test_a_node_leaves_the_mark_that_its_daemon_reads():
    assert f"touch {NO_BRIDGE_RULES_MARK};" in nodes.DOCKERFILE.with_name("boot.sh").read_text()


# An engine with what is in the folder `has`: one file for each noun.
DOCKER = """case "$1 $2" in
"context inspect") echo unix:///nowhere/docker.sock ;;
version*) echo '{{"Os": "linux"}}' ;;
info*) echo null ;;
*" ls") [ ! -e {has}/$1 ] || echo one ;;
*" rm") rm {has}/$1 ;;
esac"""


@pytest.fixture
def engine_has(tmp_path, program):
    has = tmp_path / "has"
    has.mkdir()
    for noun in ("container", "volume", "image"):
        (has / noun).touch()
    program("docker", DOCKER.format(has=has))
    return has


@pytest.fixture
def reachable(cluster):
    authority, address = Authority(), f"127.0.0.1:{free_port()}"
    server = Server(cluster, address, authority.server_credentials())
    own_context.store(own_context.claim(ENGINE), (address,), authority.credentials())
    yield
    server.stop()


@pytest.mark.usefixtures("reachable")
def test_down_asks_before_it_deletes_volumes(swarm, engine_has):
    with Client.connect(context=CONTEXT) as client:
        client.volumes.create(VolumeSpec(annotations={"name": "shop_data"}))
    done = swarm("cluster", "local", "down")
    assert (done.code, "shop_data" in done.err, "--yes" in done.err) == (1, True, True)
    assert len(list(engine_has.iterdir())) == 3
    assert own_context.record()
    assert swarm("cluster", "local", "down", "--yes").code == 0
    assert not list(engine_has.iterdir())


@pytest.mark.usefixtures("reachable")
def test_down_does_not_ask_without_volumes(swarm, engine_has):
    assert swarm("cluster", "local", "down").code == 0
    assert not list(engine_has.iterdir())


def test_down_asks_while_the_nodes_may_have_data_and_do_not_say(swarm, engine_has):
    for noun in ("container", "volume"):  # pruned nodes come back with their data
        assert "--yes" in swarm("cluster", "local", "down").err
        (engine_has / noun).unlink()
    assert swarm("cluster", "local", "down").code == 0
    assert not list(engine_has.iterdir())
