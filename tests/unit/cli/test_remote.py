"""What `cluster up` decides, and what it makes of hostile names and machines; tests/e2e/test_over_ssh.py runs it."""

import contextlib
import fcntl
import os
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.releases import RELEASE, VERSION
from swarm_cli.errors import CliError, InputError, MachineError, MachinesError
from swarm_cli.remote.grow import Growth, Settings, choose_cluster, choose_managers
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Facts, Machine, Machines, explain
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.packages import Package, find_packages, package_for, provision
from swarm_cli.remote.plan import Plan, Step
from swarm_cli.remote.ssh import parse_destination

from tests.unit.cli.conftest import Program, Run
from tests.unit.cli.test_login import reachable
from tests.unit.served_cluster import ServedCluster

Make = Callable[..., Machine]
READY = Facts(architecture="amd64", has_systemd=True, has_engine=True, engine_runs=True, has_raftswarm=True)


@pytest.fixture
def machine() -> Iterator[Make]:
    """Makes machines that have everything installed, unless the arguments say otherwise."""
    made: list[Machine] = []

    def make(name: str = "n1", **facts: Any) -> Machine:
        made.append(Machine(name))
        made[-1].facts = replace(READY, **{"identity": name} | facts)
        return made[-1]

    yield make
    for one in made:
        one.connection.close()


@pytest.mark.parametrize("text", ["h", "a.b@h-1.example", "ann@corp@h", "u@fd00::1", "ssh://u@[::1]:22", "ssh://h:2"])
def test_machines_are_named_as_ssh_names_them(text: str) -> None:
    assert parse_destination(text) == text


@pytest.mark.parametrize(
    "text",
    ["-oProxyCommand=x", "u@-oX", "-l@h", "ssh://-oX", "h;id", "$(id)@h", "`id`", "a b", "h\n", "%d", "db:22", ""],
)
def test_a_name_is_neither_an_option_nor_a_command(text: str, swarm: Run) -> None:
    done = swarm("cluster", "up", "--", text)
    assert done.code == 2 and "is not a machine" in done.err


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("cluster up a b --managers 2", "use an odd number"),
        ("cluster up a --name ../x", "cannot name a context"),
        ("cluster up a --package /dev/null", "There is no raftswarm_VERSION_ARCH.deb"),
        ("--manager a cluster down --yes", "--manager has no effect"),
        ("cluster upgrade", "No machines are known"),
    ],
)
def test_refusals_before_any_login(line: str, sentence: str, swarm: Run) -> None:
    done = swarm(*line.split())
    assert done.code != 0 and sentence in done.err


def test_a_machine_can_neither_flood_nor_control_the_terminal(program: Program, swarm: Run) -> None:
    program(
        "ssh", r"""[ $1 = -G ] && exit; yes "$(printf '\033]0;x\377')" | tr -d '\n' | head -c 9000000 >&2; exit 255"""
    )
    done = swarm("cluster", "up", "n1")
    assert done.code == 1 and len(done.err) < 2000
    assert "\x1b" not in done.err and r"\x1b]0;x" in done.err


@pytest.mark.parametrize(
    "node", ["{", "[]", "[" * 99999, '{"node_id": "$(id)", "cluster_id": "c", "advertise_address": "n:1"}'], ids=len
)
def test_a_node_file_of_another_form_is_refused(node: str) -> None:
    with pytest.raises(MachineError, match="damaged files"):
        Facts.parse(f"kernel=Linux\nnode={node}", "")


@pytest.mark.parametrize("address", ["127.0.0.1", "::1", "fe80::1", "fd00::1%$(id)", "--help"])
def test_an_address_that_others_cannot_use_is_not_advertised(address: str) -> None:
    assert Facts.parse("kernel=Linux", address).address == ""


def test_a_package_that_was_removed_tells_no_version() -> None:
    assert Facts.parse("kernel=Linux\ncli=yes\npackage=config-files\nversion=0.1.0", "").version == ""


def test_a_printed_command_runs_exactly_its_script(program: Program, machine: Make) -> None:
    program("ssh", 'exec sh -c "$3"')
    program("sudo", 'exec "$@"')
    line = machine().connection.shown("""printf %s '$(id) `id` " \\\n' "it's" """)
    assert subprocess.check_output(["sh", "-c", line], text=True) == """$(id) `id` " \\\nit's"""


def test_no_other_user_can_hold_up_a_change(program: Program, machine: Make, tmp_path: Path) -> None:
    """Anyone who can read a file can lock it."""
    program("ssh", f'for last; do :; done; umask 022; exec sh -c "$(printf %s "$last" | sed s,/run/,{tmp_path}/,g)"')
    machine().change(f"cat >{tmp_path}/made", "token")
    modes = [(tmp_path / name).stat().st_mode & 0o777 for name in ("raftswarm-setup.lock", "made")]
    assert (modes, (tmp_path / "made").read_text()) == ([0o600, 0o644], "token")


def test_a_source_that_does_not_matter_is_not_blamed() -> None:
    assert str(explain("W: Failed to fetch x\nE: Packages need to be removed.")) == "Packages need to be removed."


@pytest.mark.parametrize(
    ("roles", "wanted", "chosen"),  # m: a manager, w: a worker, -: not a node
    [
        ("--", None, [0]),
        ("-----", None, [0, 1, 2]),
        ("m-m-", None, [1]),
        ("mw-", None, []),
        ("mw-", 3, [1, 2]),
        ("mmmmm-", None, []),
        ("---", 1, [0]),
        ("--", 3, "too few machines"),
        ("mmm", 1, "3 managers already"),
    ],
)
def test_who_becomes_a_manager(roles: str, wanted: int | None, chosen: list[int] | str, machine: Make) -> None:
    machines = [machine(f"n{i}", node_id="" if role == "-" else f"{role}{i}") for i, role in enumerate(roles)]
    existing = [one.facts.node_id for one in machines if one.facts.node_id.startswith("m")]
    if isinstance(chosen, str):
        with pytest.raises(InputError, match=chosen):
            choose_managers(machines, existing, wanted)
    else:
        assert choose_managers(machines, existing, wanted) == [machines[i] for i in chosen]


def test_machines_never_join_a_cluster_by_accident(machine: Make) -> None:
    node, bare, again = machine("a", node_id="a", cluster_id="theirs"), machine("b"), machine("c", identity="b")
    with pytest.raises(CliError, match="choose another --name"):
        choose_cluster(Inventory("default", "production", {"x": "x"}), [bare])
    inventory = Inventory("default")
    choose_cluster(inventory, [node, bare])
    with pytest.raises(MachinesError, match=r"a: It is a node of another cluster.* c: It is the same machine as b"):
        Growth(Machines(), inventory, [node, bare, again], Settings([], True, 0)).plan([])
    choose_cluster(inventory, [node])
    assert inventory.cluster_id == "theirs"


def test_a_machine_cannot_pass_for_another_node(machine: Make) -> None:
    liar, inventory = machine("b", node_id="1", cluster_id="c"), Inventory("default", "c", {"a": "1", "b": "2"})
    assert inventory.node_ids([liar]) == {liar: "2"}


def test_managers_are_asked_before_workers() -> None:
    Inventory("default", "c", {"a": "1", "b": "2", "c": "3"}).put_first(["3"])
    assert list(Inventory.load("default").machines) == ["c", "a", "b"]


@pytest.fixture
def listed(cluster: ServedCluster, machine: Make, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, Machine]]:
    """The machines that ssh reaches. `n1` has the cluster's manager; so has `liar`, for all that one can tell."""
    nodes = {"n1": cluster.node("n1").id, "liar": "worker", "removed": "removed", "foreign": "foreign"}
    up = {
        name: machine(name, node_id=node_id, cluster_id="other" if name == "foreign" else "cluster", manager_runs=True)
        for name, node_id in nodes.items()
    }

    def reach(_: Machines, names: list[str]) -> tuple[list[Machine], dict[str, MachineError]]:
        return [up[one] for one in names if one in up], {one: MachineError("Down.") for one in names if one not in up}

    def connect(manager: RemoteManager) -> Client:
        name = "nothing" if manager.machine.name == "removed" else "manager"
        endpoint = Endpoint(f"unix:{os.environ['RAFTSWARM_RUN_DIR']}/{name}.sock")
        return clients.enter_context(Client(Access((endpoint,)), budget_s=0.2 if name == "nothing" else 30))

    monkeypatch.setattr(Machines, "reach", reach)
    monkeypatch.setattr(RemoteManager, "_connect", connect)
    with contextlib.ExitStack() as clients:
        yield up


@pytest.mark.long
def test_machines_that_are_down_removed_or_of_another_cluster_are_passed_over(listed: dict[str, Machine]) -> None:
    inventory = Inventory("default", "cluster", {"down": "down", "foreign": "was", "removed": "removed", "n1": ""})
    assert inventory.find_manager(Machines()).machine is listed["n1"]
    del listed["n1"]
    with pytest.raises(MachinesError, match=r"down: Down.*removed: .* has no quorum.*No manager of 'default'"):
        inventory.find_manager(Machines())


def test_the_context_says_who_the_managers_are(
    listed: dict[str, Machine], cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    inventory = Inventory("default", "cluster", {"liar": "worker", "n1": listed["n1"].facts.node_id})
    assert swarm("context", "create", "default").code == 0
    with reachable(cluster) as address:
        monkeypatch.setenv("SWARM_MANAGERS", address)
        assert inventory.find_manager(Machines()).machine is listed["n1"]
        listed["liar"].facts = listed["n1"].facts
        del listed["n1"]
        with pytest.raises(MachinesError, match="No manager of 'default'"):
            inventory.find_manager(Machines())


@pytest.mark.parametrize("manager_runs", [True, False])
def test_down_tells_of_nodes_that_stay(
    manager_runs: bool, cluster: ServedCluster, machine: Make, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.add_node("by-hand")
    Inventory("default", "c", {"admin@n1": ""}).save()
    listed = machine("admin@n1", node_id="n1", cluster_id="c", manager_runs=manager_runs)
    monkeypatch.setattr(Machines, "reach", lambda *_: ([listed], {}))
    monkeypatch.setattr(Machine, "change", lambda *_: None)
    with Client(Access((Endpoint(f"unix:{os.environ['RAFTSWARM_RUN_DIR']}/manager.sock"),))) as client:
        monkeypatch.setattr(RemoteManager, "_connect", lambda _: client)
        asked, done = swarm("cluster", "down"), swarm("cluster", "down", "--yes")
    assert asked.code == 1 and ("and stay: by-hand;" if manager_runs else "No manager answers") in asked.err
    assert done.code == 0 and "is deleted on admin@n1." in done.out
    assert ("remain on by-hand:" in done.out) == manager_runs


def test_ctrl_c_says_how_to_continue(machine: Make, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(KeyboardInterrupt):
        Plan([{machine(): [Step("install", Mock(side_effect=KeyboardInterrupt))]}]).run()
    assert "run the same command" in capsys.readouterr().err


def test_a_survey_says_that_it_waits(machine: Make, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_here(script: str, timeout_s: float) -> Mock:
        done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False, timeout=60)
        return Mock(code=done.returncode, out=done.stdout)

    busy = machine()
    monkeypatch.setattr(busy.connection, "run", run_here)
    with (tmp_path / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        monkeypatch.setattr("swarm_cli.remote.machine._LOCK", lock.name)
        monkeypatch.setattr("swarm_cli.remote.machine.echo", lambda *_, **__: lock.close())
        busy.survey()
        assert lock.closed and busy.facts.system


def test_the_newest_package_for_the_processor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, machine: Make) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "dist").mkdir()
    for name in ("0.9.0_amd64", "0.10.0_amd64", "0.10.0~rc1_amd64", "0.11.0_arm64"):
        (tmp_path / "dist" / f"raftswarm_{name}.deb").touch()
    assert package_for(machine(), find_packages([])).version == "0.10.0"
    with pytest.raises(InputError, match="is not a Debian package"):
        provision(machine(has_raftswarm=False), find_packages([]), may_install_engine=True)


@pytest.mark.parametrize(
    ("facts", "may_install", "sentence"),
    [
        ({"engine_runs": False}, False, "--engine install"),
        ({"engine_runs": False, "has_systemd": False}, True, "lacks apt or systemd"),
        ({"has_raftswarm": False, "architecture": ""}, True, "has no apt"),
        ({"has_raftswarm": False, "architecture": "arm64"}, True, "raftswarm_VERSION_arm64.deb"),
    ],
)
def test_what_cannot_be_installed(facts: dict[str, Any], may_install: bool, sentence: str, machine: Make) -> None:
    with pytest.raises(MachineError, match=sentence):
        provision(machine(**facts), [], may_install_engine=may_install)


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize(
    ("installed", "offered", "outcome"),
    [
        ("9.0.0", [VERSION], f"install Raftswarm {VERSION}"),
        ("0.0.1", ["9.0.0", VERSION], f"install Raftswarm {VERSION}"),
        ("", ["9.0.0", VERSION], f"install Raftswarm {VERSION}"),
        ("9.0.0", [], "does not admit Raftswarm 9.0.0"),
        ("", ["0.0.1"], "does not admit Raftswarm 0.0.1"),
    ],
)
def test_a_machine_joins_with_a_version_that_the_cluster_admits(
    is_new: bool,
    installed: str,
    offered: list[str],
    outcome: str,
    listed: dict[str, Machine],
    machine: Make,
    tmp_path: Path,
) -> None:
    (file := tmp_path / "package").write_text("!<arch>\n")
    settings = Settings([Package(file, version, "amd64") for version in offered], True, 0, overlay_encryption="off")
    inventory = Inventory("default") if is_new else Inventory("default", "cluster", {"n1": ""})
    new = machine("new", version=installed, has_raftswarm=bool(installed))
    growth = Growth(
        Machines(), inventory, [machine(version=f"{RELEASE}.99") if is_new else listed["n1"], new], settings
    )
    if outcome.startswith("install"):
        assert outcome in [step.title for step in growth.plan([]).steps()[new]]
    else:
        with pytest.raises(MachinesError, match=f"new: .*{outcome}.*--package"):
            growth.plan([])


@pytest.mark.parametrize(
    ("output", "where"),
    [
        (
            "dpkg: error processing /a.deb:\n cannot copy './usr/a' to '/usr/a.dpkg-new' (No space left on device)",
            " at /usr/a.dpkg-new",
        ),
        ("E: You don't have enough free space in /var/cache/apt/archives/.", " at /var/cache/apt/archives"),
        ("E: Write error - write (28: No space left on device)", ""),
    ],
)
def test_a_full_disk_is_named(output: str, where: str) -> None:
    """dpkg removes what it has unpacked, so `df` shows room afterwards."""
    assert f"disk is full{where};" in str(explain(output))


@pytest.mark.parametrize(("typed", "error"), [(["typo", "right"], ""), (["typo"] * 3, "sudo refuses the password")])
def test_the_password_for_sudo_may_be_mistyped_twice(
    typed: list[str], error: str, program: Program, monkeypatch: pytest.MonkeyPatch
) -> None:
    program("ssh", '[ $1 = -G ] && exit; for last; do :; done; exec sh -c "$last"')
    program("id", "echo 1000")
    program(
        "sudo",
        """[ $1 = -n ] && echo a password is required >&2 && exit 1
        read typed; [ $typed = right ] && echo kernel=Linux && exit; echo 1 incorrect password attempt >&2; exit 1""",
    )
    monkeypatch.setattr("sys.stdin", Mock(isatty=lambda: True))
    monkeypatch.setattr("click.prompt", prompt := Mock(side_effect=typed))
    with Machines() as connections:
        _, errors = connections.reach(["n1"])
    assert (str(errors.get("n1", "")).partition(";")[0], prompt.call_count) == (error, len(typed))


@pytest.mark.parametrize(("node_id", "titles"), [("1", ["start the daemon"]), ("", [])])
def test_the_stopped_daemon_of_a_node_is_started(node_id: str, titles: list[str], machine: Make) -> None:
    stopped = machine(node_id=node_id, daemon_is_stopped=True)
    assert [step.title for step in provision(stopped, [], may_install_engine=False)] == titles


def test_the_address_of_a_joining_machine_is_for_join(listed: dict[str, Machine], machine: Make) -> None:
    settings = Settings([], True, 0, advertise_address="192.0.2.1:3377")
    with pytest.raises(InputError, match="swarm-cli join --advertise-address"):
        Growth(Machines(), Inventory("default", "cluster", {"n1": ""}), [machine("new")], settings)
