"""A route that fails soon after a deploy names it, and a command that undoes it."""

import re
from pathlib import Path

import pytest
import yaml
from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.kinds import SERVICE
from swarm_manager.core.overview.recent_deploys import with_recent_deploy

pytestmark = [pytest.mark.long, pytest.mark.rest]

PLAIN = RouteFault(state="failing", reason="It fails.")


@pytest.mark.parametrize("changed", ["web", "app"])
def test_the_advice_undoes_the_deploy_of_the_service_or_of_one_that_it_needs(empty, cluster, swarm, changed):
    def do(command):
        result = swarm(*command.split())
        assert result.code == 0, result
        cluster.run(20)

    def deploy(**images):
        services = {name: {"image": images.get(name, "app:1")} for name in ("web", "app", "other")}
        services["web"]["depends_on"] = ["app"]
        Path("compose.yaml").write_text(yaml.safe_dump({"services": services}))
        do("stack deploy -d -c compose.yaml shop")

    def fault():
        view = cluster.core.snapshot
        return with_recent_deploy(view, view.named(SERVICE, "shop_web").id, PLAIN, None, view.clock_ns)

    deploy()
    deploy(other="app:2")
    assert fault() == PLAIN
    deploy(other="app:2", **{changed: "app:bad"})
    assert "revision 3 of the stack shop" in fault().reason
    do(re.search(r"'swarm-cli (stack rollback .*)'", fault().remedy.cli)[1])
    assert cluster.core.snapshot.named(SERVICE, f"shop_{changed}").spec.task.container.image == "app:1"
    assert fault() == PLAIN
