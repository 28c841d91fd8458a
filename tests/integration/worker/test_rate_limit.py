"""Real engines and a registry that answers 429. Each image store words that error in its own way."""

import os
import sys

import pytest
from swarm_worker.engine import registry
from swarm_worker.engine.api import DockerApi
from swarm_worker.tasks.runtime import RefusedError

from testbed.cluster import Testbed
from testbed.layout import CHECKOUT
from testbed.process import wait_until
from tests.engines import fetched

pytestmark = pytest.mark.soak  # it starts two engines; tests/unit/worker/test_registry.py has their words
ADDRESS = "127.0.0.1:5000"


@pytest.mark.parametrize("store", ["classic", "containerd"])
def test_a_rate_limit_has_a_remedy(store: str) -> None:
    with Testbed(f"rl{os.getpid()}") as bed:
        (host,) = bed.up(1, images=[], engine=fetched("28") if store == "containerd" else None)
        if store == "containerd":
            host.engine.use_containerd_store()
        host.spawn([sys.executable, CHECKOUT / "tests/e2e/registry.py", "5000"], host.folder / "registry.log")
        wait_until(lambda: ADDRESS in host.run(["ss", "-ltn"]).stdout, "the registry", 60, 0.1)
        api = DockerApi(f"unix://{host.engine.socket}")
        assert registry.resolve(api, f"{ADDRESS}/free:1", []).startswith("sha256:")
        for ask in (registry.resolve, registry.pull):
            with pytest.raises(RefusedError, match=f"limits the rate of requests: .* registry login {ADDRESS} "):
                ask(api, f"{ADDRESS}/limited:1", [])
