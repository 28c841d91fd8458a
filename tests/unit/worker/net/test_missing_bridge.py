"""Only the engine can bring back a bridge that another program has removed."""

import pytest
from swarm_worker.net.engine_networks import BRIDGE, EngineNetwork, EngineNetworks, Networks, Pool
from swarm_worker.net.errors import DriverError, KernelError
from swarm_worker.net.overlay import Overlays, OverlaySpec, Underlay


def test_a_missing_bridge_is_reported_with_its_remedy() -> None:
    spec = OverlaySpec("n", "sw-missing", "swx-missing", 1, 4789, "10.0.0.2", mtu=1450, device_mtu=1450)
    with Overlays("192.0.2.1").open() as overlays, pytest.raises(KernelError, match="sw-missing: restart the engine"):
        overlays.ensure(spec, Underlay("192.0.2.1", 0, 1500))


class SlowToRemove(Networks):
    """An engine whose removals end only after their caller has given up."""

    def __init__(self) -> None:
        self.has_bridge = False

    def ensure(self, network: EngineNetwork) -> None:
        self.has_bridge = True

    def remove(self, network_id: str) -> None:
        self.has_bridge = False
        raise DriverError("Docker's engine is slow to answer.")


def test_a_network_that_returns_after_a_slow_removal_gets_a_new_bridge() -> None:
    """That of a task in a crash loop leaves the node and returns again and again."""
    engine = SlowToRemove()
    networks, network = EngineNetworks(engine), EngineNetwork("n", "shop", BRIDGE, {}, Pool("10.0.0.0/24", "10.0.0.1"))
    networks.ensure(network)
    with pytest.raises(DriverError):
        networks.remove("n")
    networks.ensure(network)
    assert engine.has_bridge
