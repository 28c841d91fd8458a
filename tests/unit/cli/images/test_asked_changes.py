"""An image changes only when asked, and an old copy does not outrank the registry."""

from pathlib import Path

import pytest
from swarm_api.images.image_names import digest_of, id_bytes, pinned_digest, pinned_name
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import ReportedImage

from tests.unit.cli.conftest import Run
from tests.unit.cli.image_nodes import Nodes, id_behind
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

ONE, TWO, OWN = (digest_of(text) for text in (b"1", b"2", b"own"))


class Shop:
    """A project with the service web, whose image the registry has as `ONE`."""

    def __init__(self, cluster: ServedCluster, swarm: Run) -> None:
        self.cluster, self._swarm, self.nodes = cluster, swarm, Nodes()
        self.nodes.registry["app"] = ONE
        self.write("image: app")

    def write(self, keys: str) -> None:
        Path("compose.yaml").write_text(f"services: {{web: {{{keys}}}}}")

    def run(self, *commands: str) -> str:
        """Run commands that must succeed, and return the warnings of the last."""
        for command in commands:
            done = self._swarm(*command.split())
            assert done.code == 0, done.err
        return done.err

    def put(self, name: str, image_id: str, node_name: str = "n1") -> None:
        """Give a node an image, and let it report all that it has."""
        images = self.nodes.images[node_name]
        images[name] = image_id
        node = self.cluster.node(node_name)
        node.description.ClearField("images")
        node.description.images.extend(ReportedImage(names=[key], id=id_bytes(images[key])) for key in images)
        self.cluster.put(node)

    @property
    def pin(self) -> str:
        container = self.cluster.service("shop_web").spec.task.container
        return pinned_digest(container.image, container.image_pin)


@pytest.fixture
def shop(cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shop:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("PATH", str(tmp_path))  # this machine has no Docker
    made = Shop(cluster, swarm)
    monkeypatch.setattr(cluster.nodes, "call", made.nodes.call)
    return made


@pytest.mark.parametrize(
    ("commands", "wanted"),
    [
        (["down", "up", "down -v", "up"], ONE),
        (["down web", "up"], ONE),
        (["down", "image prune --all --force", "up"], ONE),
        (["pull", "down", "up"], TWO),
        (["down", "pull", "up"], TWO),
        (["down", "up --pull always"], TWO),
        (["down --rmi all", "up"], TWO),
        (["down", "down --rmi all", "up"], TWO),
        (["down", f"image rm {pinned_name('app', ONE)}", "up"], TWO),
        (["down", "up", "stack rm shop", "stack deploy -c compose.yaml shop"], TWO),
    ],
)
def test_a_tag_that_has_moved_counts_only_when_asked(shop: Shop, commands: list[str], wanted: str) -> None:
    shop.run("up")
    shop.put(pinned_name("app", ONE), id_behind(ONE))
    shop.nodes.registry |= {"app": TWO, f"app@{ONE}": ONE}
    shop.run(*commands)
    assert shop.pin == wanted


@pytest.mark.parametrize(("image", "words"), [("app", ["new", "image"]), ("app:2", ["image"])])
def test_a_deploy_names_another_digest_in_plain_words(shop: Shop, swarm: Run, image: str, words: list[str]) -> None:
    shop.run("up")
    shop.nodes.registry[image] = TWO
    shop.write(f"image: '{image}'")
    lines = [line.split() for line in swarm("up", "--pull", "always").out.splitlines()]
    assert ["Updated", "service", "shop_web", *words] in lines


def test_up_after_down_needs_no_registry(shop: Shop) -> None:
    shop.run("up", "down")
    shop.nodes.registry.clear()
    assert "pinned" not in shop.run("up")
    assert shop.pin == ONE
    assert list(map(name_of, shop.cluster.snapshot.configs.values())) == []


def test_an_image_that_is_nowhere_gives_way_with_a_warning(shop: Shop) -> None:
    shop.run("up", "down")
    shop.nodes.registry["app"] = TWO
    assert "neither a node nor the registry" in shop.run("up")
    assert shop.pin == TWO


def test_a_push_counts_while_the_stack_is_down(shop: Shop) -> None:
    shop.run("up", "down")
    shop.put("app:latest", OWN)
    shop.run("up")
    assert shop.pin == OWN


def test_the_pull_of_an_earlier_name_does_not_cost_the_pin(shop: Shop) -> None:
    shop.run("pull", "up")
    shop.nodes.registry["app:2"] = ONE
    shop.write("image: 'app:2'")
    shop.run("up", "down")
    shop.nodes.registry |= {"app:2": TWO, f"app@{ONE}": ONE}
    shop.run("up")
    assert shop.pin == ONE


def test_the_up_after_pull_always_changes_nothing(shop: Shop, swarm: Run) -> None:
    shop.put("app:latest", OWN)
    shop.run("up", "up --pull always")
    tasks = set(shop.cluster.snapshot.tasks)
    shop.nodes.registry["app"] = TWO
    assert swarm("up", "--dry-run").code == 0
    shop.run("up")
    assert set(shop.cluster.snapshot.tasks) == tasks
    assert shop.pin == ONE


@pytest.mark.parametrize("holder", ["n1", "n2"])
def test_a_tag_that_a_node_pulled_does_not_outrank_the_registry(shop: Shop, holder: str) -> None:
    shop.cluster.add_node("n2")
    shop.nodes.registry.clear()
    shop.run("stack deploy -d -c compose.yaml shop")
    shop.put("app:latest", id_behind(ONE), holder)
    shop.nodes.pulled.add(id_behind(ONE))
    shop.nodes.registry["app"] = TWO
    shop.run("service update --image app shop_web")
    assert shop.pin == TWO
    shop.nodes.registry.clear()
    assert "keeps its digest" in shop.run("service update --image app shop_web")
    assert shop.pin == TWO


def test_a_tag_that_a_node_pulled_for_another_service_is_no_new_image(shop: Shop) -> None:
    shop.run("up")
    shop.put("app:latest", id_behind(TWO))
    shop.nodes.pulled.add(id_behind(TWO))
    shop.run("up")
    assert shop.pin == ONE


def test_an_update_does_not_go_back_to_a_copy_that_a_pull_replaced(shop: Shop) -> None:
    shop.put("app:latest", OWN)
    shop.run("up", "service update --image app shop_web")
    assert shop.pin == OWN, "a pushed image outranks the registry"
    shop.run("pull", "up")
    shop.put(pinned_name("app", ONE), id_behind(ONE))
    shop.run("service update --image app shop_web")
    assert shop.pin == ONE


def test_a_pull_reaches_the_nodes_of_the_service(shop: Shop) -> None:
    for name in ("n2", "n3"):
        shop.cluster.add_node(name)
    shop.write("image: app, deploy: {placement: {constraints: [node.hostname == n2]}}")
    shop.run("up")
    shop.nodes.registry["app"] = TWO
    shop.run("pull")
    holders = [name for name, images in shop.nodes.images.items() if pinned_name("app", TWO) in images]
    assert sorted(holders) == ["n1", "n2"]


def test_a_service_whose_first_deploy_had_no_registry_learns_how_to_get_a_pin(shop: Shop) -> None:
    shop.cluster.add_node("n2")
    shop.nodes.registry.clear()
    shop.run("stack deploy -d -c compose.yaml shop")
    shop.put("app:latest", id_behind(ONE), "n2")
    shop.nodes.pulled.add(id_behind(ONE))
    shop.nodes.registry["app"] = TWO
    assert "swarm-cli pull" in shop.run("up")
    assert shop.pin == ""
    assert "pinned" not in shop.run("pull", "up")
    assert shop.pin == TWO
