"""A cluster encrypts, or an admin has said that it need not: in `cluster up`, `cluster add` and `status`."""

import json

import pytest
from swarm_api.releases import PREVIOUS_RELEASE

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_remote_commands import Site, address, pair, site  # noqa: F401 - fixtures
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long
WITHOUT_WIREGUARD = {"wg": "", "wireguard_module": ""}


def change_cluster(cluster: ServedCluster, version: str = "", **settings: bool) -> None:
    changed = type(cluster.snapshot.cluster)()
    changed.CopyFrom(cluster.snapshot.cluster)
    changed.version = version or changed.version
    for name, value in settings.items():
        setattr(changed.spec, name, value)
    cluster.put(changed)


def problem_kinds(swarm: Run) -> list[str]:
    return [problem["kind"] for problem in json.loads(swarm("status", "--format", "json").out)["problems"]]


@pytest.mark.parametrize(
    ("facts", "remedy"),
    [
        ({"architecture": ""}, "install wireguard-tools and wireguard-go on it by hand"),
        ({"tun": ""}, "needs /dev/net/tun"),
        ({"wireguard_offers": "wireguard-tools"}, "apt does not offer wireguard-go"),
    ],
)
def test_up_changes_no_machine_if_one_cannot_encrypt(site, swarm, facts, remedy):  # noqa: F811
    site.machine("n1")
    site.machine("n2", **WITHOUT_WIREGUARD, **facts)
    refused = swarm("cluster", "up", "n1", "n2")
    assert (refused.code, site.ran("n1"), site.ran("n2")) == (1, [], [])
    assert remedy in refused.err
    assert "add --overlay-encryption off" in refused.err
    script = swarm("cluster", "up", "n1", "n2", "--overlay-encryption", "off", "--print").out
    assert "--overlay-encryption=off" in script
    assert "wireguard" not in script


def test_up_creates_no_cluster_until_every_machine_can_encrypt(site, address, cluster, swarm):  # noqa: F811
    site.machine("n1")
    site.machine("n2", wireguard_module="")
    cluster.add_node("n2")
    site.fault("n2", "apt-get", "echo 'E: Unable to locate package wireguard-go'; exit 100")
    line = ("cluster", "up", "n1", "n2", f"--advertise-address={address}")
    failed = swarm(*line)
    assert (failed.code, site.ran("n1")) == (1, [])
    assert "add --overlay-encryption off" in failed.err

    site.fault("n2", "apt-get", "")
    assert swarm(*line).code == 0
    (init,) = site.ran("n1")
    assert init.endswith("--overlay-encryption=on")
    assert site.ran("n2")[-2].endswith(" wireguard-go")


@pytest.mark.parametrize("encrypts", [True, False])
def test_a_new_machine_follows_its_cluster(pair, cluster, swarm, encrypts):  # noqa: F811
    change_cluster(cluster, encrypted_overlays=encrypts)
    pair.machine("n3", **WITHOUT_WIREGUARD)
    script = swarm("cluster", "add", "n3", "--print").out
    assert ("# n3: install wireguard-tools and wireguard-go" in script) == encrypts
    other = "off" if encrypts else "on"
    refused = swarm("cluster", "up", "n1", "--overlay-encryption", other)
    assert refused.code != 0
    assert f"'swarm-cli cluster update --overlay-encryption {other}'" in refused.err


@pytest.mark.parametrize("choice", ["on", "off"])
def test_an_older_cluster_has_a_problem_until_an_admin_chooses(cluster: ServedCluster, swarm: Run, choice: str) -> None:
    for node_id in cluster.snapshot.nodes:
        node = cluster.node(node_id)
        node.description.overlay_key = bytes(32)
        cluster.put(node)
    current_version = cluster.snapshot.cluster.version
    change_cluster(cluster, str(PREVIOUS_RELEASE), allows_plain_overlays=False)
    assert "plain_overlays" not in problem_kinds(swarm)
    change_cluster(cluster, current_version)
    assert "plain_overlays" in problem_kinds(swarm)
    assert f"swarm-cli cluster update --overlay-encryption {choice}" in " ".join(swarm("status").out.split())
    assert swarm("cluster", "update", "--overlay-encryption", choice).code == 0
    assert "plain_overlays" not in problem_kinds(swarm)
