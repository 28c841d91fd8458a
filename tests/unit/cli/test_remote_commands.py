"""`cluster up`, `add`, `remove`, `down` and `upgrade`, from the command line to what is run on each machine.

A machine is a folder. `ssh` runs the real scripts there, with programs that only note how they were called; the relay
leads to the cluster in this process. tests/e2e/test_over_ssh.py has real machines.
"""

import io
import json
import shutil
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.addresses import raft_address
from swarm_api.ca_pb2 import CreateJoinTokenRequest
from swarm_api.client.access import context, current_context
from swarm_api.control_pb2 import RemoveNodeRequest
from swarm_api.defaults import RUN_DIR, STATE_DIR
from swarm_api.releases import RELEASE, VERSION
from swarm_api.types_pb2 import NODE_STATE_DOWN, NodeRole
from swarm_cli.errors import MachineError
from swarm_cli.remote import manager
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.ssh import Connection
from swarm_manager.store.interface import MemberStatus
from swarm_worker.net.kernel.sysctl import has_ipv6
from swarm_worker.node.addresses import is_on_this_machine

from tests.unit.cli.conftest import Program, Run
from tests.unit.cli.examined_nodes import CLOSED, NARROW, ExaminedNodes
from tests.unit.cli.test_login import reachable
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

NEXT = f"{RELEASE.next}.0"
NO_WAIT = "--timeout=0.000001"
READY = {
    "kernel": "Linux",
    "architecture": "amd64",
    "systemd": "yes",
    "engine_package": "",
    "engine_runs": "yes",
    "cli": "yes",
    "package": "installed",
    "version": VERSION,
    "wg": "yes",
    "wireguard_module": "yes",
    "tun": "/dev/net/tun",
}
BARE = {"engine_runs": "", "cli": "", "package": "", "version": ""}
SSH = f"""
for word; do host=$script; script=$word; done
[ $1 = -G ] && echo hostname 127.0.0.1 && exit
cd "${{0%/*}}/$host" 2>/dev/null || {{ echo "ssh: connect to host $host port 22: No route to host" >&2; exit 255; }}
[ -e ssh.fault ] && . ./ssh.fault
case $script in
*'id -u'*) echo 0 192.0.2.1 ;;
*'exec cat'*) exec cat ;;
*uname*) read -r node <node.json; read -r creator <creator
    echo "node=$node"; echo "creator=$creator"; exec cat facts ;;
*) exec sh -c "$(printf %s "$script" |
    sed "s,{RUN_DIR}/,$RAFTSWARM_RUN_DIR/,g; s,{RUN_DIR}-\\|{STATE_DIR}/node/\\|/var/cache/,./,g" |
    sed s,/etc/docker,./docker-settings,g)" ;;
esac"""
NOTE = 'echo "${0##*/} $*" >>log; [ ! -e "${0##*/}.fault" ] || . "./${0##*/}.fault"'
SWARM_CLI = """
case $1 in
init) cp to-be.json node.json; echo manager_runs=yes >>facts ;;
join) cat >token; cp to-be.json node.json ;;
leave) rm node.json ;;
esac"""


class Site:
    """The machines that ssh reaches. Each can become the cluster's node of its name."""

    def __init__(self, folder: Path, cluster: ServedCluster) -> None:
        self.folder, self.cluster = folder, cluster
        self.doctor = ExaminedNodes(cluster)

    def machine(self, name: str, **facts: str) -> None:
        """Make a machine, or change what its survey finds."""
        (self.folder / name).mkdir(exist_ok=True)
        said = READY | {"identity": name} | facts
        (self.folder / name / "facts").write_text("".join(f"{key}={value}\n" for key, value in said.items()))
        (self.folder / name / "to-be.json").write_text(
            json.dumps({"node_id": name, "cluster_id": "cluster", "advertise_address": "n:1"})
        )

    def node(self, name: str, *, is_manager: bool = False) -> None:
        """Make a machine that is a node, and in the inventory."""
        self.machine(name, manager_runs="yes" if is_manager else "")
        shutil.copy(self.folder / name / "to-be.json", self.folder / name / "node.json")
        if name not in self.cluster.snapshot.nodes:
            self.cluster.add_node(name, role=NodeRole.NODE_ROLE_MANAGER if is_manager else NodeRole.NODE_ROLE_WORKER)
        self.reports(name, VERSION)
        Inventory("default", "cluster", Inventory.load("default").machines | {name: name}).save()

    def reports(self, name: str, version: str) -> None:
        """The node's daemon is back with this version."""
        node = self.cluster.node(name)
        node.description.raftswarm_version, node.description.version_is_running = version, True
        self.cluster.put(node)

    def fault(self, name: str, program: str, script: str) -> None:
        """Have a program of the machine begin with this script."""
        (self.folder / name / f"{program}.fault").write_text(script)

    def ran(self, name: str) -> list[str]:
        """The commands that have run on the machine since the last look."""
        log = self.folder / name / "log"
        lines = log.read_text().splitlines() if log.exists() else []
        log.unlink(missing_ok=True)
        return lines

    def package(self, version: str) -> str:
        """The option that names a package of this version."""
        (path := self.folder / f"raftswarm_{version}_amd64.deb").write_text(f"!<arch>\n{version}")
        return f"--package={path}"


@pytest.fixture
def site(tmp_path: Path, cluster: ServedCluster, program: Program, monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.chdir(tmp_path)  # packages are looked for here
    monkeypatch.setattr(manager, "_POLL_INTERVAL_S", 0.001)
    (tmp_path / "python3").symlink_to(Path(sys.executable).resolve())
    program("ssh", SSH)
    program("swarm-cli", NOTE + SWARM_CLI)
    for name in ("apt-get", "apt-cache", "dpkg", "systemctl"):
        program(name, NOTE)
    return Site(tmp_path, cluster)


@pytest.fixture
def address(cluster: ServedCluster) -> Iterator[str]:
    """Where the manager n1 says that it is, and answers contexts."""
    with reachable(cluster) as served:
        cluster.members["n1"] = MemberStatus("n1", raft_address(served), voter=True, reachable=True)
        node = cluster.node("n1")
        node.manager_address = served
        cluster.put(node)
        yield served


@pytest.fixture
def pair(site: Site, address: str) -> Site:
    """A cluster of the manager n1 and the worker n2."""
    site.node("n1", is_manager=True)
    site.node("n2")
    return site


# -- logging in -------------------------------------------------------------------------------------


def test_every_machine_that_cannot_be_used_is_named_with_its_remedy(site: Site, swarm: Run) -> None:
    user = "case $script in *'id -u'*) echo 1000; exit ;; *sudo*) echo '%s' >&2; exit 1 ;; esac"
    faults = {
        "changed": ("echo 'REMOTE HOST IDENTIFICATION HAS CHANGED!' >&2; exit 255", "'ssh changed' says how to remove"),
        "denied": ("echo 'Permission denied (publickey).' >&2; exit 255", "'ssh-copy-id denied'"),
        "guest": (user % "guest is not in the sudoers file.", "sudo fails (guest is not in the sudoers file)"),
        "asks": (user % "sudo: a password is required", "give it with --sudo-password-stdin"),
        "cut": ("case $script in *uname*) echo Broken pipe >&2; exit 255 ;; esac", "connection broke (Broken pipe)"),
        "mac": ("case $script in *uname*) echo kernel=Darwin; exit ;; esac", "It does not run Linux"),
    }
    for name, (script, _) in faults.items():
        site.machine(name)
        site.fault(name, "ssh", script)
    site.machine("good")
    site.fault("good", "ssh", "echo 'Warning: Permanently added good' >&2")
    done = swarm("cluster", "up", "good", "gone", *faults)
    new, gone, *others, last = done.err.splitlines()
    assert (done.code, last, site.ran("good")) == (1, "Error: Nothing was changed.", [])
    assert new == "ssh had not seen good before, and remembers the host keys."
    assert gone.endswith("No route to host); check that 'ssh gone' works.")
    for line, (name, (_, remedy)) in zip(others, faults.items(), strict=True):
        assert line.startswith(f"Error: {name}: ") and remedy in line


def test_the_password_for_sudo_is_in_no_command_line(
    site: Site, swarm: Run, program: Program, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.machine("n1")
    site.fault(
        "n1",
        "ssh",
        """echo "$*" >>arguments
        case $script in
        *'id -u'*) echo 1000; exit ;;
        *'sudo -n'*) echo a password is required >&2; exit 1 ;;
        *sudo*) read -r typed; [ "$typed" = 'open sesame' ] || exit 1 ;;
        esac""",
    )
    program("sudo", "exit 0")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"open sesame\n")))
    done = swarm("cluster", "up", "n1", "--print", "--sudo-password-stdin")
    assert (done.code, "sudo sh -c 'swarm-cli init" in done.out) == (0, True)
    assert "sesame" not in done.out + (site.folder / "n1" / "arguments").read_text()


def test_without_ssh_its_package_is_named(swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    done = swarm("cluster", "up", "n1")
    assert (done.code, done.err.endswith("install OpenSSH's client.\n")) == (1, True)


def test_a_script_that_hangs_is_given_up(program: Program) -> None:
    program("ssh", "exec sleep 60")
    connection = Connection("n1")
    with pytest.raises(MachineError, match=r"no result after 0\.01 s"):
        connection.run("true", timeout_s=0.01)
    connection.close()


# -- up and add -------------------------------------------------------------------------------------


def test_up_makes_a_cluster_of_bare_machines_and_continues_after_a_failure(
    site: Site, address: str, cluster: ServedCluster, swarm: Run
) -> None:
    site.machine("n1")
    site.machine("n2", **BARE)
    cluster.add_node("n2")
    site.fault("n2", "apt-get", "echo 'E: Failed to fetch http://deb.example/docker.io'; exit 100")
    line = ("cluster", "up", "n1", "n2", "--name=prod", f"--advertise-address={address}", site.package(VERSION))
    failed = swarm(*line)
    assert (failed.code, bool(current_context())) == (1, False)
    assert f"n2: Cannot install Docker and Raftswarm {VERSION}. apt cannot get packages (E: Failed to" in failed.err
    assert failed.err.endswith("run the same command again to continue.\n")
    assert site.ran("n1") == [f"swarm-cli init --name=prod --advertise-address={address} --overlay-encryption=on"]
    site.ran("n2")

    site.fault("n2", "apt-get", "[ $1 = update ] || cp raftswarm.deb installed")
    done = swarm(*line)
    assert (done.code, site.ran("n1")) == (0, []), done.err
    assert site.ran("n2")[-2:] == ["systemctl start docker", f"swarm-cli join --token-file=- -- {address}"]
    assert (site.folder / "n2" / "installed").read_text() == f"!<arch>\n{VERSION}"
    token = (site.folder / "n2" / "token").read_text()
    assert token and token not in done.out + done.err
    assert [asked.uses for asked in cluster.requests if isinstance(asked, CreateJoinTokenRequest)] == [1]
    assert (current_context(), Inventory.load("prod").machines) == ("prod", {"n1": "n1", "n2": "n2"})
    assert stat.S_IMODE((context("prod").folder / "client.key").stat().st_mode) == 0o600
    assert swarm("--context=prod", "node", "ls", "-q").out == "n1\nn2\n"

    site.machine("n2")
    key = context("prod").credentials().key_pem
    again = swarm("cluster", "up", "n1", "n2")
    assert (again.code, again.err.count("nothing to change"), site.ran("n1"), site.ran("n2")) == (0, 2, [], [])
    assert context("prod").credentials().key_pem == key


def test_print_shows_the_steps_and_changes_nothing(site: Site, swarm: Run) -> None:
    site.machine("n1")
    site.machine("n2", **BARE, interrupted="0001")
    done = swarm("cluster", "up", "n1", "n2", "--print", site.package(VERSION))
    assert [line for line in done.out.splitlines() if line.startswith(("#", "set -e"))] == [
        "set -e",
        "# n1: create the cluster",
        f"# n2: copy {site.folder}/raftswarm_{VERSION}_amd64.deb",
        f"# n2: repair half-installed packages and install Docker and Raftswarm {VERSION}",
        "# n2: start Docker",
        "# n2: join as a worker",
        "# This machine: create the context",
    ]
    assert done.out.endswith("| swarm-cli context import default -\nswarm-cli context use default\n")
    assert (site.ran("n1"), site.ran("n2"), context("default").folder.exists()) == ([], [], False)


def test_a_package_that_arrives_damaged_is_not_installed(site: Site, swarm: Run) -> None:
    site.machine("n1", **BARE)
    site.fault("n1", "ssh", "case $script in *sha256sum*) exec </dev/null ;; esac")
    done = swarm("cluster", "up", "n1", site.package(VERSION))
    assert (done.code, "n1: Cannot copy " in done.err, "did NOT match" in done.err) == (1, True, True)
    assert (site.ran("n1"), list((site.folder / "n1").glob("raftswarm.deb*"))) == ([], [])


def test_a_terminal_shows_the_plan_and_where_each_machine_stopped(
    site: Site, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.machine("n1", system="Debian 12")
    site.fault("n1", "swarm-cli", "echo 'Error: Port 2377 is in use.' >&2; exit 1")
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "100")
    shown = swarm("cluster", "up", "n1").err
    assert "Debian 12" in shown and "create the cluster: failed" in shown
    assert "n1: create the cluster" not in shown, "these lines are for pipes"
    assert "n1: Cannot create the cluster. Port 2377 is in use." in shown


def test_address_pools_are_checked_first_and_reach_init(site: Site, swarm: Run) -> None:
    refused = swarm("cluster", "up", "gone", "--address-pool=10.0.0.1/8")
    assert (refused.code, "--address-pool has '10.0.0.1/8', which is not" in refused.err) == (2, True)
    site.machine("n1")
    pools = ("--address-pool=10.20.0.0/16", "--address-pool=172.20.0.0/14")
    assert " ".join(pools) in swarm("cluster", "up", "n1", "--print", *pools).out


def test_a_cluster_that_exists_keeps_its_pools(pair: Site, swarm: Run) -> None:
    (pool,) = pair.cluster.snapshot.cluster.spec.address_pools
    assert swarm("cluster", "up", "n1", "--print", f"--address-pool={pool}").code == 0
    assert f"exists already with the pool {pool};" in swarm("cluster", "up", "n1", "--address-pool=10.20.0.0/16").err


def test_the_first_address_is_not_a_name(swarm: Run) -> None:
    done = swarm("cluster", "up", "n1", "--advertise-address", "n1.example")
    assert (done.code, "must be an IP address, not 'n1.example'" in done.err) == (2, True)


def test_a_context_that_reaches_no_manager_is_written_with_a_way_out(
    site: Site, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_cli.remote.own_context._PROBE_S", 0.05)
    site.node("n1", is_manager=True)
    site.cluster.members["n1"] = MemberStatus("n1", "127.0.0.2:2", voter=True, reachable=True)
    done = swarm("cluster", "up", "n1")
    assert (done.code, "keep 'ssh -N -L 2377:localhost:2377 n1' running" in done.err) == (0, True)
    assert swarm("context", "ls", "--format", "{{.Managers}}").out == "127.0.0.2:1, 127.0.0.1:1\n"


def test_add_promotes_a_worker_and_says_what_it_waits_for(pair: Site, swarm: Run) -> None:
    done = swarm("cluster", "add", "n2", "--role=manager", NO_WAIT)
    assert (done.code, "Two managers tolerate no failure" in done.err) == (4, True)
    assert "The manager of n2 does not vote yet." in done.err
    assert (pair.cluster.node("n2").spec.role, pair.ran("n2")) == (NodeRole.NODE_ROLE_MANAGER, [])


def test_add_refuses_machines_about_which_the_cluster_disagrees(pair: Site, swarm: Run) -> None:
    pair.machine("removed")
    (pair.folder / "removed" / "to-be.json").rename(pair.folder / "removed" / "node.json")
    (pair.folder / "n2" / "node.json").unlink()  # it was installed again
    done = swarm("cluster", "add", "removed", "n2")
    assert (done.code, pair.ran("n2"), pair.ran("removed")) == (1, [], [])
    assert "removed: Its node was removed from the cluster; run 'swarm-cli leave --force'" in done.err
    assert "n2: The cluster still has the node that it once was; run 'swarm-cli cluster remove n2'" in done.err


def test_a_copy_of_a_nodes_disk_is_not_taken_for_that_node(pair: Site, swarm: Run) -> None:
    pair.machine("other")
    shutil.copy(pair.folder / "n2" / "node.json", pair.folder / "other")
    for command in ("add other", "up n1 other n2"):
        done = swarm("cluster", *command.split())
        assert (done.code, "other: It is the same node as n2" in done.err) == (1, True)
        assert list(Inventory.load("default").machines) == ["n1", "n2"]
    pair.machine("other", identity="n2")  # only another name
    assert swarm("cluster", "add", "other").code == 0
    assert list(Inventory.load("default").machines) == ["n1", "other"]


def test_up_says_ready_only_after_the_probes_pass(pair: Site, swarm: Run) -> None:
    pair.doctor.findings["n2"] = [CLOSED, NARROW]
    failed = swarm("cluster", "up", "n1", "n2")
    assert (failed.code, current_context()) == (1, "default")
    assert f"Error: n2: {CLOSED.finding} {NARROW.finding} Try `{NARROW.remedy}`." in failed.err
    assert "is ready" not in failed.out
    assert swarm("cluster", "add", "n2").code == 1

    pair.doctor.findings.clear()
    assert "The cluster is ready" in swarm("cluster", "up", "n1", "n2").out


def test_add_names_the_option_for_a_machine_that_nat_may_hide(pair: Site, swarm: Run) -> None:
    node = pair.cluster.node("n2")
    node.status.address = "192.0.2.2"
    pair.cluster.put(node)
    pair.doctor.findings["n2"] = [CLOSED]
    pair.machine("n2", addresses="192.0.2.2")
    assert "--advertise-address n2=PUBLIC_IP" in swarm("cluster", "add", "n2").err
    pair.machine("n2", addresses="192.0.2.2 127.0.0.1")  # where ssh reaches it
    assert "--advertise-address" not in swarm("cluster", "add", "n2").err


def test_a_package_that_apt_cannot_read_is_called_damaged(site: Site, swarm: Run) -> None:
    site.machine("n1", **BARE)
    site.fault("n1", "apt-get", "echo 'E: Could not read meta data from /var/cache/raftswarm.deb'; exit 100")
    assert "The package is damaged" in swarm("cluster", "up", "n1", site.package(VERSION)).err


def test_an_ignored_probe_warns_and_does_not_reach_join(pair: Site, swarm: Run) -> None:
    pair.machine("n3")
    pair.cluster.add_node("n3")
    pair.doctor.findings["n3"] = [NARROW]
    done = swarm("cluster", "add", "n3", "--ignore-check=mtu", "--ignore-check=disk")
    assert done.code == 0
    assert f"Warning: n3: {NARROW.finding}" in done.err
    assert "is ready" not in done.err
    assert "join --token-file=- --ignore-check=disk -- " in pair.ran("n3")[0]


def test_the_snap_and_the_warnings_of_init_and_join_are_shown(site: Site, address: str, swarm: Run) -> None:
    site.cluster.add_node("n2")
    for name in ("n1", "n2"):
        site.machine(name, engine_snap="/snap/docker/current" if name == "n2" else "")
        site.fault(name, "swarm-cli", 'echo "Warning: $1 has little room." >&2')
    done = swarm("cluster", "up", "n1", "n2", f"--advertise-address={address}")
    snap, *others = (line for line in done.err.splitlines() if line.startswith("Warning"))
    assert done.code == 0
    assert snap.startswith("Warning: n2: Docker is installed as a snap")
    assert others == ["Warning: n1: init has little room.", "Warning: n2: join has little room."]


def test_only_a_forwarded_address_comes_with_one_to_listen_on(site: Site, swarm: Run) -> None:
    addresses = {"n1": "203.0.113.1", "n2": "[2001:DB8::2]:3377", "n3": "192.0.2.1"}
    for name in addresses:
        site.machine(name, addresses="127.0.0.1 192.0.2.1")
    flags = [f"--advertise-address={name}={address}" for name, address in addresses.items()]
    script = swarm("cluster", "up", *addresses, *flags, "--print").out
    assert "--advertise-address=203.0.113.1:2377 --listen-address=0.0.0.0:2377 --overlay" in script
    assert "'--advertise-address=[2001:db8::2]:3377' '--listen-address=[::]:3377' -- 203.0.113.1:2377" in script
    assert "--advertise-address=192.0.2.1:2377 -- 203.0.113.1:2377" in script


@pytest.mark.parametrize(
    ("addresses", "code", "words"),
    [
        (["n9=203.0.113.1"], 2, "names 'n9'; name one of n1, n2"),
        (["n1="], 2, "must be HOST:PORT"),
        (["n1=203.0.113.1", "n1=203.0.113.2"], 2, "n1 has two addresses"),
        (["n1=203.0.113.1", "n2=203.0.113.1"], 2, "gives 203.0.113.1 to two machines"),
        (["203.0.113.1"], 1, "write --advertise-address n1=203.0.113.1:2377"),
    ],
)
def test_a_wrong_address_changes_nothing(addresses: list[str], code: int, words: str, site: Site, swarm: Run) -> None:
    site.machine("n1", addresses="192.0.2.1")
    site.machine("n2")
    done = swarm("cluster", "up", "n1", "n2", *(f"--advertise-address={address}" for address in addresses))
    assert words in done.err
    assert (done.code, site.ran("n1"), site.ran("n2")) == (code, [], [])


def test_a_node_gets_another_address_only_by_rejoin(pair: Site, swarm: Run) -> None:
    done = swarm("cluster", "add", "n2", "--advertise-address=203.0.113.2")
    assert "'swarm-cli rejoin --advertise-address=203.0.113.2:2377 --listen-address=0.0.0.0:2377'" in done.err
    assert (done.code, pair.ran("n2")) == (1, [])


def test_add_needs_a_cluster(swarm: Run) -> None:
    Inventory("default", "", {"n1": ""}).save()
    assert "is not complete; run 'swarm-cli cluster up' again" in swarm("cluster", "add", "n2").err


@pytest.mark.parametrize(
    "text", ["{", "[]", '{"machines": []}', '{"machines": {"-oProxyCommand=x": ""}, "package_folders": []}']
)
def test_a_damaged_list_of_machines_says_how_to_make_it_again(text: str, swarm: Run) -> None:
    Inventory("default").save()
    (context("default").folder / "machines.json").write_text(text)
    done = swarm("cluster", "add", "n2")
    assert (done.code, "run 'swarm-cli context rm default', then 'swarm-cli cluster up'" in done.err) == (1, True)


# -- remove and down --------------------------------------------------------------------------------


def test_a_machine_leaves_only_when_its_tasks_run_elsewhere(pair: Site, swarm: Run) -> None:
    cluster = pair.cluster
    swarm("service", "create", "-d", "--name=web", "--replicas=2", "--update-order=start-first", "nginx:1")
    cluster.freeze_node("n1")
    stuck = swarm("cluster", "remove", "n2", NO_WAIT)
    assert (stuck.code, "n2: Cannot move its tasks away. Still waiting" in stuck.err, pair.ran("n2")) == (4, True, [])
    cluster.freeze_node("n1", frozen=False)
    done = swarm("cluster", "remove", "n2")
    assert (done.code, pair.ran("n2")) == (0, ["swarm-cli leave --force"])
    assert [task.node_id for task in cluster.running("web")] == ["n1", "n1"]
    assert (list(cluster.snapshot.nodes), Inventory.load("default").machines) == (["n1"], {"n1": "n1"})


def test_a_machine_that_a_service_needs_is_removed_after_a_question(pair: Site, swarm: Run) -> None:
    swarm("service", "create", "-d", "--name=web", "--constraint=node.id==n2", "nginx:1")
    asked = swarm("cluster", "remove", "n2")
    assert (asked.code, "web has 1 task that can run nowhere else" in asked.err) == (1, True)
    assert pair.cluster.running("web")
    assert swarm("cluster", "remove", "n2", "--yes").code == 0


def test_a_removal_that_exceeds_a_budget_needs_more_than_a_yes(pair: Site, swarm: Run) -> None:
    mount = "--mount=src=d,dst=/d,per-replica=true"
    swarm("service", "create", "--name=db", "--replicas=2", "--max-unavailable=1", mount, "db:1")
    swarm("node", "update", "--availability=maintenance", "n1")
    for consent in ("--yes", "--force"):
        refused = swarm("cluster", "remove", "n2", consent)
        assert (refused.code, "The budget of db" in refused.err, pair.ran("n2")) == (1, True, [])
    assert swarm("cluster", "remove", "n2", "--yes", "--ignore-budget").code == 0


def test_a_manager_is_removed_after_a_question_and_leaves_raft_first(pair: Site, swarm: Run) -> None:
    pair.node("n3", is_manager=True)
    pair.cluster.members["n3"] = MemberStatus("n3", "10.0.0.3:2378", voter=True, reachable=True)
    asked = swarm("cluster", "remove", "n3")
    assert (asked.code, "Only one manager remains" in asked.err) == (1, True)
    assert pair.cluster.node("n3").spec.role == NodeRole.NODE_ROLE_MANAGER
    waiting = swarm("cluster", "remove", "n3", "--yes", NO_WAIT)
    assert (waiting.code, "it is still a member" in waiting.err, pair.ran("n3")) == (4, True, [])
    assert pair.cluster.node("n3").spec.role == NodeRole.NODE_ROLE_WORKER


def test_only_force_removes_a_machine_that_is_gone(pair: Site, swarm: Run) -> None:
    shutil.rmtree(pair.folder / "n2")
    refused = swarm("cluster", "remove", "n2")
    assert (refused.code, "--force removes a machine that is gone" in refused.err) == (1, True)
    assert swarm("cluster", "remove", "n2", "--force", "--print").out.endswith('"swarm-cli node rm --force n2"\n')
    assert not any(isinstance(request, RemoveNodeRequest) for request in pair.cluster.requests)
    done = swarm("cluster", "remove", "n2", "--force")
    assert (done.code, list(pair.cluster.snapshot.nodes)) == (0, ["n1"])
    assert "n2 was not reached; if it comes back, run 'swarm-cli leave --force'" in done.err


def test_down_keeps_the_list_until_every_machine_has_left(pair: Site, swarm: Run) -> None:
    printed = swarm("cluster", "down", "--print")
    assert (printed.out.count("leave --force"), printed.out.splitlines()[-1]) == (2, "swarm-cli context rm default")
    pair.fault("n2", "ssh", "exit 255")
    partly = swarm("cluster", "down", "--yes")
    assert (partly.code, "All others left" in partly.err, pair.ran("n1")) == (1, True, ["swarm-cli leave --force"])
    pair.fault("n2", "ssh", "")
    assert swarm("cluster", "down", "--yes").code == 0
    assert (pair.ran("n1"), pair.ran("n2")) == ([], ["swarm-cli leave --force"])
    assert not context("default").folder.exists()


# -- upgrade ----------------------------------------------------------------------------------------


def test_an_upgrade_stops_at_a_node_that_does_not_come_back_and_continues_later(pair: Site, swarm: Run) -> None:
    stopped = swarm("cluster", "upgrade", pair.package(NEXT), NO_WAIT)
    assert (stopped.code, f"Node n1 has not reported with version {NEXT}" in stopped.err) == (4, True)
    assert ("raftswarm.deb" in pair.ran("n1")[-1], pair.ran("n2")) == (True, [])
    pair.reports("n1", NEXT)
    printed = swarm("cluster", "upgrade", "--print").out
    assert ("# n1:" in printed, f"# n2: install Raftswarm {NEXT}" in printed) == (False, True)
    pair.reports("n2", NEXT)
    done = swarm("cluster", "upgrade")
    assert (done.code, pair.ran("n1"), pair.ran("n2")) == (0, [], [])
    assert f"All machines run Raftswarm {NEXT}." in done.out and "'swarm-cli cluster finalize'" in done.out


def test_a_second_run_does_not_pass_an_upgraded_node_that_does_not_work(pair: Site, swarm: Run) -> None:
    pair.reports("n1", NEXT)
    node = pair.cluster.node("n1")
    node.description.engine_error = "Docker does not answer."
    pair.cluster.put(node)
    done = swarm("cluster", "upgrade", pair.package(NEXT), NO_WAIT)
    assert (done.code, "No further machine was upgraded" in done.err, pair.ran("n2")) == (4, True, [])
    swarm("cluster", "upgrade", "n2", NO_WAIT)
    assert "raftswarm.deb" in pair.ran("n2")[-1]
    pair.reports("n2", NEXT)
    done = swarm("cluster", "upgrade")
    assert (done.code, "Warning: Node n1 cannot run tasks" in done.err) == (0, True)


def test_an_upgraded_worker_that_is_switched_off_holds_up_no_upgrade(pair: Site, swarm: Run) -> None:
    pair.reports("n2", NEXT)
    node = pair.cluster.node("n2")
    node.status.state = NODE_STATE_DOWN
    pair.cluster.put(node)
    shutil.rmtree(pair.folder / "n2")
    done = swarm("cluster", "upgrade", pair.package(NEXT), NO_WAIT)
    assert "Warning: The daemon of n2 is not connected" in done.err
    assert "raftswarm.deb" in pair.ran("n1")[-1]


def test_an_upgrade_changes_no_machine_unless_it_can_change_all(pair: Site, swarm: Run) -> None:
    assert "name one with --package" in swarm("cluster", "upgrade").err
    pair.package(f"{RELEASE}.7")
    pair.reports("n1", NEXT)
    pair.machine("n2", version="")
    pair.node("n3")
    (pair.folder / "n3" / "node.json").unlink()
    pair.cluster.add_node("n4")
    assert "It is not known how ssh reaches n4" in swarm("cluster", "upgrade").err
    done = swarm("cluster", "upgrade", "n1", "n2", "n3")
    assert (done.code, pair.ran("n1"), pair.ran("n2"), pair.ran("n3")) == (1, [], [], [])
    assert f"n1: It runs {NEXT}, and the newest package here is {RELEASE}.7" in done.err
    assert "n2: It does not run the Debian package under systemd" in done.err
    assert "n3: It is not node n3 any more" in done.err


def test_an_old_engine_is_named_once_and_the_cluster_is_ready(pair, swarm):
    for name in ("n1", "n2"):
        node = pair.cluster.node(name)
        node.description.engine.version = "20.10.24"
        pair.cluster.put(node)
    done = swarm("cluster", "up", "n1", "n2")
    assert done.code == 0
    assert done.err.count("Docker 20.10.24 cannot run images with zstd layers") == 1
    assert "The cluster is ready" in done.out + done.err


@pytest.mark.parametrize(
    ("program_of_n2", "script", "advertised"),
    [
        pytest.param("ip", "", "192.0.2.1", id="all reach each other"),
        pytest.param("ip", "exit 2", "2001:db8::1", id="one has no route"),
        pytest.param("ip", "echo src 192.0.2.1; exit", "2001:db8::1", id="two have the same address"),
        pytest.param("ssh-keyscan", "exit 1", "2001:db8::1", id="one gets no answer"),
        pytest.param("ssh-keyscan", "echo $7 other-key; exit", "2001:db8::1", id="one reaches other machines"),
    ],
)
def test_ipv4_is_taken_if_all_machines_reach_each_other_by_it(site, swarm, program, program_of_n2, script, advertised):
    program("ip", NOTE + '\necho "inet 192.0.2.1/24 src 192.0.2.${PWD##*n}"')
    program("ssh-keyscan", NOTE + '\n[ $6 = 2222 ] && echo "$7 key-of-$7"')
    for number in (1, 2):
        site.machine(f"n{number}")
        site.fault(f"n{number}", "ssh", f"case $script in *'id -u'*) echo 0 2001:db8::{number} 2222; exit ;; esac")
    site.fault("n2", program_of_n2, script)
    printed = swarm("cluster", "up", "n1", "n2", "--print").out
    assert f"--advertise-address={advertised}" in printed


@pytest.mark.skipif(not (has_ipv6() and is_on_this_machine("[::1]:1")), reason="the manager listens on ::1")
def test_a_context_that_works_by_ipv6_also_has_the_name_that_ssh_uses(site, cluster, swarm):
    with reachable(cluster, "[::1]") as served:
        cluster.members["n1"] = MemberStatus("n1", raft_address(served), voter=True, reachable=True)
        node = cluster.node("n1")
        node.manager_address = served
        cluster.put(node)
        site.node("n1", is_manager=True)
        assert swarm("cluster", "up", "n1").code == 0
    assert context("default").managers == (served, served.replace("[::1]", "127.0.0.1"))


@pytest.mark.parametrize(
    ("of_its_name", "advertised"),
    [pytest.param("192.0.2.1", "192.0.2.1", id="its own"), pytest.param("198.51.100.1", "2001:db8::1", id="NAT")],
)
def test_one_machine_takes_the_ipv4_address_of_its_name(site, swarm, program, monkeypatch, of_its_name, advertised):
    program("ip", NOTE + '\necho "inet 192.0.2.1/24"')
    monkeypatch.setattr("socket.gethostbyname_ex", lambda name: (name, [], [of_its_name]))
    site.machine("n1")
    site.fault("n1", "ssh", "case $script in *'id -u'*) echo 0 2001:db8::1 22; exit ;; esac")
    assert f"--advertise-address={advertised}" in swarm("cluster", "up", "n1", "--print").out
