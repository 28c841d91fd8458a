"""A stack follows a repository: what is deployed when, with whose rights, and what people's decisions do."""

import asyncio
from functools import partial

import grpc
import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api import control_pb2 as api
from swarm_api.builds_pb2 import NoteImageRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import SERVICE, STACK, STACK_FOLLOW
from swarm_api.objects_pb2 import Restoration, StackRevision, UpdateStatus
from swarm_api.overview_pb2 import Problem
from swarm_api.stack_follows_pb2 import FollowStackRequest, FollowStatus, SyncStackRequest, UnfollowStackRequest
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.follows.attempts import POLL_S, pause_s
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_back
from swarm_manager.core.overview.follows import follow_problems
from swarm_manager.core.overview.outages import explained
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.overview.problems import found
from swarm_manager.core.state.objects import copy_of
from swarm_manager.git_checkout import CheckoutError
from swarm_manager.rpc.follow_callers import serve_attempt
from swarm_manager.rpc.gate import Gate
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.follows.followed import URL, Followed, deploy_of
from tests.unit.manager.stores import node


@pytest.fixture
async def shop():
    followed = Followed()
    await followed.set_up(secret="shop_token", variables={"PASSWORD": "hunter2"})
    await followed.poll()
    return followed


def alerts(shop):
    picture = next_picture(Picture(), Moment(shop.store.snapshot))
    return [alert.kind for alert in conditions(picture).values() if alert.kind.startswith("follow")]


def judge(shop, outcome):
    stack = copy_of(shop.store.snapshot.named(STACK, "shop"))
    stack.history[0].outcome, stack.history[0].failed_service = outcome, "shop_web"
    shop.store.put(stack)


async def during_build(shop, act):
    """Push a commit, and act between its build and its deploy."""
    callers = []
    shop.head, shop.on_process = "2", lambda who, _: callers.append(who)

    async def pause(step):
        if step == "built":
            await act(callers[-1])

    shop.pause = pause
    await shop.poll()


async def test_each_new_head_is_deployed_and_an_old_one_writes_nothing(shop):
    index = shop.store.snapshot.index
    await shop.poll()
    assert shop.store.snapshot.index == index
    shop.head = "2"
    await shop.poll()
    assert shop.version == "2"
    assert shop.asked[-1].login == b"data of shop_token"
    assert (await shop.status()).state == FollowStatus.STATE_UPDATING
    judge(shop, StackRevision.OUTCOME_SUCCEEDED)
    assert (await shop.status()).reason == "The stack runs 2 Subject of 2."
    (listed,) = (await shop.call("ListStacks", api.ListRequest())).stacks
    assert listed.follow.state == FollowStatus.STATE_CURRENT


async def test_the_loop_deploys_at_once_when_a_person_asks():
    shop = Followed()
    loop = asyncio.create_task(shop.follower.run(1))
    async with asyncio.timeout(20), shop.store.subscribe(SERVICE) as changes:
        for head, ask in (("1", shop.set_up), ("2", shop.sync)):
            shop.head = head
            await ask()
            while shop.version != head:
                await changes.wait()
    loop.cancel()
    await asyncio.wait([loop])
    assert shop.fetched == ["1", "2"]


async def test_no_reply_has_the_variables_and_a_viewer_gets_no_log(shop):
    status = await shop.status()
    assert status.variable_names == ["PASSWORD"]
    assert b"hunter2" not in status.SerializeToString()
    assert status.follow.attempt.log == "Building 1\n"
    assert (await shop.status("vera")).follow.attempt.log == ""
    assert not any(b"hunter2" in line for entry in shop.store.proposed for line in (*entry.audit, *entry.events))


async def test_variables_can_be_kept_without_being_known(shop):
    spec = {"annotations": {"name": "shop"}, "url": URL, "variables": {"A": "1"}}
    await shop.call("FollowStack", FollowStackRequest(spec=spec, keep_variables=["PASSWORD"]))
    assert shop.follow.spec.variables == {"A": "1", "PASSWORD": "hunter2"}


async def test_a_failed_commit_alerts_and_is_tried_again_only_for_a_person(shop):
    shop.head, shop.broken = "2", {"2"}
    await shop.poll()
    await shop.poll()
    assert shop.fetched == ["1", "2"]
    assert alerts(shop) == ["follow_failed"]
    shop.broken.clear()
    await shop.sync()
    await shop.poll()
    assert shop.version == "2"
    assert alerts(shop) == ["follow_failed"]
    judge(shop, StackRevision.OUTCOME_SUCCEEDED)
    assert alerts(shop) == []


async def test_a_failed_revision_is_one_incident_with_its_rollback_and_suspends_nothing(shop):
    judge(shop, StackRevision.OUTCOME_FAILED)
    service = copy_of(shop.store.snapshot.named(SERVICE, "shop_web"))
    service.update_status.state = UpdateStatus.STATE_ROLLBACK_COMPLETED
    shop.store.put(service)
    await shop.poll()
    view = shop.store.snapshot
    findings = explained(view, [*follow_problems(view), found(Problem(kind="rolled_back", service_id=service.id))])
    assert [problem.kind for problem, _ in findings if not problem.cause_id] == ["rolled_back"]
    assert shop.fetched == ["1"]
    assert (await shop.status()).state == FollowStatus.STATE_FAILED


@pytest.mark.parametrize(("is_outage", "kind"), [(True, "follow_unreachable"), (False, "follow_refused")])
async def test_a_branch_that_cannot_be_read_alerts_and_is_asked_for_again(shop, is_outage, kind):
    shop.head, shop.read_error = "2", CheckoutError("It is gone.", is_outage=is_outage)
    await shop.poll()
    index = shop.store.snapshot.index
    await shop.poll()
    assert shop.store.snapshot.index == index
    assert alerts(shop) == [kind]
    assert shop.version == "1"
    shop.read_error = None
    await shop.poll()
    assert shop.version == "2"
    assert alerts(shop) == []


async def test_a_sync_during_an_outage_is_answered_and_not_forgotten(shop):
    await shop.stop()
    shop.read_error = CheckoutError("No route.", is_outage=True)
    await shop.sync()
    await shop.poll()
    assert (await shop.status()).state == FollowStatus.STATE_UNREACHABLE
    shop.read_error = None
    await shop.poll()
    assert shop.store.snapshot.named(SERVICE, "shop_web").spec.replicated.replicas == 1


@pytest.mark.parametrize("error", [CheckoutError("No route.", is_outage=True), OSError("No space left")])
async def test_an_interrupted_attempt_is_repeated_ever_more_slowly(shop, error):
    shop.head, shop.fetch_error = "2", error
    pauses = []
    for _ in range(8):
        await shop.poll()
        pauses.append(pause_s(shop.follow))
    assert pauses == [10, 20, 40, 80, 160, 320, 600, 600]
    shop.fetch_error = None
    await shop.poll()
    assert shop.version == "2"
    assert pause_s(shop.follow) == POLL_S


async def test_a_sync_that_failed_does_not_undo_a_later_deploy_by_hand(shop):
    shop.read_error = CheckoutError("No route.", is_outage=True)
    await shop.sync()
    await shop.poll()
    await shop.call("DeployStack", deploy_of("hotfix"))
    shop.read_error = None
    await shop.poll()
    assert shop.version == "hotfix"


@pytest.mark.parametrize("by_hand", ["PASSWORD=secret", ""])
async def test_a_follow_changes_what_was_deployed_by_hand_only_if_it_may(by_hand):
    shop = Followed()
    request = deploy_of("1")
    request.services[0].task.container.env.extend(filter(None, [by_hand]))
    await shop.call("DeployStack", request)
    await shop.set_up()
    await shop.poll()
    if by_hand:
        assert shop.store.snapshot.named(SERVICE, "shop_web").spec.task.container.env == [by_hand]
        assert "shop_web (task.container.env)" in (await shop.status()).reason
        await shop.call("FollowStack", FollowStackRequest(spec=shop.follow.spec, overwrite=True))
    shop.head = "2"
    await shop.poll()
    assert shop.version == "2"


async def test_new_settings_do_not_drop_a_variable_unasked(shop):
    with pytest.raises(StatusError, match="PASSWORD"):
        await shop.set_up(branch="other")
    assert shop.follow.spec.variables == {"PASSWORD": "hunter2"}


async def test_a_resumption_starts_the_stack_although_its_commit_has_failed(shop):
    shop.request_of = lambda _, stack: deploy_of("1", stack)
    judge(shop, StackRevision.OUTCOME_FAILED)
    await shop.stop()
    shop.head = "a change of the README"
    await shop.sync()
    await shop.poll()
    assert shop.store.snapshot.named(SERVICE, "shop_web").spec.replicated.replicas == 1


async def test_the_removal_of_a_broken_service_ends_the_wait_for_its_revision(shop):
    assert (await shop.status()).state == FollowStatus.STATE_UPDATING
    await shop.call("RemoveService", api.RemoveRequest(id="shop_web"))
    assert (await shop.status()).state == FollowStatus.STATE_CURRENT


async def test_only_a_person_has_a_failed_deploy_repeated(shop):
    shop.request_of = lambda _, stack: deploy_of("bad", stack)
    shop.head = "2"
    await shop.poll()
    judge(shop, StackRevision.OUTCOME_FAILED)
    service = copy_of(shop.store.snapshot.named(SERVICE, "shop_web"))
    service.spec.task.container.image = "web:1"  # as an automatic rollback does
    shop.store.put(service)
    shop.head = "a change of the README"
    await shop.poll()
    assert shop.version == "1"
    assert (await shop.status()).state == FollowStatus.STATE_FAILED
    await shop.sync()
    await shop.poll()
    assert shop.version == "bad"


async def _stop_by_update(shop, kept=1):
    service = copy_of(shop.store.snapshot.named(SERVICE, "shop_web"))
    service.spec.replicated.replicas, service.spec.replicated.stopped_replicas = 0, kept
    return await shop.call("UpdateService", api.UpdateServiceRequest(id="shop_web", spec=service.spec))


DECISIONS = {
    "stop": Followed.stop,
    "stop by an update": _stop_by_update,
    "scale to 0": partial(_stop_by_update, kept=0),
    "stack rollback": lambda shop: shop.call("RollbackStack", api.RollbackStackRequest(id="shop", revision=1)),
    "rollback to what runs": lambda shop: shop.call("RollbackStack", api.RollbackStackRequest(id="shop", revision=2)),
    "service rollback": lambda shop: shop.call("UpdateService", api.UpdateServiceRequest(id="shop_web", rollback=True)),
    "down of a service": lambda shop: shop.call(
        "RemoveStack", api.RemoveStackRequest(id="shop", services=["shop_web"], as_project=True)
    ),
}


@pytest.mark.parametrize("decision", DECISIONS)
async def test_a_persons_decision_stands_until_it_is_resumed(shop, decision):
    shop.head = "2"
    await shop.poll()
    index = shop.store.snapshot.index
    reply = await DECISIONS[decision](shop)
    assert shop.store.snapshot.index == index + 1
    assert "'swarm-cli stack sync --resume shop'" in " ".join(reply.warnings)
    shop.head = "3"
    with pytest.raises(StatusError, match="--resume"):
        await shop.sync(resume=False)
    await shop.poll()
    assert shop.fetched == ["1", "2"]
    assert (await shop.status()).state == FollowStatus.STATE_SUSPENDED
    await shop.sync()
    await shop.poll()
    assert shop.version == "3"


@pytest.mark.parametrize(("decision", "kinds"), [("stack rollback", ["follow_suspended"]), ("stop", [])])
async def test_a_suspension_is_a_warning_while_the_stack_runs(shop, decision, kinds):
    shop.head = "2"
    await shop.poll()
    await DECISIONS[decision](shop)
    assert [problem.kind for problem, _ in follow_problems(shop.store.snapshot)] == kinds
    assert alerts(shop) == []


async def test_a_failed_commit_says_where_to_look_and_what_a_rollback_costs(shop):
    judge(shop, StackRevision.OUTCOME_SUCCEEDED)
    shop.head = "2"
    await shop.poll()
    judge(shop, StackRevision.OUTCOME_FAILED)
    view = shop.store.snapshot
    advice = way_back(view, view.named(SERVICE, "shop_web")).cli
    assert advice.startswith("push a correction, or")
    assert advice.endswith("which stops further commits from being deployed")
    assert "'swarm-cli service ps shop_web' shows why" in (await shop.status()).reason


async def test_a_dry_run_and_a_scale_suspend_nothing_and_a_manual_deploy_warns(shop):
    await shop.call("RollbackStack", api.RollbackStackRequest(id="shop", revision=1, dry_run=True))
    targets = [{"service": "shop_web", "replicas": 3}]
    await shop.call("ChangeServices", api.ChangeServicesRequest(action="ACTION_SCALE", targets=targets))
    reply = await shop.call("DeployStack", deploy_of("by-hand"))
    assert "the next commit will overwrite this" in " ".join(reply.warnings)
    await shop.poll()
    assert shop.version == "by-hand"
    assert shop.follow.suspended == ""


@pytest.mark.parametrize("has_deployed", [True, False])
@pytest.mark.parametrize("as_project", [True, False])
async def test_removing_the_stack_ends_following(has_deployed, as_project):
    shop = Followed()
    await shop.set_up()
    if has_deployed:
        await shop.poll()
    await shop.call("RemoveStack", api.RemoveStackRequest(id="shop", as_project=as_project))
    assert shop.follow is None


@pytest.mark.parametrize(
    "act",
    [
        Followed.stop,
        partial(Followed.set_up, branch="other", variables={"PASSWORD": "hunter2"}),
        lambda shop: shop.call("UnfollowStack", UnfollowStackRequest(name="shop")),
    ],
)
async def test_a_decision_during_the_build_keeps_the_commit_out(shop, act):
    await during_build(shop, lambda _: act(shop))
    assert shop.version == "1"


async def test_a_stop_takes_back_a_resumption_whose_commit_is_still_being_built(shop):
    await shop.stop()
    await shop.sync()
    await during_build(shop, lambda _: shop.stop())
    assert shop.version == "1"


async def test_a_suspension_that_commits_first_keeps_out_a_deploy_that_was_decided_before(shop):
    def suspend():
        follow = copy_of(shop.follow)
        follow.suspended = "Stopped."
        shop.store.put(follow)

    async def act(_):
        shop.store.before_propose = suspend

    await during_build(shop, act)
    assert shop.version == "1"


@pytest.mark.parametrize(
    ("rpc", "request_"),
    [
        ("DeployStack", deploy_of("9", "shop_eu")),
        ("DeployStack", deploy_of("9", prune=True)),
        ("DeployStack", deploy_of("9", recreate=["shop_web"])),
        ("DeployStack", deploy_of("9", allow_mount_changes=True)),
        ("NoteImage", NoteImageRequest(service="blog_web", image="web", digest="sha256:" + "0" * 64)),
    ],
)
async def test_an_attempt_deploys_only_its_stack_and_gives_up_no_data_even_for_root(shop, rpc, request_):
    await shop.set_up("root", variables={"PASSWORD": "hunter2"})
    codes = []

    async def act(who):
        try:
            await shop.call(rpc, request_, who)
        except StatusError as error:
            codes.append(error.code)

    await during_build(shop, act)
    assert codes == [grpc.StatusCode.PERMISSION_DENIED]
    assert shop.version == "2"


async def test_the_socket_of_an_attempt_admits_only_a_deploy_and_audits_it(shop, tmp_path_factory):
    path, codes = tmp_path_factory.mktemp("s") / "m.sock", []

    def make_server(authenticate):
        server = grpc.aio.server()
        Gate(shop.door, authenticate).add_to(server)
        return server

    async def act(who):
        served = serve_attempt(shop.store, make_server, *who.attempt, path)
        async with served, grpc.aio.insecure_channel(f"unix:{path}") as channel:
            codes.append(await ControlStub(channel).ListSecrets(api.ListRequest()).code())
            codes.append(await ControlStub(channel).DeployStack(deploy_of("by-socket")).code())

    await during_build(shop, act)
    assert codes == [grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.OK]
    assert shop.version == "by-socket"
    record = [line for entry in shop.store.proposed for line in entry.audit][-1]
    assert b'"user":"ann (follow)"' in record
    assert b"attempt 2 of the follow of shop" in record


async def test_a_deploy_has_the_rights_that_its_user_has_at_that_moment(shop):
    async def demote(_):
        ann = copy_of(shop.store.snapshot.users["id-ann"])
        ann.spec.roles[0].role = "viewer"
        shop.store.put(ann)

    await during_build(shop, demote)
    assert shop.version == "1"
    shop.asked.clear()
    await shop.poll()
    assert shop.asked == []
    assert "may not update the stack shop any more" in (await shop.status()).reason


@pytest.mark.parametrize(
    ("who", "settings", "words"),
    [
        ("vera", {}, "may not"),
        ("ann", {"annotations": {"name": "blog"}}, "may not"),
        ("ann", {"secret": "blog_token"}, "may not use"),
        ("ann", {"secret": "shop_nothing"}, "There is no secret"),
        ("ann", {"url": "https://ann:hunter2@git.test/shop.git"}, "has a login in it"),
        ("ann", {"url": "git@git.test:shop.git"}, "--host-key"),
        ("ann", {"branch": "--all"}, "not the name of a branch"),
        ("ann", {"path": "a/../.."}, "not within the repository"),
        ("ann", {"variables": {"A=B": ""}}, "not the name of a variable"),
        ("ann", {"variables": {"A": "x" * 70_000}}, "64 KiB"),
    ],
)
async def test_wrong_settings_are_refused_and_store_nothing(who, settings, words):
    shop = Followed()
    with pytest.raises(StatusError, match=words):
        await shop.set_up(who, **settings)
    assert not shop.store.snapshot.stack_follows


@pytest.mark.parametrize("is_rehearsal", [True, False])
async def test_a_restored_cluster_deploys_nothing_by_itself(shop, is_rehearsal):
    restoration = Restoration(taken_at=Timestamp(seconds=1), restored_at=Timestamp(seconds=2))
    reset = ClusterReset(node("m2"), shop.store.snapshot.index + 1, restoration, is_rehearsal=is_rehearsal)
    shop.store.restore(reset_cluster(shop.store.snapshot, reset))
    shop.asked.clear()
    await shop.poll()
    assert shop.asked == []
    assert "restored" in (await shop.status()).reason
    if is_rehearsal:
        with pytest.raises(StatusError, match="rehearsal"):
            await shop.call("SyncStack", SyncStackRequest(name="shop"))


async def test_the_events_tell_the_story(shop):
    shop.head, shop.broken = "2", {"2"}
    await shop.poll()
    await shop.stop()
    await shop.sync()
    await shop.call("UnfollowStack", UnfollowStackRequest(name="shop"))
    events = [ClusterEvent.FromString(line) for entry in shop.store.proposed for line in entry.events]
    actions = [event.action for event in events if event.kind == STACK_FOLLOW.number and event.stack == "shop"]
    assert actions == ["create", "deploy", "deploy-fail", "follow-suspend", "follow-resume", "remove"]
    assert shop.version == "1"
