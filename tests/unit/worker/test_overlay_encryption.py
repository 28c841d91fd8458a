"""Whether a new cluster encrypts its networks, by what its first machine has, and who may join one that does."""

from pathlib import Path

import pytest
from swarm_api.doctor_pb2 import Check, ClusterFacts
from swarm_api.node_pb2 import OverlayEncryption
from swarm_api.text.enums import from_label, label
from swarm_worker.config import Config
from swarm_worker.doctor.catalogue import ESSENTIAL, refuse_unfit
from swarm_worker.doctor.findings import Machine
from swarm_worker.errors import JoinError, NodeStateError
from swarm_worker.net.kernel.commands import ENVIRONMENT
from swarm_worker.node.lifecycle import _decided

pytestmark = pytest.mark.skipif(Path("/sys/module/wireguard").exists(), reason="this kernel has loaded WireGuard")


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only folder with commands. A `modprobe` there finds every module."""
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    return tmp_path


def decide(programs: Path, installed: str, wanted: str) -> str:
    for name in installed.split():
        (programs / name).symlink_to("/bin/true")
    return label(OverlayEncryption, _decided(from_label(OverlayEncryption, wanted)))


@pytest.mark.parametrize(
    ("installed", "wanted", "decided"),
    [
        ("wg modprobe", "auto", "on"),
        ("wg modprobe", "off", "off"),
        ("modprobe", "auto", "off"),
        ("wg wireguard-go", "auto", "off"),
        ("wg wireguard-go", "on", "on"),
    ],
)
def test_only_the_kernels_wireguard_is_used_unasked(programs: Path, installed: str, wanted: str, decided: str) -> None:
    assert decide(programs, installed, wanted) == decided


@pytest.mark.parametrize(("installed", "package"), [("modprobe", "wireguard-tools"), ("wg", "wireguard-go")])
def test_a_machine_that_cannot_encrypt_names_the_package(programs: Path, installed: str, package: str) -> None:
    with pytest.raises(NodeStateError, match=f"install the package {package}"):
        decide(programs, installed, "on")


def test_a_machine_that_cannot_encrypt_does_not_join_a_cluster_that_encrypts_all_networks(programs: Path) -> None:
    for name in ("nft", "iptables", "conntrack", "ip"):
        (programs / name).symlink_to("/bin/true")
    others = [subject for subject in ESSENTIAL if subject != Check.SUBJECT_PROGRAMS]
    machine = Machine(Config(), is_manager=False, cluster=ClusterFacts(uses_wireguard_port=True))
    with pytest.raises(JoinError, match=r"has encrypted networks.* install the package wireguard-tools"):
        refuse_unfit(machine, others)
    machine.cluster.uses_vxlan_port = True  # it can take part in the other networks
    refuse_unfit(machine, others)
