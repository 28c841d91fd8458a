"""Only the engine can bring back a bridge that another program has removed."""

import pytest
from swarm_worker.net.errors import KernelError
from swarm_worker.net.overlay import Overlays, OverlaySpec, Underlay


def test_a_missing_bridge_is_reported_with_its_remedy() -> None:
    spec = OverlaySpec("n", "sw-missing", "swx-missing", 1, 4789, "10.0.0.2", mtu=1450, device_mtu=1450)
    with Overlays("192.0.2.1").open() as overlays, pytest.raises(KernelError, match="sw-missing: restart the engine"):
        overlays.ensure(spec, Underlay("192.0.2.1", 0, 1500))
