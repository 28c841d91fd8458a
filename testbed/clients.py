"""Clients of Docker's API, fetched into the cache at their first use and never installed."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testbed.apt import Apt
from testbed.errors import RequirementMissing
from testbed.host import Host
from testbed.images.catalogue import cache_folder, locked
from testbed.process import run

CLUSTER_SOCKET = "/run/raftswarm/docker.sock"
ENGINE_SOCKET = "/var/run/docker.sock"
DEBIAN_DOCKER = Path("/usr/bin/docker")

_BUILDX = "0.29.1"
_COMPOSE = {2: "2.40.1", 5: "5.5.1"}
_DOCKER_PY = "7.0.0"  # the source packages of later versions have no tests
_DOCKER_PY_NEEDS = (
    "pytest==7.4.4", "pytest-timeout==2.2.0", "paramiko==3.5.1", "requests==2.31.0", "urllib3==1.26.18",
    "websocket-client==1.3.3",
)  # fmt: skip
_ANSIBLE = "12.3.0"
_ANSIBLE_CORE = "2.19.5"
_ANSIBLE_COLLECTIONS = ("ansible_collections/community/docker/", "ansible_collections/ansible/posix/")
_TESTCONTAINERS = "4.15.0"
_DOCKERODE = "5.0.1"
_PYTHON = sys.implementation.cache_tag  # compiled packages fit only one
_PIP = (sys.executable, "-m", "pip", "--quiet")
_TIMEOUT_S = 600


@dataclass(frozen=True)
class Docker:
    """The docker CLI or compose on a host, with the options that precede every command."""

    host: Host
    program: Path = DEBIAN_DOCKER
    options: tuple[str | Path, ...] = ()
    socket: str = CLUSTER_SOCKET
    has_buildx: bool = True  # as Docker's packages install it

    def __call__(self, *words: str | Path, stdin: str = "") -> str:
        """Run a command that must succeed, and return its output."""
        return self.host.run(self.argv(*words), stdin=stdin).stdout.strip()

    def attempt(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        return self.host.run(self.argv(*words), stdin="", check=False)

    def argv(self, *words: str | Path) -> list[str | Path]:
        settings = f"DOCKER_HOST=unix://{self.socket}", f"DOCKER_CONFIG={self._config_folder()}"
        return ["env", *settings, self.program, *self.options, *words]

    def _config_folder(self) -> Path:
        if not self.has_buildx:
            return self.host.folder / "client-without-buildx"
        plugin = self.host.folder / "client/cli-plugins/docker-buildx"
        if not plugin.exists():
            plugin.parent.mkdir(parents=True, exist_ok=True)
            with contextlib.suppress(FileExistsError):  # another thread was faster
                plugin.symlink_to(buildx())
        return plugin.parents[1]


def buildx() -> Path:
    """Return buildx. Without micromamba, it is the older one of Debian 13."""
    if not shutil.which("micromamba"):
        return _plugin_of_debian("docker-buildx")
    program = _from_conda_forge("docker-buildx", _BUILDX, "docker-buildx")

    def wrap(folder: Path) -> None:
        # This build does not know its own version, and compose refuses a buildx that seems old.
        (folder / program.name).write_text(
            "#!/bin/sh\n"
            f'[ "$1" = docker-cli-plugin-metadata ] || exec "{program}" "$@"\n'
            f'"{program}" "$@" | sed s/v0.0.0+unknown/v{_BUILDX}/\n'
        )
        (folder / program.name).chmod(0o755)

    return _cached(f"docker-buildx-{_BUILDX}-wrapper", wrap) / program.name


def newest_docker() -> Path:
    return _from_conda_forge("docker-cli", "29.5.2", "docker")


def python_3_13() -> Path:
    return _from_conda_forge("python", "3.13", "python3.13")


def traefik() -> Path:
    return _from_conda_forge("traefik", "3.7.1", "traefik")


def garage() -> Path:
    return _from_conda_forge("garage", "2.2.0", "garage")


def actionlint() -> Path:
    return _from_conda_forge("actionlint", "1.7.12", "actionlint")


def compose(major: int) -> Path:
    """Return the program of compose 1, 2 or 5. Without micromamba, 2 is the older one of Debian 13."""
    if major == 1:
        return _cached("docker-compose-1", _unpack_compose_1) / "docker-compose"
    if major == 2 and not shutil.which("micromamba"):
        return _plugin_of_debian("docker-compose")
    return _from_conda_forge("docker-compose", _COMPOSE[major], "docker-compose")


def docker_py() -> Path:
    """Return docker-py's source tree. Its folder `packages` has what its tests import."""
    return _cached(f"docker-py-{_DOCKER_PY}-{_PYTHON}", _unpack_docker_py)


def ansible() -> Path:
    """Return a folder of Python packages with Ansible and its collection for Docker."""
    return _cached(f"ansible-{_ANSIBLE}-{_PYTHON}", _unpack_ansible)


def testcontainers() -> Path:
    """Return a folder of Python packages with testcontainers."""
    install = (*_PIP, "install", f"testcontainers=={_TESTCONTAINERS}", "--target")
    name = f"testcontainers-{_TESTCONTAINERS}-{_PYTHON}"
    return _cached(name, lambda folder: run([*install, folder], timeout_s=_TIMEOUT_S))


def dockerode() -> Path:
    """Return a folder of Node.js modules with dockerode."""
    install = ("npm", "install", "--ignore-scripts", "--no-audit", f"dockerode@{_DOCKERODE}", "--prefix")
    prefix = _cached(f"dockerode-{_DOCKERODE}", lambda folder: run([*install, folder], timeout_s=_TIMEOUT_S))
    return prefix / "node_modules"


def _unpack_ansible(folder: Path) -> None:
    run([*_PIP, "install", "--target", folder, f"ansible-core=={_ANSIBLE_CORE}"], timeout_s=_TIMEOUT_S)
    with tempfile.TemporaryDirectory(dir=folder) as downloads:
        run([*_PIP, "download", "--no-deps", "--dest", downloads, f"ansible=={_ANSIBLE}"], timeout_s=_TIMEOUT_S)
        with zipfile.ZipFile(next(Path(downloads).glob("*.whl"))) as wheel:
            wheel.extractall(folder, [name for name in wheel.namelist() if name.startswith(_ANSIBLE_COLLECTIONS)])


def _unpack_compose_1(folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as name:
        archives = Path(name)
        Apt(archives, "bookworm").download_with_dependencies(["docker-compose"])
        for package in [*archives.glob("python3-*.deb"), *archives.glob("docker-compose_*.deb")]:
            run(["dpkg-deb", "-x", package, folder])
    program = folder / "docker-compose"
    packages = folder / "usr/lib/python3/dist-packages"
    program.write_text(f'#!/bin/sh\nPYTHONPATH="{packages}" exec /usr/bin/python3 -m compose "$@"\n')
    program.chmod(0o755)


def _unpack_docker_py(folder: Path) -> None:
    source = ("--no-deps", "--no-binary", "docker", f"docker=={_DOCKER_PY}")
    run([*_PIP, "download", "--dest", folder, *source], timeout_s=_TIMEOUT_S)
    run(["tar", "-xf", folder / f"docker-{_DOCKER_PY}.tar.gz", "-C", folder, "--strip-components=1"])
    run([*_PIP, "install", "--target", folder / "packages", *_DOCKER_PY_NEEDS], timeout_s=_TIMEOUT_S)


def _plugin_of_debian(name: str) -> Path:
    def unpack(folder: Path) -> None:
        with tempfile.TemporaryDirectory(dir=folder) as archives:
            apt = Apt(Path(archives), "trixie")
            (package,) = apt.offered([name])
            apt.download([package])
            run(["dpkg-deb", "-x", Path(archives, package.file), folder])

    return next(_cached(f"{name}-trixie", unpack).glob(f"usr/*/docker/cli-plugins/{name}"))


def _from_conda_forge(package: str, version: str, program: str) -> Path:
    def install(folder: Path) -> None:
        if not shutil.which("micromamba"):
            raise RequirementMissing(f"{package} {version} comes from conda-forge: install micromamba")
        create = ("micromamba", "create", "-qy", "-c", "conda-forge")
        run([*create, "-p", folder / "root", f"{package}={version}"], timeout_s=_TIMEOUT_S)

    return _cached(f"{package}-{version}", install) / "root/bin" / program


def _cached(name: str, fill: Callable[[Path], object]) -> Path:
    folder = cache_folder().with_name("clients") / name
    with locked(folder.parent):
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            (folder / "complete").touch()
    return folder
