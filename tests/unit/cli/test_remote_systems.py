"""`cluster up` on machines as people have them: other shells, Pythons and engines, and an apt that is busy."""

import fcntl
import json
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from swarm_cli.errors import LoginError, MachineError
from swarm_cli.packaging import archive, deb
from swarm_cli.remote.machine import Facts, Machine, explain
from swarm_cli.remote.packages import Package, install, provision
from swarm_cli.remote.python_versions import supported_pythons

from tests.programs import needs
from tests.unit.cli.conftest import Program

pytestmark = [pytest.mark.long, pytest.mark.skipif(not shutil.which("apt-get"), reason="needs Debian's tools")]

LOCKED = "echo 'E: Could not get lock /var/cache/apt/archives/lock. It is held by process 7 (apt-get)'; exit 100"


@pytest.fixture
def machine(program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    """A machine whose scripts run here, through $SHELL, with their files in the test's folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SHELL", "/bin/sh")
    moved = (
        '"$(printf %s "$last" | sed -E "s,/run/|/var/(cache|lib)/,./,g; s,/etc/(docker|default|systemd),./etc/\\1,g")"'
    )
    program("ssh", f"[ $1 = -G ] && exit; for last; do :; done; exec $SHELL -c {moved}")
    program("sudo", 'exec "$@"')
    for name in ("apt-get", "apt-cache", "dpkg", "dpkg-query", "systemctl", "sleep"):
        program(name, "")
    made = Machine("n1")
    made.facts = Facts(architecture="amd64", has_systemd=True)
    yield made
    made.connection.close()


@pytest.fixture
def package(tmp_path: Path) -> Package:
    """Our package, without its programs."""
    root, file = tmp_path / "root", tmp_path / "raftswarm_1.0.0_amd64.deb"
    deb.add_control("1.0.0", "amd64", root)
    (root / "DEBIAN").chmod(0o755)
    archive.pack(root, file)
    return Package(file, "1.0.0", "amd64")


def install_engine(machine: Machine) -> None:
    (step,) = install(machine, None, with_engine=True)
    step.run(print)


@pytest.mark.parametrize("shell", ["sh", "bash", pytest.param("tcsh", marks=needs("tcsh")), "fish"])
def test_a_script_passes_any_login_shell(shell: str, machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHELL", shutil.which(shell) or pytest.skip(f"{shell} is not installed"))
    text = "it's !1 \\\\ \\' \\n \\c \\1 %s $HOME `id` \"é\"\n\nend\n"
    script = f"cat <<'EOF'\n{text}EOF\ncat; exit 3"
    machine.connection.log_in()
    done = machine.connection.run(script, b"input")
    assert (done.code, done.out) == (3, f"{text}input")
    printed = subprocess.run(["sh", "-c", machine.connection.shown(script)], input=b"", capture_output=True)
    assert (printed.returncode, printed.stdout.decode()) == (3, text)
    machine.survey()
    assert machine.facts.identity


def test_sudo_rs_may_refuse_a_password_and_read_past_the_right_one(machine: Machine, program: Program) -> None:
    program("id", "echo 1000")
    reads_ahead = "/bin/sleep 0.2; typed=$(dd bs=64K count=1 status=none | head -n 1)"
    refuses = "echo 'sudo-rs: Authentication failed, try again.' >&2; cat; exit 1"
    program("sudo", f'{reads_ahead}; [ "$typed" = right ] || {{ {refuses}; }}; shift 4; exec "$@"')
    machine.connection.log_in()
    with pytest.raises(LoginError, match="refuses the password"):
        machine.connection.become_root("typo")
    machine.connection.become_root("right")
    assert machine.connection.run("cat", b"a token").out == "a token"


def test_apt_is_asked_again_until_its_lists_are_free(machine: Machine, program: Program, tmp_path: Path) -> None:
    """The real apt, with no sources. The lock is gone after the first wait."""
    (tmp_path / "lists/partial").mkdir(parents=True)
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}"; Dir::State::Lists "{tmp_path}/lists";\n')
    program("apt-get", '[ $1 = update ] || exit 0; APT_CONFIG=apt.conf /usr/bin/apt-get "$@" 2>&1 | tee -a said')
    program("sleep", "rm lists/lock; mv said before")
    with (tmp_path / "lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        install_engine(machine)
    assert ["Could not get lock" in Path(name).read_text() for name in ("before", "said")] == [True, False]


@pytest.mark.parametrize("command", ["update", "install"])
def test_a_lock_that_stays_is_named(command: str, machine: Machine, program: Program) -> None:
    program("seq", "echo 1 2")
    program("apt-get", f"[ $1 = {command} ] || exit 0; {LOCKED}")
    with pytest.raises(MachineError, match=r"still uses apt after 5 minutes .*held by process 7"):
        install_engine(machine)


def test_a_package_tells_its_pythons(package: Package) -> None:
    assert supported_pythons(package.content) == ("3.11", "3.12", "3.13", "3.14")
    assert [supported_pythons(package.content[:size]) for size in (8, 100, 200)] == [(), (), ()]


@pytest.mark.parametrize(("python", "remedy"), [("3.9", "upgrade"), ("3.10", "upgrade"), ("3.15", "name a newer")])
def test_a_python_that_does_not_fit_gets_no_plan(python: str, remedy: str, machine: Machine, package: Package) -> None:
    machine.facts = replace(machine.facts, python=python)
    with pytest.raises(MachineError, match=f"has Python {python}, and .* needs 3.11 to 3.14; {remedy}"):
        provision(machine, [package], may_install_engine=True)
    for fitting in ("3.11", "3.14", ""):
        machine.facts = replace(machine.facts, python=fitting)
        assert provision(machine, [package], may_install_engine=True)[0].title.startswith("copy")


@pytest.mark.parametrize(
    ("installed", "offered", "python"),
    [("3.10.6-1~22.04", "3.12.3-0", "3.10"), ("", "3.14.3-1", "3.14"), ("", "(none)", "")],
)
def test_the_survey_finds_python(installed: str, offered: str, python: str, machine: Machine, program: Program) -> None:
    program("dpkg-query", f"[ $4 = python3 ] && printf '{installed}'")
    program("apt-cache", f"echo '  Candidate: {offered}'")
    machine.survey()
    assert machine.facts.python == python


def test_a_python_that_only_apt_finds_out_about_is_not_blamed_on_the_network() -> None:
    said = " raftswarm : Depends: python3 (>= 3.11) but 3.10.6-1 is to be installed\nE: you have held broken packages."
    assert str(explain(said)).startswith("A package needs python3 (>= 3.11), and its system has 3.10.6-1;")


@pytest.mark.parametrize(
    ("name", "status", "engine"),
    [
        ("docker-ce", "unpacked", "docker-ce"),
        ("containerd.io", "installed", "docker-ce"),
        ("docker-ce-cli", "installed", "docker-ce"),
        ("docker-ce", "config-files", "docker.io"),
    ],
)
def test_the_engine_fits_the_packages_that_are_there_and_can_build_from_git(
    name: str, status: str, engine: str, machine: Machine, program: Program
) -> None:
    program("dpkg-query", f"[ $4 = {name} ] && printf {status}")
    program("apt-cache", "echo Package: $2")
    program("apt-get", 'echo "$*" >asked')
    machine.survey()
    install_engine(machine)
    asked = set(Path("asked").read_text().split())
    assert asked & {"docker-ce", "docker.io", "git", "xz-utils"} == {engine, "git", "xz-utils"}


@pytest.mark.parametrize(("status", "has_engine"), [("installed", True), ("unpacked", False)])
def test_docker_ce_is_an_engine_once_it_is_whole(status: str, has_engine: bool) -> None:
    assert Facts.parse(f"kernel=Linux\ndockerd=yes\nengine_package=\ndocker_ce={status}", "").has_engine == has_engine


def test_a_new_engine_has_the_recommended_settings_when_apt_starts_it(machine: Machine, program: Program) -> None:
    program("apt-get", "[ $1 = update ] || cp etc/docker/daemon.json seen")
    install_engine(machine)
    assert json.loads(Path("seen").read_text()) == {"live-restore": True, "userland-proxy": False}


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("etc/docker/daemon.json", "{}"),
        ("etc/systemd/system/docker.service.d/own.conf", "ExecStart=dockerd --live-restore"),
        ("docker/swarm/docker-state.json", "{}"),
    ],
)
def test_an_existing_configuration_of_the_engine_stays(machine: Machine, path: str, text: str) -> None:
    Path(path).parent.mkdir(parents=True)
    Path(path).write_text(text)
    install_engine(machine)
    assert Path(path).read_text() == text
    assert set(Path().glob("etc/docker/*")) <= {Path(path)}
