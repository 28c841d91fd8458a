"""A push gains nothing: a commit may use its stack, and what that used when a person last ran `stack follow`."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.kinds import SERVICE
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Volume
from swarm_api.releases import PREVIOUS_RELEASE, VERSION
from swarm_api.stack_follows_pb2 import FollowStackRequest
from swarm_manager.core.state.objects import copy_of
from swarm_manager.git_checkout import CheckoutError

from tests.unit.manager.follows.followed import Followed, deploy_of


def with_secret(spec, name="blog_token"):
    spec.task.container.secrets.add(secret_name=name, target={"name": "token"})


def with_volume(spec):
    spec.task.container.mounts.add(type="TYPE_VOLUME", source="blog_data", target="/data", read_only=True)


def with_folder(spec, *, read_only=True):
    spec.task.container.mounts.add(type="TYPE_BIND", source="/var/log", target="/logs", read_only=read_only)


def with_capability(spec):
    spec.task.container.cap_add.append("SYS_NICE")


GAINS = {with_secret: "blog_token", with_volume: "blog_data", with_folder: "/var/log", with_capability: "SYS_NICE"}


def request_with(version, stack, *additions):
    request = deploy_of(version, stack)
    for add in additions:
        add(request.services[0])
    return request


async def push(shop, head, *additions):
    shop.head, shop.request_of = head, lambda version, stack: request_with(version, stack, *additions)
    await shop.poll()


async def follow_again(shop, **fields):
    await shop.call("FollowStack", FollowStackRequest(spec={"annotations": {"name": "shop"}}, **fields), "root")
    await shop.poll()


@pytest.fixture
async def shop():
    """An admin has set the follow up."""
    followed = Followed()
    await followed.set_up("root")
    return followed


@pytest.mark.parametrize(("add", "name"), GAINS.items())
async def test_a_push_that_needs_more_waits_for_a_person(shop, add, name):
    await push(shop, "1")
    await push(shop, "2", add)
    reason = (await shop.status()).reason
    assert shop.version == "1"
    assert name in reason
    assert "swarm-cli stack follow shop --overwrite" in reason
    await shop.sync()
    await shop.poll()
    await follow_again(shop, change={"variables": {"A": "b"}})
    assert shop.version == "1"
    await follow_again(shop, change={}, overwrite=True)
    assert shop.version == "2"
    await push(shop, "3", add)
    assert shop.version == "3"


@pytest.mark.parametrize("add", [with_secret, with_capability])
async def test_a_push_may_bring_back_what_the_first_commit_used(shop, add):
    await push(shop, "1", add)
    await push(shop, "2")
    await push(shop, "3", add)
    assert shop.version == "3"


async def test_a_folder_for_reading_does_not_become_writable(shop):
    await push(shop, "1", with_folder)
    await push(shop, "2", lambda spec: with_folder(spec, read_only=False))
    assert shop.version == "1"
    assert "write to /var/log" in (await shop.status()).reason


async def test_a_stack_whose_name_begins_alike_is_another_one(shop):
    request = deploy_of("1", "shop_eu")
    request.secrets.add(annotations={"name": "shop_eu_key"}, data=b"key")
    await shop.call("DeployStack", request, "root")
    await push(shop, "1")
    await push(shop, "2", lambda spec: with_secret(spec, "shop_token"))
    await push(shop, "3", lambda spec: with_secret(spec, "shop_eu_key"))
    assert shop.version == "2"


async def test_a_push_takes_no_host_name_from_another_stack(shop):
    blog = deploy_of("1", "blog")
    blog.services[0].routes.add(hosts=["blog.example.com"])
    await shop.call("DeployStack", blog, "root")
    await push(shop, "1")
    await push(shop, "2", lambda spec: spec.routes.add(hosts=["blog.example.com"], priority=9))
    assert shop.version == "1"


async def test_an_approval_is_of_one_commit_and_outlasts_an_outage(shop):
    shop.fetch_error = CheckoutError("The server hung up.", is_outage=True)
    await push(shop, "1", with_secret)
    shop.fetch_error = None
    await shop.poll()
    assert shop.version == "1"
    shop.head, shop.broken = "2", {"2"}
    await follow_again(shop, change={}, overwrite=True)
    await push(shop, "3", with_secret, with_capability)
    assert shop.version == "1"


async def test_an_approval_does_not_wait_for_a_repository_that_cannot_be_read(shop):
    shop.read_error = CheckoutError("The server refuses the key.")
    await shop.poll()
    shop.read_error = None
    await push(shop, "1", with_secret)
    assert shop.version is None


async def test_an_approval_does_not_grow_with_the_follows_next_user():
    shop = Followed()
    await shop.set_up("ann")
    await push(shop, "1", with_secret)
    await follow_again(shop, change={"variables": {"A": "b"}})
    assert shop.version is None


async def test_finalize_limits_a_follow_to_what_its_stack_uses():
    shop = Followed()
    cluster, node = copy_of(shop.store.snapshot.cluster), copy_of(shop.store.snapshot.nodes["n1"])
    cluster.version, node.description.raftswarm_version = str(PREVIOUS_RELEASE), VERSION
    shop.store.put(cluster, node)
    await shop.set_up("root")
    await push(shop, "1")
    await push(shop, "2", with_secret, with_folder)
    await shop.call("FinalizeUpgrade", api.FinalizeUpgradeRequest(), "root")
    await push(shop, "3", with_secret, with_folder)
    await push(shop, "4", with_secret, with_folder, with_capability)
    assert shop.version == "3"


async def test_a_push_may_drop_all_capabilities_but_some_usual_ones(shop):
    def harden(spec):
        spec.task.container.cap_drop.append("ALL")
        spec.task.container.cap_add.extend(["CHOWN", "cap_setuid"])

    await push(shop, "1")
    await push(shop, "2", harden)
    assert shop.version == "2"


async def test_another_stacks_volume_for_reading_does_not_become_writable(shop):
    def with_writable_volumes(spec):
        spec.task.container.mounts.add(type="TYPE_VOLUME", source="blog_data", target="/data")
        spec.task.container.mounts.add(type="TYPE_VOLUME", source="shop_cache", target="/cache")

    await push(shop, "1", with_volume)
    await push(shop, "2", with_writable_volumes)
    assert shop.version == "1"
    reason = (await shop.status()).reason
    assert "write to the volume blog_data" in reason
    assert "shop_cache" not in reason
    await follow_again(shop, change={}, overwrite=True)
    await push(shop, "3", with_writable_volumes)
    assert shop.version == "3"


def turn_backups_off(spec):
    spec.backups.add(path=spec.task.container.mounts[0].target, policy={"disabled": True})


def keep_one_backup(spec):
    spec.backups.add(path=spec.task.container.mounts[0].target, policy={"keep": {"last": 1}})


def start_empty_elsewhere(spec):
    spec.recreations.add(path="/data", after={"seconds": 60})


def with_writable_volume(spec):
    spec.task.container.mounts.add(type="TYPE_VOLUME", source="blog_data", target="/data")
    spec.task.container.healthcheck.test.extend(["CMD", "true"])


@pytest.mark.parametrize(
    ("mount", "setting", "gain"),
    [
        (with_volume, turn_backups_off, "update the volume blog_data"),
        (with_volume, keep_one_backup, "update the volume blog_data"),
        (with_folder, turn_backups_off, "x-backup for /var/log"),
        (with_writable_volume, start_empty_elsewhere, "update the volume blog_data"),
    ],
)
async def test_a_push_does_not_decide_how_the_data_of_others_are_kept(shop, mount, setting, gain):
    await push(shop, "1", mount)
    shop.head, shop.request_of = "2", lambda _, stack: request_with("1", stack, mount, setting)  # the same containers
    await shop.poll()
    assert gain in (await shop.status()).reason
    spec = shop.store.snapshot.named(SERVICE, "shop_web").spec
    assert not spec.backups
    assert not spec.recreations
    await follow_again(shop, change={}, overwrite=True)
    await push(shop, "3", mount, setting)
    assert shop.version == "3"


@pytest.mark.parametrize("name", ["shop_data", "pgdata"])
async def test_a_push_decides_on_the_backups_of_its_own_volumes(shop, name):
    def with_own_volume(spec):
        labels = {STACK_LABEL: "shop"}
        spec.task.container.mounts.add(type="TYPE_VOLUME", source=name, target="/data", volume_labels=labels)

    await push(shop, "1", with_own_volume)
    shop.store.put(Volume(id="own", spec={"annotations": {"name": name, "labels": {STACK_LABEL: "shop"}}}))
    await push(shop, "2", with_own_volume, keep_one_backup)
    assert shop.version == "2"
