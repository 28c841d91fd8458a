"""How long it takes to build the example rnn from its Dockerfiles, and to have its images on four hosts.

Ours       `swarm-cli up --detach` of the example with all services global, until each engine has the three images
Floor      `docker build` of the three on one host, then one `docker save | docker load` to each other host, all at once
Same       hosts and Dockerfiles; every turn begins with the base image on all hosts, and without a cache. The base is
           a real Debian, whose apt reads from a web server on the first host. At the end the example runs as it is
"""

from __future__ import annotations

import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import yaml

from bench.arena import hosts_up, parser
from bench.figures import Figure, Limit, Report
from testbed.apt import debian_source
from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.images.catalogue import EXAMPLE_IMAGES, cache_folder, locked
from testbed.images.recipe import DEBIAN
from testbed.layout import CHECKOUT
from testbed.process import run, wait_until
from testbed.swarm import Swarm

RNN = CHECKOUT / "examples" / "rnn"
SERVICES = ("front", "worker", "redis")
TIMEOUT_S = 1500
_OFFER = """
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only -o Dir::Cache::archives={folder} \
    nginx busybox-static nodejs redis-server && cd {folder} && apt-ftparchive packages . >Packages
"""


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, rounds=2)
    arguments.add_argument("--engine", help="version of Docker (default: this machine's)")
    arguments.add_argument("--containerd", action="store_true", help="use containerd's image store")
    options, report = arguments.parse_args(argv), Report("build")
    debian = _debian()
    with hosts_up(options.testbed, 4, engine=options.engine) as arena, tempfile.TemporaryDirectory() as folder:
        first, swarm = arena.hosts[0], Swarm(arena.hosts, managers=1)
        in_parallel(lambda host: host.engine.use_containerd_store(), arena.hosts if options.containerd else [])
        _provide_base(arena.hosts, debian)
        swarm.form()
        turns = [(_ours(swarm, Path(folder)), _floor(arena.hosts)) for _ in range(options.rounds)]
        first.run(["env", "-C", RNN, "swarm-cli", "up"], timeout_s=TIMEOUT_S)
        print(first.run(["curl", "-fsS", "--retry", "10", f"http://{first.address}:8080/"]).stdout, file=sys.stderr)
    if turns:
        ours, floor = zip(*turns, strict=True)
        limits = [Limit("ratio", 1.5)]
        report.figures.append(Figure("rnn built and on four hosts", "s", ours, floor, "build, save | load", limits))
        report.print()
    return 0


def _debian() -> Path:
    """A folder with base.tar, and with the packages that the Dockerfiles install."""
    folder = cache_folder() / "debian"
    with locked(folder):
        if not (folder / "base.tar").exists():
            (folder / "partial").mkdir(exist_ok=True)
            flags = ["--variant=apt", "--dpkgopt=force-unsafe-io", f"--customize-hook={_OFFER.format(folder=folder)}"]
            bootstrap = ["mmdebstrap", *flags, "bookworm", f"{folder}/new.tar", debian_source()]
            run(["unshare", "--mount", *bootstrap], timeout_s=TIMEOUT_S)
            (folder / "new.tar").rename(folder / "base.tar")
    return folder


def _provide_base(hosts: Sequence[Host], debian: Path) -> None:
    first = hosts[0]
    first.spawn([sys.executable, "-m", "http.server", "-d", debian, "8099"], first.folder / "apt.log")
    first.run(["docker", "import", debian / "base.tar", "bare"], timeout_s=TIMEOUT_S)
    source = f"deb [trusted=yes] http://{first.address}:8099 ./"
    first.run(["docker", "build", "-t", DEBIAN, "-"], stdin=f"FROM bare\nRUN echo '{source}' >/etc/apt/sources.list")
    _pipe(hosts, [DEBIAN])


def _pipe(hosts: Sequence[Host], images: Sequence[str]) -> None:
    save = f"docker -H unix://{hosts[0].engine.socket} save {' '.join(images)}"
    in_parallel(lambda host: host.run(["sh", "-c", f"{save} | docker load"], timeout_s=TIMEOUT_S), hosts[1:])


def _ours(swarm: Swarm, folder: Path) -> float:
    shutil.copytree(RNN, folder, dirs_exist_ok=True)
    services = {
        name: {"build": name, "command": "sleep 999", "init": True, "deploy": {"mode": "global"}} for name in SERVICES
    }
    (file := folder / "docker-compose.yml").write_text(yaml.safe_dump({"name": "rnn", "services": services}))
    start = time.monotonic()
    swarm.cli("up", "--detach", "-f", file, timeout_s=TIMEOUT_S)
    built_s = time.monotonic() - start
    wait_until(lambda: all(len(_built(host)) == len(SERVICES) for host in swarm.hosts), "the images", TIMEOUT_S, 0.3)
    taken_s = time.monotonic() - start
    print(f"  ours: built in {built_s:.1f} s, spread in {taken_s - built_s:.1f} s", file=sys.stderr, flush=True)
    swarm.cli("down", "-f", file, "--rmi", "local")
    in_parallel(_clear, swarm.hosts)
    return taken_s


def _floor(hosts: Sequence[Host]) -> float:
    start = time.monotonic()
    for name, image in zip(SERVICES, EXAMPLE_IMAGES, strict=True):
        hosts[0].run(["docker", "build", "-t", image, RNN / name], timeout_s=TIMEOUT_S)
    built_s = time.monotonic() - start
    _pipe(hosts, EXAMPLE_IMAGES)
    taken_s = time.monotonic() - start
    print(f"  floor: built in {built_s:.1f} s, spread in {taken_s - built_s:.1f} s", file=sys.stderr, flush=True)
    in_parallel(_clear, hosts)
    return taken_s


def _built(host: Host) -> list[str]:
    return [one["Id"] for one in host.engine.request("GET", "/images/json") if "rnn-" in str(one["RepoTags"])]


def _clear(host: Host) -> None:
    for image_id in _built(host):
        host.run(["docker", "rmi", "--force", image_id])
    host.run(["docker", "builder", "prune", "--all", "--force"])


if __name__ == "__main__":
    sys.exit(main())
