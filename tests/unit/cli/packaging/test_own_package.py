"""The package that a client builds of itself. tests/e2e/fresh_client builds a whole one, and installs it."""

import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_cli.errors import CliError, MachineError
from swarm_cli.main import cli
from swarm_cli.packaging import archive, cache, deb
from swarm_cli.packaging.environment import write
from swarm_cli.packaging.installation import Installation
from swarm_cli.remote.machine import Facts, Machine
from swarm_cli.remote.packages import Package, package_for, provision, with_own_packages


@pytest.fixture
def installation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Installation:
    """One without programs or a page. Its only dependency is in a local folder, and has not the locked hash."""
    with zipfile.ZipFile(tmp_path / "needed-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("needed-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: needed\nVersion: 1\n")
        wheel.writestr("needed-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr("needed-1.dist-info/RECORD", "")
    folder = tmp_path / "raftswarm-2.0.0.dist-info"
    write(folder / "METADATA", "Name: raftswarm\nVersion: 2.0.0\n")
    lock = f"--no-index\n--find-links {tmp_path}\nneeded==1 --hash=sha256:{'0' * 64}\n"
    write(folder / "extra_metadata/requirements.lock", lock)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    found = Installation.find(tmp_path)
    assert found
    return found


@pytest.fixture
def machine() -> Iterator[Machine]:
    made = Machine("n1")
    yield made
    made.connection.close()


@pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="needs Debian's tools")
def test_dpkg_reads_the_archive_and_private_files_become_readable(tmp_path: Path) -> None:
    root, file, long_name = tmp_path / "root", tmp_path / "our.deb", "n" * 150
    write(root / "usr/program", "run", 0o700)
    write(root / "usr" / long_name, "read", 0o600)
    (root / "usr").chmod(0o700)
    deb.add_control("2.0.0", "arm64", root)
    archive.pack(root, file)
    listed = map(str.split, subprocess.check_output(["dpkg-deb", "--contents", file], text=True).splitlines())
    assert {words[-1]: words[:2] for words in listed} == {
        "./": ["drwxr-xr-x", "root/root"],
        "./usr/": ["drwxr-xr-x", "root/root"],
        "./usr/program": ["-rwxr-xr-x", "root/root"],
        f"./usr/{long_name}": ["-rw-r--r--", "root/root"],
    }
    assert subprocess.check_output(["dpkg-deb", "--field", file, "Architecture"]) == b"arm64\n"


def test_a_package_that_was_found_is_preferred_for_its_processor(
    installation: Installation, machine: Machine, capsys: pytest.CaptureFixture[str]
) -> None:
    found = Package(Path("raftswarm_1.0.0_amd64.deb"), "1.0.0", "amd64")
    packages = with_own_packages([found], installation, cli)
    assert "is older than this swarm-cli" in capsys.readouterr().err
    machine.facts = Facts(architecture="amd64")
    assert package_for(machine, packages) is found
    machine.facts = Facts(architecture="arm64")
    assert package_for(machine, packages).path.name == "raftswarm_2.0.0_arm64.deb"


@pytest.mark.parametrize(
    ("architecture", "python", "sentence"), [("armhf", "3.11", "64-bit system"), ("arm64", "3.10", "has Python 3.10")]
)
def test_nothing_is_built_for_a_machine_that_cannot_run_it(
    architecture: str, python: str, sentence: str, installation: Installation, machine: Machine, tmp_path: Path
) -> None:
    machine.facts = Facts(architecture=architecture, python=python, has_systemd=True)
    with pytest.raises(MachineError, match=sentence):
        provision(machine, with_own_packages([], installation, cli), may_install_engine=True)
    assert not (tmp_path / "cache").exists()


def test_the_advice_to_build_by_hand_names_the_processor(machine: Machine) -> None:
    machine.facts = Facts(architecture="arm64")
    with pytest.raises(MachineError, match="'scripts/package deb --arch arm64'"):
        package_for(machine, [])


@pytest.mark.long
def test_a_dependency_with_another_hash_gives_no_package(installation: Installation, tmp_path: Path) -> None:
    with pytest.raises(CliError, match="Hash mismatch"):
        cache.provide(installation, "amd64", cli)
    assert list((tmp_path / "cache/raftswarm").iterdir()) == []


@pytest.mark.long
def test_a_build_shows_how_far_it_has_come(installation: Installation, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(CliError):
        cache.provide(installation, "amd64", cli)
    assert "build the package: getting the dependencies for Python 3.11 (1 of 4)" in capsys.readouterr().err


def test_a_build_replaces_its_own_version_and_keeps_the_way_back(installation, monkeypatch):
    def build(_installation, _architecture, work, *_, **__):
        write(work / "built.deb", "new")
        return work / "built.deb"

    monkeypatch.setattr(deb, "build", build)
    file = cache.file_of(installation, "amd64")
    earlier = file.parents[1] / "earlier/raftswarm_1.0.0_amd64.deb"
    write(earlier, "of the release before")
    write(file.parents[1] / "other/raftswarm_2.0.0_amd64.deb", "of another clone")
    cache.provide(installation, "amd64", cli)
    assert set(file.parents[1].glob("*/*")) == {earlier, file}


def test_a_cache_that_cannot_be_written_is_named(installation: Installation, tmp_path: Path) -> None:
    (tmp_path / "cache").touch()
    with pytest.raises(CliError, match="set XDG_CACHE_HOME"):
        cache.provide(installation, "amd64", cli)


def test_a_package_without_the_page_warns(installation: Installation, capsys: pytest.CaptureFixture[str]) -> None:
    write(cache.file_of(installation, "amd64"), "built before")
    cache.provide(installation, "amd64", cli)
    assert "no web page" in capsys.readouterr().err
