"""Nodes, networks, secrets, configs, tokens, info, completion."""

import io
import json
import shutil
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import click
import grpc
import pytest
from swarm_api.control_pb2 import CreateNetworkRequest, UpdateConfigRequest, UpdateSecretRequest
from swarm_api.objects_pb2 import Network, Node
from swarm_api.releases import VERSION
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.trace_pb2 import TraceStep
from swarm_api.types_pb2 import NodeAvailability, NodeRole, NodeState
from swarm_cli.commands.network import network_table
from swarm_cli.render.checks import print_step
from swarm_cli.render.nodes import note
from swarm_cli.render.text import fitting
from swarm_manager.ca.unlock_key import new_unlock_key, unlock_key_bytes
from swarm_manager.offline.autolock import wait_for_unlock_key
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.store.interface import MemberStatus

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster, in_background

pytestmark = pytest.mark.long


def test_node_ls_shows_the_problems_of_nodes(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    cluster.lose_node("n2")
    lame = cluster.add_node("n3")
    lame.description.engine_error = "Docker does not run"
    lame.description.disk.free_bytes = 5 * 2**30
    cluster.put(lame)
    down, idle = "Down for 0 seconds. It sends no heartbeats.", "cannot run tasks: Docker does not run"
    assert swarm("node", "ls").out.splitlines() == [
        (
            "ID   HOSTNAME   STATUS   AVAILABILITY   MANAGER   ADDRESS       CPUS   MEMORY   FREE DISK   "
            "ENGINE   VERSION   NOTE"
        ),
        "n1   n1         Ready    Active         Leader    192.168.0.1      4    8 GiB           -   28.5.2   -",
        (
            f"n2   n2         Down     Active                   192.168.0.2      4    8 GiB           -   "
            f"28.5.2   -         {down}"
        ),
        (
            f"n3   n3         Ready    Active                   192.168.0.3      4    8 GiB       5 GiB   "
            f"28.5.2   -         {idle}"
        ),
    ]


def test_a_node_that_is_down_says_for_how_long() -> None:
    lost = Node()
    lost.status.state, lost.status.message = NodeState.NODE_STATE_DOWN, "It sends no heartbeats."
    lost.status.since.seconds = 1_000_000
    assert note(lost, 1_000_000 + 8 * 60) == "Down for 8 minutes. It sends no heartbeats."


def test_node_ls_filters(cluster: ServedCluster, swarm: Run) -> None:
    second = cluster.add_node("n2")
    second.spec.annotations.labels["disk"] = "ssd"
    cluster.put(second)
    assert swarm("node", "ls", "-q", "-f", "role=worker").out == "n2\n"
    assert swarm("node", "ls", "-q", "-f", "label=disk").out == "n2\n"
    assert swarm("node", "ls", "-f", "colour=red").code == 2


def test_node_update_promote_and_rm(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert swarm("node", "update", "n2", "--availability", "drain", "--label-add", "disk=ssd").out == "n2\n"
    assert swarm("node", "promote", "-d", "n2").out == "n2 is to be a manager.\n"
    stored = cluster.node("n2").spec
    assert (stored.availability, stored.role, dict(stored.annotations.labels)) == (
        NodeAvailability.NODE_AVAILABILITY_DRAIN,
        NodeRole.NODE_ROLE_MANAGER,
        {"disk": "ssd"},
    )
    assert swarm("node", "demote", "n2").code == 0  # it does not vote yet
    assert swarm("node", "update", "n2", "--label-rm", "disk").code == 0
    assert not cluster.node("n2").spec.annotations.labels
    assert "--force" in swarm("node", "rm", "n2").err
    assert swarm("node", "rm", "--force", "n2").out == "n2\n"
    assert "n2" not in cluster.snapshot.nodes


@pytest.mark.parametrize(
    ("managers", "unreachable", "asks"),
    [
        (5, "", ""),
        (4, "", ""),
        (3, "", "Only 2 managers remain: as soon as one of them fails"),
        (3, "n2", ""),  # the remedy for a dead manager
        (2, "", "Only one manager remains"),
    ],
)
def test_demoting_asks_when_no_other_manager_may_fail(
    cluster: ServedCluster, swarm: Run, managers: int, unreachable: str, asks: str
) -> None:
    for number in range(2, managers + 1):
        name = f"n{number}"
        cluster.add_node(name, role=NodeRole.NODE_ROLE_MANAGER)
        cluster.members[name] = MemberStatus(name, f"10.0.0.{number}:2378", voter=True, reachable=name != unreachable)
    for command in (("node", "demote", "n2"), ("node", "update", "--role", "worker", "n2")):
        done = swarm(*command)
        assert (done.code, asks in done.err) == (1 if asks else 0, True), done.err
        assert swarm(*command, "--yes").code == 0
        swarm("node", "promote", "-d", "n2")


def test_node_ps(cluster: ServedCluster, swarm: Run) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx:1")
    lines = swarm("node", "ps", "n1").out.splitlines()
    assert (len(lines), " web.1 " in lines[1]) == (2, True)


def test_networks(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm(
        *("network", "create", "--internal", "--subnet", "10.9.0.0/24", "--ip-range", "10.9.0.128/25"),
        *("--label", "a=b", "--opt", "com.docker.network.driver.mtu=1400", "net"),
    )
    assert done.code == 0
    spec = next(request for request in cluster.requests if isinstance(request, CreateNetworkRequest)).spec
    assert (spec.internal, spec.ipam[0].ip_range) == (True, "10.9.0.128/25")
    assert dict(spec.driver_opts) == {"com.docker.network.driver.mtu": "1400"}
    assert dict(spec.annotations.labels) == {"a": "b"}
    assert swarm("network", "ls").out.splitlines()[1].split()[1:4] == ["net", "overlay", "10.9.0.0/24"]
    assert json.loads(swarm("network", "inspect", "net", "--format", "json").out)[0]["subnet"] == "10.9.0.0/24"
    swarm("service", "create", "--name", "web", "--network", "net", "nginx:1")
    (endpoint,) = json.loads(swarm("network", "inspect", "net", "--format", "json").out)[0]["endpoints"]
    assert (endpoint["name"], endpoint["state"], endpoint["serving"]) == ("web.1", "running", True)
    swarm("service", "rm", "web")
    assert swarm("network", "create", "x", "--ip-range", "10.9.0.0/25").code == 2
    assert swarm("network", "rm", "net").out == "net\n"
    refused = swarm("network", "create", "--subnet", "10.8.0.0/24", "--gateway", "10.8.0.1", "x")
    assert (refused.code, "gateway of a network cannot be chosen" in refused.err) == (2, True)


def test_networks_with_ipv6(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("network", "create", "--ipv6", "--subnet", "fd00:1::/64", "--subnet", "10.9.0.0/24", "six").code == 0
    swarm("service", "create", "--name", "web", "--network", "six", "nginx:1")
    assert "10.9.0.0/24, fd00:1::/64" in swarm("network", "ls").out
    (endpoint,) = json.loads(swarm("network", "inspect", "six", "--format", "json").out)[0]["endpoints"]
    assert (endpoint["address"], endpoint["ipv6_address"]) == ("10.9.0.5", "fd00:1::5")
    assert "overlaps fd00:1::/64" in swarm("network", "create", "--ipv6", "--subnet", "fd00:1::/48", "x").err


def test_80_columns_show_the_driver_of_a_network_and_that_it_is_being_removed() -> None:
    network = Network(id="x" * 25, subnet="10.129.16.0/20", ipv6_subnet="fda0:5cf7:69f2:fd58::/64", pending_delete=True)
    network.spec.annotations.name = "shop_default"
    assert {"overlay", "being removed"} <= set(fitting(network_table([network]), 80).rows[0])


def test_a_trace_wraps_findings_but_not_commands(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    remedy = "See 'swarm-cli service logs web'."
    print_step(TraceStep(stage="STAGE_PORT", result="RESULT_OK", finding="It goes on to 10.129.0.6.", remedy=remedy))
    lines = click.unstyle(capsys.readouterr().out).splitlines()
    assert [line[19:] for line in lines] == ["It goes on to", "10.129.0.6.", remedy]


MACVLAN = "--subnet 192.168.1.0/24 --gateway 192.168.1.1 --ip-range 192.168.1.2/32 -o parent=eth0"


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("", "parent=eth0"),
        ("-o parent=eth0 --subnet 192.168.1.0/24", "a range of addresses that nothing else there uses"),
        ("-o parent=eth0 --subnet 192.168.1.0/24 --gateway 192.168.1.1", "needs a range of addresses"),
        (f"{MACVLAN} --internal", "cannot be internal"),
        (f"{MACVLAN} --ipv6", "cannot have IPv6"),
        (f"{MACVLAN} -o encrypted", "no effect on macvlan networks"),
        (f"{MACVLAN} -o macvlan_mode=passthru", "one of bridge, private, vepa"),
    ],
)
def test_bad_macvlan_networks(flags: str, words: str, cluster: ServedCluster, swarm: Run) -> None:
    refused = swarm("network", "create", "-d", "macvlan", *flags.split(), "lan")
    assert (refused.code, words in refused.err) == (2, True)


def test_a_macvlan_range_of_one_address_is_a_fixed_address(cluster: ServedCluster, swarm: Run) -> None:
    swarm("cluster", "update", "--policy", "privileged")
    assert swarm("network", "create", "-d", "macvlan", *MACVLAN.split(), "lan").code == 0
    assert swarm("service", "create", "--name", "dns", "--network", "lan", "nginx:1").code == 0
    (endpoint,) = json.loads(swarm("network", "inspect", "lan", "--format", "json").out)[0]["endpoints"]
    assert endpoint["address"] == "192.168.1.2"
    assert "use that one" in swarm("network", "create", "-d", "macvlan", *MACVLAN.split(), "second").err
    assert " lan " in swarm("network", "ls", "-f", "driver=macvlan").out
    assert " lan " not in swarm("network", "ls", "-f", "driver=overlay").out


@pytest.mark.parametrize("noun", ["secret", "config"])
def test_secrets_and_configs(noun: str, cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    file = tmp_path / "data"
    file.write_bytes(b"\x00value")
    done = swarm(noun, "create", "--label", "a=b", "key", str(file))
    assert (done.code, len(done.out)) == (0, 26)
    assert cluster.requests[-1].spec.data == b"\x00value"
    assert swarm(noun, "ls").out.splitlines()[1].split()[1] == "key"
    assert swarm(noun, "ls", "-q").out == done.out
    assert swarm(noun, "inspect", "key").code == 0
    assert swarm(noun, "rm", "key").out == "key\n"


def test_the_data_of_a_secret_is_in_the_request_and_nowhere_else(
    cluster: ServedCluster, swarm: Run, tmp_path: Path
) -> None:
    file = tmp_path / "data"
    file.write_bytes(b"hush")
    done = swarm("secret", "create", "key", str(file))
    assert cluster.requests[-1].spec.data == b"hush"
    assert "hush" not in done.out + done.err + swarm("secret", "inspect", "key").out


@pytest.mark.parametrize(
    ("file", "sentence"), [("/nowhere", "No such file"), ("/dev/zero", "larger than the allowed 500 KiB")]
)
def test_data_that_cannot_be_taken(file: str, sentence: str, cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("secret", "create", "key", file)
    assert (done.code, f"{file} cannot be read: " in done.err, sentence in done.err) == (2, True, True)


@pytest.mark.parametrize(
    "command",
    [
        ("service", "create", "--env-file", "/dev/zero", "nginx"),
        ("context", "import", "x", "/dev/zero"),
        ("stack", "config", "-c", "/dev/zero"),
        ("stack", "config", "-c", "compose.yaml", "--env-file", "/dev/zero"),
        ("backup", "/tmp/never", "--passphrase-file", "/dev/zero"),
    ],
)
def test_no_file_is_read_without_end(
    command: tuple[str, ...], cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text("services: {web: {image: nginx}}")
    done = swarm(*command)
    assert done.code in (1, 2)
    assert "larger than the allowed" in done.err


def test_encryption_is_refused_while_a_node_would_be_cut_off(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("cluster", "update", "--overlay-encryption", "on")
    assert (done.code, "Encryption would cut off node " in done.err) == (1, True)
    assert not cluster.cluster.spec.encrypted_overlays
    keyed = cluster.node("n1")
    keyed.description.overlay_key = b"k" * 32
    cluster.put(keyed)
    assert swarm("cluster", "update", "--overlay-encryption", "on").code == 0
    assert cluster.cluster.spec.encrypted_overlays
    assert swarm("cluster", "update", "--overlay-encryption", "off").code == 0
    assert not cluster.cluster.spec.encrypted_overlays


def test_a_network_is_encrypted_by_its_option(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("network", "create", "--opt", "encrypted", "red").code == 0
    assert swarm("network", "create", "--opt", "encrypted=false", "blue").code == 0
    found = {one.spec.annotations.name: is_encrypted(None, one) for one in cluster.snapshot.networks.values()}
    assert (found["red"], found["blue"]) == (True, False)
    done = swarm("network", "create", "--opt", "encrypted=maybe", "green")
    assert (done.code, "it is true or false" in done.err) == (2, True)


def test_join_token(cluster: ServedCluster, swarm: Run) -> None:
    printed = swarm("join-token", "worker").out
    old = cluster.cluster.root_ca.join_tokens
    assert f"    swarm-cli join --token {old.worker} 10.0.0.1:2377\n" in printed
    assert f"works until {old.ends_at.ToDatetime():%Y-%m-%d %H:%M} UTC" in printed
    assert swarm("join-token", "-q", "manager").out == f"{old.manager}\n"
    rotated = swarm("join-token", "-q", "--rotate", "worker").out.strip()
    new = cluster.cluster.root_ca.join_tokens
    assert (rotated, new.manager) == (new.worker, old.manager)
    assert rotated != old.worker
    assert json.loads(swarm("join-token", "worker", "--format", "json").out)["token"] == rotated


def test_the_unlock_key_is_shown_when_there_is_one(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("unlock-key")
    assert (done.code, "Autolock is off" in done.err, done.out) == (1, True, "")
    done = swarm("cluster", "update", "--autolock", "on")
    key = cluster.cluster.unlock_key
    assert cluster.cluster.spec.autolock
    assert key.startswith("SWMKEY-1-")
    assert f"\n    {key}\n" in done.out
    assert f"\n    {key}\n" in swarm("unlock-key").out
    rotated = swarm("unlock-key", "-q", "--rotate").out.strip()
    assert rotated == cluster.cluster.unlock_key != key
    assert json.loads(swarm("unlock-key", "--format", "json").out) == {"unlock_key": rotated}
    assert "SWMKEY" not in swarm("cluster", "update", "--autolock", "off").out
    assert not cluster.cluster.spec.autolock


@pytest.fixture
def locked(tmp_path: Path) -> Iterator[str]:
    """A manager that waits for this unlock key after its start."""
    key = new_unlock_key()
    for folder in ("run", "keys"):
        (tmp_path / folder).mkdir()
    file = KeyFile(LocalDisk(tmp_path / "keys"))
    file.create().wrap(unlock_key_bytes(key), as_of=1)

    async def bind(server: grpc.aio.Server) -> None:
        server.add_insecure_port(f"unix:{tmp_path}/run/manager.sock")
        await server.start()
        bound.set()

    bound = threading.Event()
    waiting = in_background(wait_for_unlock_key(file, tmp_path / "run" / "locked", bind))
    assert bound.wait(timeout=20)
    yield key
    assert waiting.result(timeout=20) == unlock_key_bytes(key)
    file.close()


def test_a_manager_is_unlocked_with_what_is_piped_in(locked: str, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    for piped, code, said in (
        (new_unlock_key(), 1, "This is not the key that unlocks this manager"),
        (" \n", 2, "No key was given: type it when asked, or pipe it in."),
        (f"{locked}\n", 0, ""),
    ):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(piped.encode("utf-16"))))
        done = swarm("unlock")
        assert (done.code, said in done.err, bool(done.err)) == (code, True, bool(code))


def test_where_no_manager_runs_nothing_is_unlocked(swarm: Run) -> None:
    done = swarm("unlock")
    assert (done.code, "No manager runs on this machine" in done.err) == (1, True)


def test_info(cluster: ServedCluster, swarm: Run) -> None:
    out = swarm("info").out
    assert "Quorum        1 of 1 managers reachable, 0 more may fail" in out
    assert "n1 *      10.0.0.1:2377   Leader   yes" in out
    assert cluster.requests[-1].stale, "info must answer without a quorum"
    assert json.loads(swarm("info", "--format", "json").out)["term"] == 3


def test_version(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("version").out.splitlines()[1] == f"manager   {VERSION}"


def test_version_without_a_cluster(swarm: Run) -> None:
    assert json.loads(swarm("version", "--format", "json").out)["manager"] == ""


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_scripts_are_printed(shell: str, swarm: Run) -> None:
    done = swarm("completion", shell)
    assert (done.code, "_SWARM_CLI_COMPLETE" in done.out) == (0, True)


def test_the_completion_script_sources_in_bash(swarm: Run, tmp_path: Path) -> None:
    bash = shutil.which("bash")
    assert bash is not None
    script = tmp_path / "completion.sh"
    script.write_text(swarm("completion", "bash").out)
    done = subprocess.run([bash, "-euc", f"source {script}; complete -p swarm-cli"], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert "swarm-cli" in done.stdout


@pytest.mark.parametrize("noun", ["secret", "config"])
def test_an_update_of_a_secret_or_config_waits_for_its_users(
    noun: str, cluster: ServedCluster, swarm: Run, tmp_path: Path
) -> None:
    file = tmp_path / "data"
    file.write_bytes(b"one")
    assert swarm(noun, "create", "key", str(file), "--label", "a=1").code == 0
    assert swarm("service", "create", "-d", "--name", "web", f"--{noun}", "key", "nginx:1").code == 0
    file.write_bytes(b"two")
    done = swarm(noun, "update", "key", str(file), "--label-add", "b=2", "--label-rm", "a")
    assert (done.code, done.err) == (0, "web: 1 of 1 running (done)\n")
    updates = [one for one in cluster.requests if isinstance(one, UpdateSecretRequest | UpdateConfigRequest)]
    assert (updates[0].spec.data, dict(updates[0].spec.annotations.labels)) == (b"two", {"b": "2"})
    document = json.loads(swarm(noun, "ls", "--format", "json").out)
    listed = [one["spec"]["annotations"]["name"] for one in document[f"{noun}s"]]
    assert listed == ["key"]
    assert len(swarm(noun, "ls", "--all", "-q").out.split()) == 2


def test_labels_alone_can_be_updated(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    file = tmp_path / "data"
    file.write_bytes(b"one")
    made = swarm("secret", "create", "key", str(file)).out
    done = swarm("secret", "update", "key", "--label-add", "b=2")
    assert (done.code, done.out, done.err) == (0, made, "")
    file.write_bytes(b"")
    assert "is empty" in swarm("secret", "update", "key", str(file)).err
    assert "is empty" in swarm("secret", "create", "other", str(file)).err


def test_the_cluster_s_settings_change_one_by_one(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("cluster", "update", "--cert-expiry", "48h").code == 0
    assert swarm("cluster", "update", "--policy", "privileged", "--strategy", "binpack").code == 0
    spec = cluster.cluster.spec
    assert (spec.certificate_validity.seconds, spec.policy, spec.default_strategy) == (172800, 1, 2)
    assert json.loads(swarm("cluster", "inspect", "--format", "json").out)["spec"]["policy"] == "privileged"
    assert swarm("cluster", "update").code == 2


def test_policies_of_the_cluster_and_of_namespaces(cluster: ServedCluster, swarm: Run) -> None:
    restricted = ("cluster", "update", "--policy", "restricted", "--bind-root", "/srv/shop")
    assert swarm(*restricted, "--namespace", "shop").code == 0
    bind = ("--mount", "type=bind,src=/srv/shop/data,dst=/data")
    assert swarm("service", "create", "-d", "--name", "shop_web", *bind, "nginx").code == 0
    assert list(cluster.tasks("shop_web")[0].bind_roots) == ["/srv/shop"]  # which the node holds its links to
    refused = swarm("service", "create", "-d", "--name", "shop_db", "--cap-add", "CHOWN", "nginx").err
    assert "asks for cap_add CHOWN, which the policy restricted does not allow" in refused
    command = refused.partition("'swarm-cli ")[2].partition("'")[0]
    assert command == "cluster update --policy baseline --namespace shop"
    assert swarm(*command.split()).code == 0
    assert swarm("service", "create", "-d", "--name", "shop_db", "--cap-add", "CHOWN", "nginx").code == 0
    assert swarm("cluster", "update", "--policy", "inherit", "--namespace", "shop").code == 0
    assert not cluster.cluster.spec.namespace_policies


def test_a_refused_folder_is_allowed_by_a_bind_root_and_not_by_another_policy(
    cluster: ServedCluster, swarm: Run
) -> None:
    restricted = ("cluster", "update", "--policy", "restricted", "--bind-root", "/srv/shop", "--namespace", "shop")
    assert swarm(*restricted).code == 0
    mounts = [f"--mount=type=bind,src={path},dst={path}" for path in ("/srv/shop/a", "/srv/b", "/data")]
    refused = swarm("service", "create", "-d", "--name", "shop_web", *mounts, "nginx").err
    command = refused.partition("'swarm-cli ")[2].partition("'")[0]
    assert command == (
        "cluster update --policy restricted --bind-root /srv/shop --bind-root /srv/b --bind-root /data --namespace shop"
    )
    assert swarm(*command.split()).code == 0
    assert swarm("service", "create", "-d", "--name", "shop_web", *mounts, "nginx").code == 0
    for more in (["--cap-add", "CHOWN"], ["--mount", "type=bind,src=/my docs,dst=/docs"]):
        refused = swarm("service", "create", "-d", "--name", "shop_db", *more, "nginx").err
        assert "--policy baseline --namespace shop'" in refused


def test_a_refusal_names_the_namespace_whose_policy_counts(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("cluster", "update", "--policy", "restricted", "--namespace", "shop_eu").code == 0
    refused = swarm("service", "create", "-d", "--name", "shop_eu_db", "--cap-add", "CHOWN", "nginx").err
    assert "--policy baseline --namespace shop_eu' allows it" in refused


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("--namespace shop", "go with --policy"),
        ("--namespace= --max-state-size 5m", "--namespace is empty"),
        ("--policy baseline --bind-root /srv", "goes with --policy restricted"),
        ("--policy inherit", "name it with --namespace"),
        ("--policy restricted --bind-root /", "'/' cannot be opened to services"),
        ("--policy restricted --bind-root srv", "'srv' cannot be opened to services"),
        ("--policy restricted --namespace a/b", "'a/b' cannot name a namespace"),
    ],
)
def test_policies_that_make_no_sense(words: str, said: str, cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("cluster", "update", *words.split())
    assert (done.code != 0, said in done.err) == (True, True), done.err
