"""The notice of a newer image, with a real engine and Debian's docker-registry."""

import json
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.registry import Registry
from testbed.swarm import Swarm
from tests.e2e.image_stores import hosts_with
from tests.e2e.test_builds import Project, forget

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module", params=["classic", "containerd"])
def swarm(request: pytest.FixtureRequest, testbed: Testbed) -> Swarm:
    cluster = Swarm(hosts_with(testbed, request.param, 1, builds=True), managers=1)
    cluster.form()
    return cluster


def test_a_tag_that_moves_is_noticed_until_it_is_deployed(swarm: Swarm, tmp_path: Path) -> None:
    def release(version: str) -> None:
        maker.write(image=image, build={"dockerfile_inline": f"FROM busybox:local\nRUN echo {version} >/version"})
        maker.cli("build --push")
        swarm.hosts[0].run(["docker", "builder", "prune", "--all", "--force"])
        forget(swarm, image.rpartition(":")[0], spare_used=True)

    def answers() -> dict[str, str]:
        rows = json.loads(shop.cli("image check --format json").stdout)["images"]
        return {row["service"]: row["registry"] for row in rows}

    registry = Registry(swarm.hosts[0], 5001, tmp_path)
    registry.start("first-password", tls=True)
    registry.be_trusted_by(swarm.hosts)
    maker, shop, local = (Project(swarm, tmp_path / name) for name in ("maker", "shop", "local"))
    image = f"{registry.address}/team/web:1"
    assert shop.login(registry, "first-password").returncode == 0
    release("old")
    shop.write(image=image)
    local.write(image="busybox:local")
    for project in (shop, local):
        project.cli("up")
    swarm.wait(lambda: answers() == {"shop_web": "current"}, "the node's report of its image", 90)

    code = shop.cli("status", check=False).returncode
    release("new")
    assert answers() == {"shop_web": "newer"}
    assert "newer" in shop.cli("images").stdout
    swarm.wait(lambda: "'swarm-cli up --pull always'" in shop.cli("status", check=False).stdout, "the notice", 60)
    assert (shop.cli("status", check=False).returncode, shop.read("/version")) == (code, {"n1": "old"})

    shop.cli("up --pull always")
    assert shop.read("/version") == {"n1": "new"}
    assert "newer" not in shop.cli("images").stdout
    swarm.wait(lambda: answers() == {"shop_web": "current"}, "the node's report of the new image", 90)
    registry.set_password("second-password")
    assert answers() == {"shop_web": "unknown"}
