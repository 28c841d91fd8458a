"""A key that protects something under docker compose, and would not here, refuses the deploy."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.unit.cli.conftest import Run
from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.usefixtures("cluster")

BRIDGE = "com.docker.network.bridge"


def with_options(options: dict[str, Any], *, internal: bool = False) -> dict[str, Any]:
    named = {f"{BRIDGE}.{name}": value for name, value in options.items()}
    network = {"driver_opts": named, "internal": internal}
    return {"services": {"web": {"image": "app"}}, "networks": {"default": network}}


def with_keys(**keys: Any) -> dict[str, Any]:
    return {"services": {"web": {"image": "app", **keys}}}


def saved(folder: Path, file: dict[str, Any]) -> str:
    (folder / "compose.yaml").write_text(yaml.safe_dump({"name": "shop", **file}))
    return str(folder / "compose.yaml")


STEP = with_keys(volumes=["/data"], pre_start=[{"command": "seed"}])
FLAT_BIND = {"type": "bind", "source": "/proc", "target": "/host", "bind": {"recursive": "disabled"}}
LOSSES = [
    (with_options({"host_binding_ipv4": "127.0.0.1"}), "'127.0.0.1:8080:80'"),
    (with_options({"enable_icc": "false"}), "networks of their own"),
    (with_options({"enable_ip_masquerade": "false"}), "make the network internal"),
    (with_keys(volumes=[FLAT_BIND]), "one by one"),
    (STEP, "give them names"),
    (with_keys(volumes=[{"type": "bind", "source": "/srv/a", "target": "/a", "x-backup": "nightly"}]), "write true"),
    (with_keys(pull_policy="daily"), "write 'always'"),
]


@pytest.mark.parametrize(("file", "remedy"), LOSSES)
def test_it_is_refused_before_any_change(tmp_path: Path, cluster: ServedCluster, swarm: Run, file, remedy):
    done = swarm("up", "-d", "-f", saved(tmp_path, file))
    assert (done.code, remedy in done.err) == (1, True)
    assert not cluster.snapshot.services


@pytest.mark.parametrize(("file", "remedy"), LOSSES)
def test_until_finalize_it_is_a_warning(tmp_path: Path, cluster: ServedCluster, swarm: Run, file, remedy):
    set_cluster_version(cluster)
    done = swarm("stack", "deploy", "-d", "-c", saved(tmp_path, file), "shop")
    assert (done.code, remedy in done.err) == (0, True)


@pytest.mark.parametrize(
    "file",
    [
        with_options({"host_binding_ipv4": "0.0.0.0", "enable_icc": 1, "enable_ip_masquerade": "true", "name": "b"}),
        with_options({"host_binding_ipv4": "127.0.0.1", "enable_ip_masquerade": 0}, internal=True),
        {"services": with_keys()["services"] | {"tool": STEP["services"]["web"] | {"profiles": ["tools"]}}},
    ],
)
def test_a_key_that_loses_nothing_passes(tmp_path: Path, swarm: Run, file):
    assert swarm("up", "-d", "-f", saved(tmp_path, file)).code == 0


@pytest.mark.parametrize("command", ["start", "restart", "down"])
def test_a_stack_that_runs_with_it_can_be_handled(tmp_path: Path, swarm: Run, command):
    assert swarm("up", "-d", "-f", saved(tmp_path, with_keys())).code == 0
    assert swarm(command, "-f", saved(tmp_path, with_options({"enable_icc": "false"}))).code == 0
