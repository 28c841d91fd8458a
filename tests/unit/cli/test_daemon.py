"""How `init`, `leave` and `doctor` start and stop swarm-worker: as a unit of systemd, or as a process."""

import json
import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.doctor_pb2 import Check, CheckList
from swarm_api.node_file import NodeFile
from swarm_api.node_paths import NodePaths
from swarm_api.node_pb2 import JoinRequest
from swarm_api.security.identity import ROLE_WORKER
from swarm_cli.errors import DaemonError
from swarm_cli.local import daemon, unit

from tests.unit.cli.conftest import Program, Run

INIT = ("init", "--advertise-address", "10.0.0.1")


@pytest.fixture(autouse=True)
def no_systemd(tmp_path: Path, program: Program, monkeypatch: pytest.MonkeyPatch) -> None:
    """A machine without systemd, whose swarm-worker is the one next to swarm-cli."""
    monkeypatch.setattr(daemon, "_SYSTEMD", tmp_path / "systemd")
    monkeypatch.setattr(sys, "argv", [str(tmp_path / "swarm-cli")])
    program("swarm-worker", "exit 1")


@pytest.fixture
def units(tmp_path: Path, program: Program, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of the units of a systemd that notes its commands, and cannot start the daemon."""
    (folder := tmp_path / "systemd").mkdir()
    for name in ("_OWN_FILE", "_DROP_IN"):
        monkeypatch.setattr(unit, name, folder / getattr(unit, name).relative_to("/etc/systemd/system"))
    monkeypatch.setattr(unit, "PACKAGED_FILE", tmp_path / "packaged.service")
    program("systemctl", f'echo "$1" >>{tmp_path}/commands; [ $1 != restart ]')
    program("journalctl", """echo '{"event": "cannot start", "error": "no engine"}'""")
    return folder


def be_a_node(tmp_path: Path) -> None:
    (folder := tmp_path / "state" / "node").mkdir(parents=True)
    NodeFile("n1", "c1", ROLE_WORKER, "10.0.0.2:2377").save(folder)


def test_a_unit_that_does_not_start_is_quoted_and_removed(units: Path, swarm: Run, tmp_path: Path) -> None:
    done = swarm(*INIT)
    assert (done.code, done.err) == (1, "Error: The daemon (swarm-worker) does not start: cannot start: no engine\n")
    assert (tmp_path / "commands").read_text().split() == ["enable", "restart", "disable", "daemon-reload"]
    assert not list(units.iterdir())


def test_a_node_keeps_a_unit_that_does_not_start(units: Path, swarm: Run, tmp_path: Path) -> None:
    be_a_node(tmp_path)
    assert "does not start" in swarm("leave").err
    assert (units / "raftswarm.service").read_text() == unit.unit_text()
    assert "disable" not in (tmp_path / "commands").read_text()


def test_the_unit_runs_this_installation_with_these_paths(
    units: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unit.PACKAGED_FILE.touch()
    monkeypatch.chdir(tmp_path)
    unit.enable(daemon.Daemon(NodePaths(Path('/my "data"'), Path("/100%/$HOME")), "w.toml").command())
    (drop_in,) = (path for path in units.rglob("*") if path.is_file())  # the package has the unit itself
    assert drop_in.read_text().splitlines()[-1] == (
        rf'ExecStart={tmp_path}/swarm-worker --state-dir "/my \"data\"" --run-dir /100%%/$$HOME '
        f"--config {tmp_path}/w.toml"
    )


def test_stopping_removes_only_what_starting_wrote(units: Path, tmp_path: Path) -> None:
    held = daemon.Daemon(NodePaths(tmp_path / "state", tmp_path / "run"))
    held.stop()
    assert not (tmp_path / "commands").exists(), "someone else runs this daemon"
    unit.enable(held.command())
    (own := units / "raftswarm.service.d" / "override.conf").touch()
    held.stop()
    assert sorted(units.rglob("*")) == [own.parent, own]


def test_an_edited_copy_of_the_packaged_unit_stays(units: Path, tmp_path: Path) -> None:
    unit.PACKAGED_FILE.touch()
    (edited := units / "raftswarm.service").write_text(unit.unit_text() + "Nice=5\n")
    held = daemon.Daemon(NodePaths(tmp_path / "state", tmp_path / "run"))
    unit.enable(held.command())
    held.stop()
    assert list(units.iterdir()) == [edited]


def test_what_systemd_refuses_is_said(units: Path, program: Program, swarm: Run) -> None:
    program("systemctl", "echo 'Unit file is masked.' >&2; exit 1")
    assert swarm(*INIT).err == "Error: 'systemctl enable --quiet raftswarm.service' failed: Unit file is masked.\n"
    (units / "raftswarm.service").unlink()
    (units / "raftswarm.service").mkdir()
    assert swarm(*INIT).err == f"Error: The unit {units}/raftswarm.service cannot be written: Is a directory.\n"


def test_a_daemon_that_cannot_be_run_is_named(swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "does not start: its log is empty" in swarm(*INIT).err
    (tmp_path / "swarm-worker").chmod(0o644)
    assert f"cannot be started: {tmp_path}/swarm-worker: Permission denied." in swarm(*INIT).err
    (tmp_path / "swarm-worker").unlink()
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "swarm-worker is not installed" in swarm(*INIT).err


def test_the_daemon_of_the_image_is_only_waited_for(
    swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RAFTSWARM_MACHINE_ROOT", str(tmp_path))
    monkeypatch.setattr(daemon, "_START_S", 0.0)
    assert "does not answer within 0 s" in swarm(*INIT).err
    assert not (tmp_path / "state" / "log").exists()


@pytest.fixture
def deaf(tmp_path: Path) -> Iterator[socket.socket]:
    """The socket of a daemon that hangs."""
    (tmp_path / "run").mkdir()
    with socket.create_server(str(tmp_path / "run" / "node.sock"), family=socket.AF_UNIX) as listener:
        yield listener


def test_a_daemon_that_hangs_or_died_points_to_its_log(deaf: socket.socket, tmp_path: Path) -> None:
    held = daemon.Daemon(NodePaths(tmp_path / "state", tmp_path / "run"))
    with pytest.raises(DaemonError, match=r"did not finish within 0 s; see its log \(.*/state/log/worker\.log\)"):
        held.call(lambda stub: stub.Join, JoinRequest(), 0.01)
    deaf.close()  # its file stays
    (tmp_path / "systemd").mkdir()
    assert not held.answers()
    with pytest.raises(DaemonError, match=r"stopped; see its log \(journalctl -u raftswarm\.service\)"):
        held.status()


def test_init_needs_root(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RAFTSWARM_STATE_DIR")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    done = swarm(*INIT)
    assert (done.code, done.err.endswith("use sudo.\n")) == (1, True)


# -- doctor -----------------------------------------------------------------------------------------


@pytest.fixture
def checks(tmp_path: Path, program: Program, monkeypatch: pytest.MonkeyPatch) -> None:
    """The user is root, and of this machine's checks one fails."""
    found = [
        Check(node="here", subject=Check.SUBJECT_VERSION, result=Check.RESULT_OK, finding="It fits."),
        Check(node="here", subject=Check.SUBJECT_NODE, result=Check.RESULT_FAILURE, finding="No.", remedy="reboot"),
    ]
    (tmp_path / "checks").write_bytes(CheckList(checks=found).SerializeToString())
    program("swarm-worker", f"cat >{tmp_path}/request; cat {tmp_path}/checks")
    monkeypatch.setattr(os, "geteuid", lambda: 0)


@pytest.mark.usefixtures("checks")
def test_without_a_cluster_doctor_checks_this_machine(swarm: Run) -> None:
    done = swarm("doctor")
    assert (done.code, done.err) == (1, "")
    assert done.out.splitlines() == [
        "here",
        "  version        ok       It fits.",
        "  node           failure  No.",
        "                          $ reboot",
        "",
        "ok: 1, warning: 0, failure: 1",
    ]


@pytest.mark.usefixtures("checks")
def test_before_join_checks_the_way_to_that_manager(swarm: Run, tmp_path: Path) -> None:
    done = swarm("doctor", "--before-join", "10.0.0.1", "--data-path-address", "eth1", "--format", "json")
    assert (done.code, json.loads(done.out)["ok"]) == (1, False)
    request = JoinRequest.FromString((tmp_path / "request").read_bytes())
    assert request == JoinRequest(remote_addresses=["10.0.0.1:2377"], data_path_address="eth1")


@pytest.mark.usefixtures("checks")
def test_checks_that_cannot_run_say_why(swarm: Run, program: Program, monkeypatch: pytest.MonkeyPatch) -> None:
    program("swarm-worker", "echo 'a warning\nswarm-worker: w.toml has no key x.' >&2; exit 2")
    assert swarm("doctor").err == "Error: w.toml has no key x.\n"
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert "Checking this machine needs root" in swarm("doctor").err


@pytest.mark.usefixtures("checks")
@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("doctor --before-join m --node n1", "give one of them"),
        ("doctor --advertise-address 10.0.0.2", "are for --before-join"),
        ("--context nope doctor", "no context 'nope'"),
        ("doctor --node n2", "cluster"),
    ],
)
def test_this_machine_does_not_stand_in_for_what_was_asked(line: str, sentence: str, swarm: Run) -> None:
    done = swarm(*line.split())
    assert (done.code != 0, done.out, sentence in done.err) == (True, "", True)


@pytest.mark.long
@pytest.mark.parametrize("flags", [(), ("--ignore-check", "sysctls")])
def test_a_daemon_without_privileges_makes_nothing_and_ends(swarm, program, tmp_path, flags):
    unprivileged = "setpriv --bounding-set -net_admin --inh-caps -net_admin" if os.geteuid() == 0 else ""
    program("swarm-worker", f'exec {unprivileged} {Path(sys.executable).with_name("swarm-worker")} "$@"')
    done = swarm("init", "--advertise-address", "127.0.0.1", *flags)
    assert done.code == 1
    assert done.err.startswith("Error: This machine cannot be a node, because swarm-worker may not change its firewall")
    assert "--ignore-check" not in done.err
    assert [path.name for path in (tmp_path / "state").iterdir()] == ["log"]
    assert not NodePaths.find(None, None).worker_pid_file.exists()
