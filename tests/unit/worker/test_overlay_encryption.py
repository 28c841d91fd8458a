"""Whether a new cluster encrypts its networks, by what its first machine has, and who may join one that does."""

from pathlib import Path

import pytest
from swarm_api.doctor_pb2 import Check, ClusterFacts
from swarm_api.node_pb2 import OverlayEncryption
from swarm_api.text.enums import label
from swarm_worker.config import Config
from swarm_worker.doctor.catalogue import ESSENTIAL, refuse_unfit
from swarm_worker.doctor.findings import Machine
from swarm_worker.errors import JoinError, NodeStateError
from swarm_worker.net.encryption import support
from swarm_worker.net.kernel.commands import ENVIRONMENT
from swarm_worker.node.lifecycle import _decided

pytestmark = pytest.mark.skipif(Path("/sys/module/wireguard").exists(), reason="this kernel has loaded WireGuard")


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only folder with commands. A `modprobe` there finds every module."""
    monkeypatch.setitem(ENVIRONMENT, "PATH", str(tmp_path))
    monkeypatch.setattr(support, "TUN_DEVICE", tmp_path / "tun")
    support.TUN_DEVICE.touch()
    return tmp_path


def decide(programs: Path, installed: str, wanted: str) -> str:
    for name in installed.split():
        (programs / name).symlink_to("/bin/true")
    return label(OverlayEncryption, _decided(OverlayEncryption.Value(f"OVERLAY_ENCRYPTION_{wanted.upper()}")))


@pytest.mark.parametrize(
    ("installed", "wanted", "decided"),
    [
        ("wg modprobe", "unspecified", "on"),
        ("wg modprobe", "off", "off"),
        ("", "off", "off"),
        ("wg wireguard-go", "unspecified", "on"),
        ("wg wireguard-go", "on", "on"),
    ],
)
def test_a_cluster_encrypts_unless_told_not_to(programs: Path, installed: str, wanted: str, decided: str) -> None:
    assert decide(programs, installed, wanted) == decided


@pytest.mark.parametrize("wanted", ["unspecified", "on"])
@pytest.mark.parametrize(("installed", "package"), [("modprobe", "wireguard-tools"), ("wg", "wireguard-go")])
def test_a_machine_that_cannot_encrypt_names_both_ways(programs, installed, package, wanted):
    with pytest.raises(NodeStateError, match=f"install the package {package}.* --overlay-encryption off"):
        decide(programs, installed, wanted)


def test_wireguard_go_is_no_use_without_its_device(programs: Path) -> None:
    support.TUN_DEVICE.unlink()
    with pytest.raises(NodeStateError, match=r"wireguard-go lacks .*tun.* --overlay-encryption off"):
        decide(programs, "wg wireguard-go", "on")


def test_a_machine_that_cannot_encrypt_does_not_join_a_cluster_that_encrypts_all_networks(programs: Path) -> None:
    for name in ("nft", "iptables", "conntrack", "ip"):
        (programs / name).symlink_to("/bin/true")
    others = [subject for subject in ESSENTIAL if subject != Check.SUBJECT_PROGRAMS]
    machine = Machine(Config(), is_manager=False, cluster=ClusterFacts(uses_wireguard_port=True))
    with pytest.raises(JoinError, match=r"has encrypted networks.* install the package wireguard-tools"):
        refuse_unfit(machine, others)
    machine.cluster.uses_vxlan_port = True  # it can take part in the other networks
    refuse_unfit(machine, others)
