"""Runs docker-py's integration tests on a host of the testbed."""

import json
import sys
import tomllib
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from testbed import clients
from testbed.engine import SWARM_MODE_OPTIONS
from testbed.errors import CommandFailed
from testbed.host import Host
from testbed.registry import Registry

IMAGE = "busybox:local"
SOCKETS = {"engine": clients.ENGINE_SOCKET, "cluster": clients.CLUSTER_SOCKET}
_TABLE = tomllib.loads(Path(__file__).with_name("reasons.toml").read_text())
NOT_RUN: list[str] = _TABLE["not_run"]
_API_VERSION = "1.41"  # the newest of Debian 12's engine
_HUB = "registry-1.docker.io"
_AS_IN_ALPINE = "mkdir -p /var/opt /mnt; echo root:x:0: > /etc/group; echo postgres:x:70:70::/: >> /etc/passwd"
_STAND_INS = {
    "alpine:3.10": 'CMD ["/bin/sh"]',
    "alpine:latest": 'CMD ["/bin/sh"]',
    "busybox:latest": 'CMD ["sh"]',
    "hello-world:latest": 'RUN echo Hello > /hello\nCMD ["echo", "Hello from Docker!"]',  # it has its own layer
}


class Result(NamedTuple):
    outcome: str
    error: str


def reason_for(test: str) -> str | None:
    """Return why this test does not pass against a cluster, if that is known."""
    for entry in _TABLE["reason"]:
        if any(fnmatchcase(test, f"*{pattern}") for pattern in entry["tests"]):
            return str(entry["text"])
    return None


def stand_in_for_hub(host: Host) -> None:
    """Serve busybox on this host as the images of Docker Hub that the tests pull."""
    folder = host.folder / "hub"
    folder.mkdir()
    registry = Registry(host, 443, folder, name=_HUB)
    registry.start(tls=True)
    registry.be_trusted_by([host])
    # For Docker Hub the engine trusts only the authorities of its host, which it reads once.
    host.run(["cp", f"/etc/docker/certs.d/{registry.address}/ca.crt", "/etc/ssl/certs/hub.pem"])
    host.run(["tee", "-a", "/etc/hosts"], stdin=f"{host.address} {_HUB} index.docker.io\n")
    # Without a name server, the engine would give containers a public one.
    host.run(["tee", "/etc/resolv.conf"], stdin=f"nameserver {host.address}\n")
    host.engine.stop()
    host.engine.start(SWARM_MODE_OPTIONS)
    docker = clients.DEBIAN_DOCKER
    for name, command in _STAND_INS.items():
        pushed = f"{registry.address}/library/{name}"
        recipe = f"FROM {IMAGE}\nRUN {_AS_IN_ALPINE}\n{command}\n"
        host.run([docker, "build", "--network=none", "-t", name, "-t", pushed, "-"], stdin=recipe)
        host.run([docker, "push", pushed])
        host.run([docker, "rmi", pushed])


def run_suite(host: Host, side: str, folder: Path, arguments: Sequence[str] = ()) -> dict[str, Result]:
    """Run the tests against the engine or the cluster, and leave pytest's report in the folder as SIDE.log."""
    source = clients.docker_py()
    results, log = folder / f"{side}.jsonl", folder / f"{side}.log"
    results.write_text("")
    (host.folder / "config.json").write_text("{}")  # without one, tests keep contexts in the source tree
    environment = (
        f"DOCKER_CONFIG={host.folder}",
        f"DOCKER_HOST=unix://{SOCKETS[side]}",
        f"DOCKER_TEST_API_VERSION={_API_VERSION}",
        f"PYTHONPATH={source}/packages:{Path(__file__).parent}",
        f"CONFORMANCE_SIDE={side}",
        f"CONFORMANCE_RESULTS={results}",
    )
    pytest = (sys.executable, "-S", "-m", "pytest", "-p", "docker_py_plugin", "-p", "no:cacheprovider", "--timeout=90")
    left_out = (f"--deselect=tests/integration/{test}" for test in NOT_RUN)
    command = ("env", f"--chdir={source}", *environment, *pytest, "tests/integration", *left_out, *arguments)
    done = host.run(["sh", "-c", 'exec "$@" > "$0" 2>&1', log, *command], check=False, timeout_s=7200)
    if done.returncode not in (0, 1):
        raise CommandFailed(f"docker-py's tests did not run to their end: see {log}")
    if host.engine.pid() is None:  # Docker 20.10 can crash in the tests of its swarm mode
        raise CommandFailed(
            f"the engine died during docker-py's tests, so their count means nothing: see {log}, and run them again"
        )
    return {test: Result(*rest) for test, *rest in map(json.loads, results.read_text().splitlines())}
