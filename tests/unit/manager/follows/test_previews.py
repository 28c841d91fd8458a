"""Each matching branch gets a stack that has nothing of production, and that goes with its branch."""

import json

import pytest
from swarm_api import control_pb2 as api
from swarm_api.images.registry_logins import login_secret
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.naming import PREVIEW_LABEL, STACK_LABEL
from swarm_api.node_volumes_pb2 import EraseVolumeRequest, InspectMountSourcesRequest, MountSources
from swarm_api.objects_pb2 import Secret, Task, Volume
from swarm_api.releases import PREVIOUS_RELEASE
from swarm_api.stack_follows_pb2 import (
    FollowStackRequest,
    GetStackFollowRequest,
    SyncStackRequest,
    UnfollowStackRequest,
)
from swarm_manager.core.access.registries import login_of
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.dispatch.task_part import needs_of
from swarm_manager.core.follows.attempts import after_restore
from swarm_manager.core.overview.follows import follow_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import UnavailableError
from swarm_manager.git_checkout import CheckoutError
from swarm_manager.leader.volume_remover import VolumeRemover
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import now_timestamp

from tests.unit.manager.follows.followed import URL, Followed, deploy_of
from tests.unit.manager.follows.test_reach import GAINS, request_with, with_folder, with_secret, with_volume
from tests.unit.manager.in_process_manager import door_to, handlers_of
from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.nodes_with_volumes import Node


class Previewed(Followed):
    """The repository has branches, which all have the same commit. Their previews are named `pre-...`."""

    def __init__(self, store=None):
        super().__init__(store)
        self.branches = {"main", "preview/a"}
        self.listings = 0
        self.variables = {}  # of the last deploy of each stack

    async def heads_of(self, remote):
        self.listings += 1
        if self.read_error is not None:
            raise self.read_error
        return dict.fromkeys(self.branches, self.head)

    async def deploy_head(self, remote, stack, path, variables, *rest):
        self.variables[stack] = variables
        return await super().deploy_head(remote, stack, path, variables, *rest)

    async def begin(self, who="root", name="pre", url=URL, **previews):
        spec = {"annotations": {"name": name}, "url": url, "previews": {"branches": "preview/*", **previews}}
        await self.call("FollowStack", FollowStackRequest(spec=spec), who)

    async def change(self, name="pre", *, overwrite=False, **change):
        request = FollowStackRequest(spec={"annotations": {"name": name}}, change=change, overwrite=overwrite)
        await self.call("FollowStack", request, "root")

    async def push(self, head, *additions):
        self.head, self.request_of = head, lambda version, stack: request_with(version, stack, *additions)
        await self.round()

    async def round(self):
        """List the branches, and then do what each preview needs."""
        for are_previews in (False, True):
            for follow in list(self.store.snapshot.stack_follows.values()):
                if follow.HasField("preview") == are_previews:
                    await self.follower.check(self.store.term, (follow.id, follow.generation))

    async def state(self, name="pre"):
        return (await self.call("GetStackFollow", GetStackFollowRequest(name=name), "root")).status

    @property
    def stacks(self):
        return sorted(map(name_of, self.store.snapshot.stacks.values()))

    async def skipped(self):
        return {entry.branch: entry.reason for entry in (await self.state()).follow.skipped}


def volume(name, stack):
    made = Volume(id=f"id-{name}", spec={"annotations": {"name": name, "labels": {STACK_LABEL: stack}}})
    made.data.add(node_id="n1", state="STATE_PRESENT")
    return made


@pytest.fixture
async def pre():
    previewed = Previewed()
    previewed.store.put(volume("blog_data", "blog"))
    await previewed.begin()
    return previewed


async def test_each_matching_branch_gets_a_stack_with_its_label(pre):
    pre.branches |= {"preview/Fix_Login", "preview/ü", "preview/" + "long" * 20, "previews/b"}
    await pre.change(variables={"A": "b"})
    await pre.round()
    labels = {stack: given["RAFTSWARM_BRANCH"] for stack, given in pre.variables.items()}
    assert len(pre.stacks) == 4
    assert pre.stacks == sorted(f"pre-{label}" for label in labels.values())
    assert pre.variables["pre-fix-login"] == {"A": "b", "RAFTSWARM_BRANCH": "fix-login"}
    assert max(map(len, pre.stacks)) <= 28


async def test_branches_over_the_limit_or_with_the_same_label_are_named(pre):
    await pre.round()
    pre.branches |= {"preview/A", "preview/b", "preview/c"}
    await pre.change(previews={"limit": 2})
    await pre.round()
    assert pre.stacks == ["pre-a", "pre-b"]
    skipped = await pre.skipped()
    assert "The branch preview/a has the name pre-a" in skipped["preview/A"]
    assert "limit of 2" in skipped["preview/c"]
    assert any("preview/c" in problem.reason for problem, _ in follow_problems(pre.store.snapshot))
    await pre.change(previews={"limit": 1})
    await pre.round()
    assert pre.stacks == ["pre-a", "pre-b"]


@pytest.mark.parametrize("taken", ["pre-a", "pre-a_eu", "volume", "secret"])
async def test_a_branch_takes_over_nothing_under_its_name(pre, taken):
    if taken == "volume":
        pre.store.put(volume("pre-a_data", "pre-a"))
    elif taken == "secret":
        pre.store.put(Secret(id="key", spec={"annotations": {"name": "pre-a_key"}, "data": b"key"}))
    else:
        await pre.call("DeployStack", deploy_of("0", taken), "root")
    before = pre.store.snapshot
    await pre.round()
    assert "has the name pre-a" in (await pre.skipped())["preview/a"]
    pre.branches = {"main"}
    await pre.round()
    after = pre.store.snapshot
    assert (after.services, after.volumes, after.secrets) == (before.services, before.volumes, before.secrets)


@pytest.mark.parametrize(("add", "name"), GAINS.items())
async def test_no_commit_of_a_preview_is_ever_approved(pre, add, name):
    await pre.push("1", add)
    await pre.change(overwrite=True)
    await pre.round()
    with pytest.raises(StatusError, match="is a preview"):
        await pre.change("pre-a", overwrite=True)
    assert pre.stacks == []
    reason = (await pre.state("pre-a")).reason
    assert name in reason
    assert "stack follow pre --allow" in reason
    assert "repeat each earlier --allow" in reason


@pytest.mark.parametrize(
    ("add", "gift"),
    [(with_secret, "secret:blog_token"), (with_volume, "volume:blog_data"), (with_folder, "folder:/var/log/")],
)
async def test_a_preview_has_what_is_allowed_until_that_is_withdrawn(pre, add, gift):
    await pre.change(previews={"allowed": [gift]})
    await pre.push("1", add)
    assert pre.stacks == ["pre-a"]
    await pre.change(previews={"allowed": [""]})
    await pre.push("2", add)
    assert "a preview gets only" in (await pre.state("pre-a")).reason
    assert pre.store.snapshot.named(SERVICE, "pre-a_web").spec.task.container.image == "web:1"


async def test_what_is_allowed_is_for_reading_unless_it_says_otherwise(pre):
    def write(spec):
        spec.task.container.mounts.add(type="TYPE_VOLUME", source="blog_data", target="/data")
        with_folder(spec, read_only=False)

    for gifts in (["volume:blog_data:rw", "folder:/var/log"], ["volume:blog_data", "folder:/var/log:rw"]):
        await pre.change(previews={"allowed": gifts})
        await pre.push("1", write)
        assert "the right to write" in (await pre.state("pre-a")).reason
    await pre.change(previews={"allowed": ["volume:blog_data:rw", "folder:/var/log:rw"]})
    await pre.round()
    assert pre.stacks == ["pre-a"]


def with_file_server(spec):
    options = {"type": "nfs", "o": "addr=files.test", "device": ":/media"}
    spec.task.container.mounts.add(type="TYPE_VOLUME", source="pre-a_media", target="/m", volume_driver_opts=options)


@pytest.mark.parametrize(
    ("add", "words"),
    [
        (lambda spec: spec.routes.add(hosts=["www.example.com"]), "${RAFTSWARM_BRANCH}"),
        (lambda spec: spec.routes.add(hosts=["www.example.com"], priority=9), "${RAFTSWARM_BRANCH}"),
        (lambda spec: spec.routes.add(hosts=["pre-a.example.com"], priority=9), "belongs to"),
        (with_file_server, "external: true"),
    ],
)
async def test_what_a_preview_would_share_with_production_is_refused(pre, add, words):
    blog = deploy_of("1", "blog")
    blog.services[0].routes.add(hosts=["www.example.com", "pre-a.example.com"])
    await pre.call("DeployStack", blog, "root")
    await pre.push("1", add)
    assert words in (await pre.state("pre-a")).reason
    assert pre.stacks == ["blog"]
    await pre.push("2", lambda spec: spec.routes.add(hosts=["a.pre.example.com"]))
    assert pre.stacks == ["blog", "pre-a"]


@pytest.mark.parametrize(
    ("label", "host"), [("www", "www.example.com"), ("example", "www.example.com"), ("a", "a.prefix.example.com")]
)
async def test_no_name_of_a_branch_gets_the_host_of_a_stack_that_is_down(pre, label, host):
    pre.branches = {f"preview/{label}"}
    await pre.push("1", lambda spec: spec.routes.add(hosts=[host]))
    assert "${RAFTSWARM_BRANCH}.pre.example.com" in (await pre.state(f"pre-{label}")).reason
    blog = deploy_of("1", "blog")
    blog.services[0].routes.add(hosts=[host])
    await pre.call("DeployStack", blog, "root")
    hosts = [f"{own}.example.com" for own in (f"{label}.pre", f"pre-{label}", f"api.{label}-pre")]
    await pre.push("2", lambda spec: spec.routes.add(hosts=hosts))
    assert pre.stacks == ["blog", f"pre-{label}"]


async def test_previews_are_not_named_after_the_domain_of_another_stack(pre):
    blog = deploy_of("1", "blog")
    blog.services[0].routes.add(hosts=["www.my-blog.example.com"])
    await pre.call("DeployStack", blog, "root")
    with pytest.raises(StatusError, match="choose another name"):
        await pre.begin(name="my_blog")
    await pre.push("1", lambda spec: spec.routes.add(hosts=["a.pre.example.com"]))
    await unfollow(pre)
    await pre.begin()


async def test_fixed_ports_become_free_ones_that_are_no_more_open(pre):
    def with_ports(spec):
        spec.endpoint.ports.add(published_port=8080, target_port=80)
        spec.endpoint.ports.add(published_port=8025, target_port=8025, host_ip="127.0.0.1")
        spec.endpoint.ports.add(published_port=5432, target_port=5432)
        spec.endpoint.ports.add(published_port=6379, target_port=6379, any_address=True)

    await pre.call("DeployStack", request_with("1", "blog", with_ports), "root")
    await pre.push("1", with_ports)
    assert pre.stacks == ["blog", "pre-a"]
    ports = pre.store.snapshot.named(SERVICE, "pre-a_web").spec.endpoint.ports
    assert [(port.published_port, port.host_ip) for port in ports] == [(0, ""), *[(0, "127.0.0.1")] * 3]


async def test_a_preview_gets_only_a_login_that_was_made_for_previews(pre):
    await pre.round()
    pre.store.put(Secret(id="all", spec=login_secret("", "registry.test", "admin", "hush")))
    assert login_of(pre.store.snapshot, "blog_web", "registry.test").id == "all"
    assert login_of(pre.store.snapshot, "pre-a_web", "registry.test") is None
    pre.store.put(Secret(id="pre", spec=login_secret("pre", "registry.test", "reader", "hush")))
    assert login_of(pre.store.snapshot, "pre-a_web", "registry.test").id == "pre"


async def test_a_node_is_told_which_login_a_preview_lacks():
    pre = Previewed(furnished(cluster(), node("n1")))
    await pre.begin()
    await pre.round()
    task = Task(service_annotations={"name": "pre-a_web"}, spec={"container": {"image": "registry.test/web"}})
    (sent,) = needs_of(pre.store.snapshot, task)
    assert sent.registry.sources[0].login_namespace == "pre"


def with_data(spec):
    stack = spec.annotations.name.removesuffix("_web")
    mounts = spec.task.container.mounts
    mounts.add(type="TYPE_VOLUME", source=f"{stack}_data", target="/own", volume_labels={STACK_LABEL: stack})


async def test_a_preview_has_no_backups(pre):
    cluster = copy_of(pre.store.snapshot.cluster)
    cluster.spec.backup.SetInParent()
    pre.store.put(cluster)
    await pre.push("1", with_data, lambda spec: spec.backups.add(path="/own", policy={}))
    await pre.call("DeployStack", request_with("1", "news", with_data), "root")
    for stack in ("pre-a", "news"):
        made = volume(f"{stack}_data", stack)
        made.data[0].users.append(f"{stack}_web/1")
        pre.store.put(made)
    assert not pre.store.snapshot.named(SERVICE, "pre-a_web").spec.backups
    assert [name_of(one.volume) for one in covered_copies(pre.store.snapshot) if one.policy] == ["news_data"]


def deleted_volumes(pre):
    return [name_of(one) for one in pre.store.snapshot.volumes.values() if one.HasField("removal")]


async def test_a_branch_that_is_gone_takes_its_own_volumes_along_and_no_others(pre):
    pre.store.put(volume("given", "pre-a"))
    await pre.change(previews={"allowed": ["volume:blog_data", "volume:given"]})
    await pre.push("1", with_data, with_volume)
    pre.store.put(volume("pre-a_data", "pre-a"), volume("pre-a_of_a_person", ""))
    pre.branches = {"main"}
    await pre.round()
    assert pre.stacks == []
    assert deleted_volumes(pre) == ["pre-a_data"]
    records = [json.loads(line) for _, line in pre.store.snapshot.audit.after(0)]
    removals = [obj["name"] for one in records if one["method"] == "RemovePreview" for obj in one["objects"]]
    assert {"pre-a_web", "pre-a_data"} <= set(removals)
    pre.branches.add("preview/a")
    await pre.round()
    assert "are being deleted" in (await pre.skipped())["preview/a"]
    with pytest.raises(StatusError, match="belongs to the previews"):
        await pre.call("DeployStack", deploy_of("1", "pre-a"), "root")


class Engines:
    """The node n1, whose engine has volumes that the cluster knows nothing of."""

    def __init__(self, *volumes):
        self.volumes = set(volumes)
        self.is_silent = False

    async def call(self, _node_id, method, requests):
        if method != "InspectMountSources" or self.is_silent:
            raise UnavailableError("The node does not answer.")
        asked = InspectMountSourcesRequest.FromString(await anext(requests)).volumes
        yield MountSources(volumes={name: {} for name in asked if name in self.volumes}).SerializeToString()


async def test_a_preview_takes_over_no_volume_that_only_an_engine_knows(pre):
    engines = Engines("pre-a_data", "news_data")
    pre.door = door_to(handlers_of(pre.store, Sessions(lambda: 0.0), Reports(pre.store), engines))
    await pre.push("1", with_data)
    assert "Node host-n1 has a volume pre-a_data" in (await pre.state("pre-a")).reason
    engines.is_silent = True
    await pre.push("2", with_data)
    assert "will be tried again. Node host-n1 does not say" in (await pre.state("pre-a")).reason
    assert pre.stacks == []
    engines.is_silent, engines.volumes = False, {"news_data"}
    await pre.push("3", with_data)
    engines.volumes.add("pre-a_data")
    await pre.push("4", with_data)
    await pre.call("DeployStack", request_with("1", "news", with_data), "root")
    assert pre.store.snapshot.named(SERVICE, "pre-a_web").spec.task.container.image == "web:4"


@pytest.mark.parametrize("maker", ["preview", "person", "preview of another cluster"])
async def test_a_node_deletes_only_a_volume_that_was_made_for_the_preview(pre, maker, tmp_path_factory):
    await pre.push("1", with_data)
    (mount,) = pre.store.snapshot.named(SERVICE, "pre-a_web").spec.task.container.mounts
    labels = {"preview": dict(mount.volume_labels), "person": {STACK_LABEL: "pre-a"}}
    engine = Node("n1", tmp_path_factory.mktemp("n"))
    engine.create("pre-a_data", Labels=labels.get(maker, {**mount.volume_labels, PREVIEW_LABEL: "another"}))
    pre.store.put(volume("pre-a_data", "pre-a"))
    pre.branches = {"main"}
    await pre.round()

    class Calls:
        async def call(self, _node_id, _method, requests):
            asked = EraseVolumeRequest.FromString(await anext(requests))
            yield (await engine.service.EraseVolume(asked)).SerializeToString()

    await engine.start()
    try:
        await VolumeRemover(
            pre.store, Calls(), pre.store.raft.term, pre.store.snapshot.named(VOLUME, "pre-a_data")
        ).run()
    finally:
        await engine.stop()
    assert pre.store.snapshot.named(VOLUME, "pre-a_data") is None
    assert list(engine.volumes) == ([] if maker == "preview" else ["pre-a_data"])


async def test_a_preview_that_was_never_deployed_goes_with_its_branch(pre):
    await pre.push("1", with_secret)
    pre.branches = {"main"}
    await pre.round()
    assert list(map(name_of, pre.store.snapshot.stack_follows.values())) == ["pre"]


async def fail_listing(pre):
    pre.read_error = CheckoutError("The server is down.", is_outage=True)


async def restore(pre):
    pre.store.put(*after_restore(pre.store.snapshot, now_timestamp()))


async def rehearse(pre):
    cluster = copy_of(pre.store.snapshot.cluster)
    cluster.rehearsal.SetInParent()
    pre.store.put(cluster)


async def unfollow(pre):
    await pre.call("UnfollowStack", UnfollowStackRequest(name="pre"), "root")


async def unfollow_preview(pre):
    await pre.call("UnfollowStack", UnfollowStackRequest(name="pre-a"), "root")


async def remove_by_name(pre):
    await pre.call("RemoveStack", api.RemoveStackRequest(id="pre", remove_volumes=True), "root")


async def move(pre):
    for other in ({"url": "https://git.test/other.git"}, {"branches": "feature/*"}):
        with pytest.raises(StatusError, match="pre-a would be removed"):
            await pre.begin(**other)
    await unfollow(pre)
    await pre.begin(branches="feature/*")


@pytest.mark.parametrize("event", [fail_listing, restore, rehearse, unfollow, unfollow_preview, remove_by_name, move])
async def test_nothing_else_deletes_a_preview(pre, event):
    await pre.push("1", with_data)
    pre.store.put(volume("pre-a_data", "pre-a"))
    await event(pre)
    pre.branches = {"main"}
    await pre.round()
    assert pre.stacks == ["pre-a"]
    assert pre.store.snapshot.named(VOLUME, "pre-a_data") is not None
    assert deleted_volumes(pre) == []


async def test_one_command_resumes_all_previews_after_a_restore(pre):
    await pre.round()
    await restore(pre)
    await pre.call("SyncStack", SyncStackRequest(name="pre", resume=True), "root")
    await pre.push("2")
    assert pre.store.snapshot.named(SERVICE, "pre-a_web").spec.task.container.image == "web:2"


async def test_a_team_has_previews_in_its_namespace_while_it_has_the_rights():
    pre = Previewed()
    with pytest.raises(StatusError, match=r"shop-\*"):
        await pre.begin("ann", "shop")
    with pytest.raises(StatusError, match="blog_token"):
        await pre.begin("ann", "shop_pre", allowed=["secret:blog_token"])
    await pre.begin("ann", "shop_pre")
    await pre.push("1", lambda spec: with_secret(spec, "shop_token"))
    assert pre.stacks == []
    await pre.push("2")
    ann = copy_of(pre.store.snapshot.users["id-ann"])
    ann.spec.roles[0].role = "viewer"
    pre.store.put(ann)
    pre.branches = {"main"}
    await pre.round()
    assert pre.stacks == ["shop_pre-a"]


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"branches": "preview"}, "one \\*"),
        ({"branches": "*/*"}, "one \\*"),
        ({"limit": 21}, "at most 20"),
        ({"allowed": ["secret:*"]}, "cannot be allowed"),
        ({"allowed": ["secret:blog_token:rw"]}, "cannot be allowed"),
        ({"allowed": ["folder:data"]}, "cannot be allowed"),
        ({"allowed": ["network:absent"]}, "no network absent"),
        ({"name": "p" * 20}, "shorter"),
        ({"name": "blog"}, "blog-pre"),
    ],
)
async def test_wrong_settings_are_refused(settings, words):
    pre = Previewed()
    await pre.call("DeployStack", deploy_of("1", "blog"), "root")
    with pytest.raises(StatusError, match=words):
        await pre.begin(**settings)
    assert not pre.store.snapshot.stack_follows


async def test_previews_begin_at_finalize():
    pre = Previewed()
    cluster = copy_of(pre.store.snapshot.cluster)
    cluster.version = str(PREVIOUS_RELEASE)
    pre.store.put(cluster)
    with pytest.raises(StatusError, match="cluster finalize"):
        await pre.begin()
    assert not pre.store.snapshot.stack_follows
