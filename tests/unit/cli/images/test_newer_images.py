"""The notice of a newer image, from the commands down to the HTTP requests that a registry on loopback gets."""

import asyncio
import base64
import json
import threading
from collections.abc import Iterator
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from swarm_api.alert_state_pb2 import Alert
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.images.image_names import digest_of, id_bytes, listed_name, local_name
from swarm_api.images.registry_logins import login_secret
from swarm_api.images_pb2 import CheckedImage, CheckImagesRequest
from swarm_api.kinds import STACK
from swarm_api.node_images_pb2 import CheckTagRequest
from swarm_api.objects_pb2 import ReportedImage, Secret
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.cluster.image_checks import INTERVAL_NS, is_due
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.image_checker import check_images_daily
from swarm_manager.rpc.status import StatusError
from swarm_worker.images.registry_copies import RegistryCopies

from testbed.process import wait_until
from tests.unit.cli.conftest import Run
from tests.unit.cli.image_nodes import Nodes
from tests.unit.manager.test_permitted import person
from tests.unit.manager.test_team_images import caller_of
from tests.unit.served_cluster import ServedCluster, in_background, on_loop
from tests.unit.worker.image_engine import MemoryEngine, service_of
from tests.unit.worker.test_manifests import Handler

pytestmark = pytest.mark.long


class TagHandler(Handler):
    def do_GET(self) -> None:  # noqa: N802 - the server's name
        registry = self.server
        registry.seen.append(self.command)
        version = self.path.rpartition("/")[2]
        digest = registry.latest if version == "1" else version
        is_admitted = registry.login in ("", self.headers.get("Authorization"))
        self.send_response(registry.status if is_admitted else 401)
        self.send_header("WWW-Authenticate", "Basic")
        self.send_header("Docker-Content-Digest", digest)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(registry.bodies[digest])

    def do_HEAD(self) -> None:  # noqa: N802 - likewise
        self.do_GET()


class Registry(ThreadingHTTPServer):
    """Has the tag `1` for two architectures, and notes the method of each request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), TagHandler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.bodies, self.seen, self.latest, self.login, self.status = {}, [], "", "", 200

    def store(self, document: dict) -> str:
        body = json.dumps(document).encode()
        self.bodies[digest_of(body)] = body
        return digest_of(body)


class Shop(Nodes):
    """Two services with one tag on an amd64 node, which asks the registry with the real reader."""

    def __init__(self, cluster: ServedCluster, swarm: Run, server: Registry, folder: Path) -> None:
        super().__init__()
        self.cluster, self.swarm, self.server, self.image = cluster, swarm, server, f"{server.host}/app:1"
        self.asked: list[CheckTagRequest] = []
        self._ids: dict[str, str] = {}  # for amd64, by the digest of the index
        self._reader = RegistryCopies(service_of(MemoryEngine(), folder), None, None)

    async def call(self, node_id, method, requests, over=None):
        if method != "CheckTag":
            async for answer in super().call(node_id, method, requests, over):
                yield answer
            return
        self.asked.append(request := CheckTagRequest.FromString(await anext(requests)))
        assert [source.host for source in request.registry.sources] == [self.server.host]
        yield (await self._reader.CheckTag(request)).SerializeToString()

    def publish(self, **versions: int) -> None:
        ids = {name: digest_of(f"{name} {version}".encode()) for name, version in versions.items()}
        entries = [
            {
                "digest": self.server.store({"config": {"digest": key}}),
                "platform": {"os": "linux", "architecture": name},
            }
            for name, key in ids.items()
        ]
        self.registry[self.image] = self.server.latest = self.server.store({"manifests": entries})
        self._ids[self.server.latest] = ids.get("amd64", "")

    def run(self, *commands: str) -> str:
        """Run commands that must succeed, have the node report the services' images, and return the last output."""
        for command in commands:
            done = self.swarm(*command.split())
            assert done.code == 0, done.err
        images = self.images["n1"]
        for service in self.cluster.snapshot.services.values():
            container = service.spec.task.container
            if digest := container.image_pin.rpartition("@")[2]:
                images[listed_name(local_name(container))] = self._ids.get(digest, digest)
        node = self.cluster.node("n1")
        node.description.platform.os, node.description.platform.architecture = "linux", "x86_64"
        node.description.ClearField("images")
        node.description.images.extend(ReportedImage(names=[name], id=id_bytes(images[name])) for name in images)
        self.cluster.put(node)
        return done.out

    def words(self, command: str = "image check") -> list[str]:
        self.server.seen.clear()
        return [row["registry"] for row in json.loads(self.run(f"{command} --format json"))["images"]]

    @property
    def messages(self) -> list[Alert]:
        return [notice.alert for notice in alerting_of(self.cluster.snapshot).notices]

    def lead(self):
        """Start the daily loop, as a new leader does."""
        return in_background(check_images_daily(self.cluster, self, self.cluster.term, pause_s=0.01))


@pytest.fixture
def shop(cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    for name, value in {"PATH": tmp_path, "DOCKER_CONFIG": tmp_path, "no_proxy": "127.0.0.1"}.items():
        monkeypatch.setenv(name, str(value))
    (tmp_path / "config.json").write_text("{}")
    with Registry() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        made = Shop(cluster, swarm, server, tmp_path / "images")
        monkeypatch.setattr(cluster.nodes, "call", made.call)
        made.publish(amd64=1, arm64=1)
        Path("compose.yaml").write_text(
            f"services: {{web: {{image: '{made.image}'}}, jobs: {{image: '{made.image}'}}}}"
        )
        alerting = copy_of(alerting_of(cluster.snapshot))
        alerting.channels.add(name="ops", url="http://127.0.0.1:9/")
        cluster.put(alerting)
        made.run(f"cluster update --insecure-registry-add {server.host}", "up")
        yield made
        server.shutdown()


def test_only_a_new_image_for_our_platform_is_news_and_only_once(shop: Shop) -> None:
    assert shop.words("images") == ["", ""]
    for versions, word, gets, messages in [
        ({"amd64": 1, "arm64": 1}, "current", 0, 0),
        ({"amd64": 1, "arm64": 2}, "current", 2, 0),
        ({"amd64": 1, "arm64": 2}, "current", 0, 0),
        ({"arm64": 2}, "unknown", 1, 0),
        ({"amd64": 2, "arm64": 2}, "newer", 2, 1),
        ({"amd64": 2, "arm64": 2}, "newer", 0, 1),
        ({"amd64": 2, "arm64": 3}, "newer", 2, 1),
        ({"amd64": 3, "arm64": 3}, "newer", 2, 2),
    ]:
        shop.publish(**versions)
        assert shop.words() == [word, word], versions
        assert (shop.server.seen, len(shop.messages)) == (["HEAD", *["GET"] * gets], messages), versions
        assert shop.words("compose images") == [word, word]
    assert {message.kind for message in shop.messages} == {"newer_image"}
    assert not alerting_of(shop.cluster.snapshot).open


def test_the_advice_ends_the_notice_and_a_rollback_sends_no_second_message(shop: Shop) -> None:
    shop.run(f"service create -d --name plain {shop.image}")
    specs = [service.spec for service in shop.cluster.snapshot.services.values()]
    shop.publish(amd64=2)
    status = shop.run("image check", "status")
    assert [service.spec for service in shop.cluster.snapshot.services.values()] == specs
    commands = [line.split("'")[1].removeprefix("swarm-cli ") for line in status.splitlines() if "To deploy" in line]
    assert commands == [f"service update --image {shop.image} plain", "up --pull always"]
    assert "newer" not in shop.run(*commands, "status")
    assert shop.words() == ["current"] * 3
    shop.run("stack rollback")
    assert shop.words() == ["current", "newer", "newer"]
    assert len(shop.messages) == 1


def test_the_advice_for_a_followed_stack_needs_no_checkout_and_keeps_the_follow(shop: Shop) -> None:
    shop.cluster.put(StackFollow(id="follow", spec={"annotations": {"name": "shop"}, "url": "https://git.invalid/a"}))
    Path("compose.yaml").unlink()
    shop.publish(amd64=2)
    advice = shop.swarm("image", "check").err.splitlines()
    shop.run(*(line.split("'")[1].removeprefix("swarm-cli ") for line in advice))
    assert shop.words() == ["current", "current"]
    assert not shop.cluster.snapshot.stack_follows["follow"].suspended


def test_the_advice_for_a_pasted_stack_needs_no_project(shop: Shop) -> None:
    stack = shop.cluster.get(STACK, "shop")
    stack.ClearField("folder")
    shop.cluster.put(stack)
    Path("compose.yaml").unlink()
    shop.publish(amd64=2)
    advice = shop.swarm("image", "check").err.splitlines()
    shop.run(*(line.split("'")[1].removeprefix("swarm-cli ") for line in advice))
    assert shop.words() == ["current", "current"]


@pytest.mark.parametrize("status", [401, 429, 0], ids=["login", "limit", "silence"])
def test_no_answer_means_unknown(shop: Shop, status: int) -> None:
    shop.publish(amd64=2)
    shop.server.status = status
    if not status:
        shop.server.RequestHandlerClass = lambda *_: None
    assert shop.words() == ["unknown", "unknown"]
    assert "newer" not in shop.run("status")
    assert not shop.messages


def test_no_registry_hears_of_an_image_that_is_not_its_own(shop: Shop) -> None:
    shop.images["n1"]["nginx:1.27"] = digest_of(b"a local stand-in")
    Path("Dockerfile").write_text("FROM debian")
    exact = f"{shop.image}@{shop.server.latest}"
    shop.registry[exact] = shop.server.latest
    services = f"local: {{image: 'nginx:1.27'}}, built: {{build: .}}, exact: {{image: '{exact}'}}"
    Path("compose.yaml").write_text(f"services: {{{services}}}")
    shop.run("up --remove-orphans")
    assert shop.cluster.service("shop_local").spec.task.container.image_pin
    assert (shop.words(), shop.asked) == ([], [])


def test_a_mirror_is_asked_in_place_of_its_registry(shop: Shop) -> None:
    shop.registry["private:1"], shop.server.status = shop.server.latest, 404
    shop.run(f"cluster update --registry-mirror-add {shop.server.host}", "service create -d --name own private:1")
    assert (shop.words("image check own"), shop.server.seen) == (["unknown"], ["HEAD"])


def test_a_team_learns_nothing_through_the_login_of_another(shop: Shop) -> None:
    async def check_as_bob(*services: str) -> list[str]:
        request = CheckImagesRequest(services=services).SerializeToString()
        answers = shop.cluster.door.stream(caller_of("bob"), "/swarm.v1.Images/CheckImages", request)
        return [CheckedImage.FromString(answer).service async for answer in answers]

    shop.run(f"service create -d --name blog_web {shop.image}")
    shop.server.login = f"Basic {base64.b64encode(b'ann:hush').decode()}"
    login = Secret(id="login", spec=login_secret("shop", shop.server.host, "ann", "hush"))
    shop.cluster.put(login, person("bob", "deployer@blog"))
    shop.publish(amd64=2)
    assert shop.words() == ["unknown", "newer", "newer"]
    shop.asked.clear()
    assert in_background(check_as_bob()).result(60) == ["blog_web"]
    with pytest.raises(StatusError, match="shop_web"):
        in_background(check_as_bob("shop_web")).result(60)
    assert [request.registry.sources[0].password for request in shop.asked] == [""]
    assert b"check image of" in shop.cluster.use_records[-1]


def test_the_day_and_the_message_outlast_a_change_of_the_leader(shop: Shop) -> None:
    def checked_at_ns() -> int:
        return alerting_of(shop.cluster.snapshot).images_checked_at_ns

    shop.publish(amd64=2)
    made_ns = shop.cluster.cluster.meta.created_at.ToNanoseconds()
    assert not is_due(shop.cluster.snapshot, 0, made_ns + INTERVAL_NS - 1)
    for day in (1, 2):
        last_ns = checked_at_ns()
        on_loop(setattr, shop.cluster.core, "now_ns", shop.cluster.core.now_ns + INTERVAL_NS)
        for _ in range(2):
            leader = shop.lead()
            wait_until(lambda last_ns=last_ns: checked_at_ns() > last_ns, "the daily check", 60)
            in_background(asyncio.sleep(0.05)).result(60)
            assert leader.cancel()
        assert (shop.server.seen.count("HEAD"), len(shop.messages)) == (day, 1)


def test_turning_the_checks_off_ends_the_notice(shop: Shop) -> None:
    shop.publish(amd64=2)
    shop.run("image check", "cluster update --image-checks off")
    leader = shop.lead()
    wait_until(lambda: shop.words("images") == ["", ""], "the end of the notice", 60)
    assert leader.cancel()
    assert "--image-checks on" in shop.swarm("image", "check").err
    assert not is_due(shop.cluster.snapshot, 0, 2**62)
    shop.run("cluster update --image-checks on")
    assert (shop.words(), len(shop.messages)) == (["newer", "newer"], 1)


@pytest.mark.parametrize(("state", "words"), [("rehearsal", "rehearsal"), ("upgrade", "cluster finalize")])
def test_a_rehearsal_and_an_unfinished_upgrade_ask_nothing(shop: Shop, state: str, words: str) -> None:
    assert is_due(shop.cluster.snapshot, 0, 2**62)
    settings = copy_of(shop.cluster.cluster)
    if state == "rehearsal":
        settings.rehearsal.SetInParent()
    else:
        settings.version = "0.7"
    shop.cluster.put(settings)
    assert words in shop.swarm("image", "check").err
    assert not is_due(shop.cluster.snapshot, 0, 2**62)
    assert not shop.asked
