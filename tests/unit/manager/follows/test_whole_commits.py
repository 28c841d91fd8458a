"""A followed commit runs whole or fails, and what is reported is what serves."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.kinds import SERVICE, STACK
from swarm_api.objects_pb2 import StackRevision
from swarm_api.stack_follows_pb2 import FollowStackRequest, FollowStatus
from swarm_manager.core.overview.follows import follow_problems
from swarm_manager.core.state.objects import copy_of

from tests.unit.manager.follows.followed import Followed, deploy_of


@pytest.fixture
async def shop():
    followed = Followed()
    await followed.set_up()
    return followed


async def push(shop, request):
    """Push a commit with this deploy, and let the stack's latest revision succeed."""
    shop.head, shop.request_of = str(len(shop.fetched) + 1), lambda *_: request
    await shop.poll()
    stack = copy_of(shop.store.snapshot.named(STACK, "shop"))
    stack.history[0].outcome, stack.history[0].version = StackRevision.OUTCOME_SUCCEEDED, shop.store.snapshot.index
    shop.store.put(stack)


async def change(shop, who="ann", *, overwrite=False, **settings):
    request = FollowStackRequest(spec={"annotations": {"name": "shop"}}, change=settings, overwrite=overwrite)
    return await shop.call("FollowStack", request, who)


def warnings(shop):
    problems = follow_problems(shop.store.snapshot)
    return " ".join(problem.reason for problem, _ in problems if problem.kind == "follow_warnings")


@pytest.mark.parametrize("kind", ["variables", "submodules", "files", "mounts"])
async def test_a_newly_missing_input_fails_the_commit_and_an_old_one_warns(shop, kind):
    for version in "12":
        await push(shop, deploy_of(version, missing_inputs={kind: ["OLD"]}))
    assert "OLD" in warnings(shop)
    await push(shop, deploy_of("3", missing_inputs={kind: ["NEW", "OLD"]}))
    status = await shop.status()
    assert shop.version == "2"
    assert status.state == FollowStatus.STATE_FAILED
    assert "NEW" in status.reason
    assert status.reason.endswith("The stack still runs 2 Subject of 2.")
    await change(shop, overwrite=True)
    await shop.poll()
    await push(shop, deploy_of("4", missing_inputs={kind: ["NEWER"]}))
    assert shop.version == "3"
    await push(shop, deploy_of("5"))
    assert warnings(shop) == ""


@pytest.mark.parametrize(("variable", "version"), [("OLD", "2"), ("NEW", "1")])
async def test_a_follow_of_release_0_5_goes_on_with_what_it_may_have_lacked(shop, variable, version):
    await push(shop, deploy_of("1", used_variables={"unset": ["OLD"]}))
    follow = copy_of(shop.follow)
    follow.ClearField("deployed")
    shop.store.put(follow)
    missing = {"variables": [variable], "files": ["logo.png"]}
    await push(shop, deploy_of("2", used_variables={"unset": [variable]}, missing_inputs=missing))
    assert shop.version == version


async def test_a_service_that_is_left_behind_is_a_warning_until_it_is_removed(shop):
    await push(shop, deploy_of("1"))
    renamed = deploy_of("2")
    renamed.services[0].annotations.name = "shop_site"
    await push(shop, renamed)
    assert "shop_web is not in this commit" in warnings(shop)
    await shop.call("RemoveService", api.RemoveRequest(id="shop_web"))
    assert warnings(shop) == ""


async def test_the_warnings_of_a_deploy_show_until_the_next_one(shop):
    shop.warnings = ("A key has no effect.",)
    await push(shop, deploy_of("1"))
    assert warnings(shop) == "A key has no effect."
    assert "with warnings" in (await shop.status()).reason
    await shop.call("DeployStack", deploy_of("by-hand"))
    assert warnings(shop) == ""


@pytest.mark.parametrize("step_back", [True, False])
async def test_a_rollback_after_a_failed_build_keeps_the_working_release(shop, step_back):
    shop.broken = {"3"}
    for version in "123":
        await push(shop, deploy_of(version))
    for version in "21":
        await shop.call("RollbackStack", api.RollbackStackRequest(id="shop", step_back=step_back))
        assert shop.version == version


async def test_a_single_change_keeps_a_suspension_and_names_new_rights(shop):
    await push(shop, deploy_of("1"))
    await shop.stop()
    reply = await change(shop, "root", variables={"PASSWORD": "hunter2"})
    assert shop.follow.suspended
    assert "not those of ann" in reply.warnings[0]
    assert not any(b"hunter2" in line for entry in shop.store.proposed for line in (*entry.audit, *entry.events))


def with_data(version, user):
    request = deploy_of(version)
    container = request.services[0].task.container
    container.user = user
    container.mounts.add(type="TYPE_VOLUME", source="shop_data-0123abcd", target="/data")
    return request


def owner_of_data(shop):
    owner = shop.store.snapshot.named(SERVICE, "shop_web").spec.task.container.mounts[0].volume_owner
    return owner.uid, owner.mode


@pytest.mark.parametrize(("user", "owner"), [("1000", ("1000", 0o755)), ("node", ("0", 0o777)), ("0:0", ("", 0))])
async def test_an_empty_folder_becomes_writable_without_a_restart_of_its_own(shop, user, owner):
    await shop.call("DeployStack", with_data("1", user))
    await push(shop, with_data("1", user))
    assert owner_of_data(shop) == ("", 0)
    for _ in range(2):
        await push(shop, with_data("2", user))
        assert owner_of_data(shop) == owner


@pytest.mark.parametrize(("source", "mode"), [("./data", 0o777), ("db-20260101", 0)])
async def test_a_volume_that_is_named_like_a_folder_keeps_its_mode(shop, tmp_path, source, mode):
    file = tmp_path / "compose.yaml"
    file.write_text(f"services: {{web: {{image: app, volumes: ['{source}:/data']}}}}\nvolumes: {{db-20260101: }}")
    converted = convert(load([str(file)], name="shop"), "shop").request
    request = deploy_of("1", plain_volumes=converted.plain_volumes)
    request.services[0].task.container.mounts.extend(converted.services[0].task.container.mounts)
    await push(shop, request)
    assert owner_of_data(shop)[1] == mode


async def test_the_variables_stand_in_for_a_new_env_file_only_with_consent(shop):
    for version, env_files in (("1", ["web.env"]), ("2", ["web.env"]), ("3", ["admin.env", "web.env"])):
        await push(shop, deploy_of(version, missing_inputs={"env_files": env_files}))
    assert shop.version == "2"
    assert "admin.env" in (await shop.status()).reason
    await change(shop)
    await shop.poll()
    assert shop.version == "2"
    await change(shop, overwrite=True)
    await shop.poll()
    assert shop.version == "3"
    assert warnings(shop) == ""


async def test_a_new_lack_that_may_be_meant_is_a_warning_until_it_is_accepted(shop):
    await push(shop, deploy_of("1", missing_inputs={"doubts": ["Old."]}))
    assert warnings(shop) == ""
    for version in "23":
        await push(shop, deploy_of(version, missing_inputs={"doubts": ["New.", "Old."]}))
        assert warnings(shop).startswith("New. If that is meant")
    await change(shop, overwrite=True)
    await shop.poll()
    assert warnings(shop) == ""
