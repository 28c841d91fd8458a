"""`stack follow --branches`, with the leader's loops and nodes that are made up."""

import pytest
from swarm_api.kinds import STACK_FOLLOW, VOLUME
from swarm_api.naming import PREVIEW_LABEL
from swarm_manager.leader.revision_judge import judge_revisions

from testbed.process import wait_until
from tests.unit.manager.follows.followed import URL
from tests.unit.manager.follows.test_previews import Previewed, with_data
from tests.unit.manager.follows.test_reach import request_with, with_secret
from tests.unit.served_cluster import in_background, on_loop


@pytest.fixture
def pre(cluster):
    previewed = on_loop(Previewed, cluster)
    cluster.follower = previewed.follower
    term = cluster.raft.term
    loops = [in_background(previewed.follower.run(term)), in_background(judge_revisions(cluster, term))]
    yield previewed
    for loop in loops:
        loop.cancel()


def runs(cluster, name, commit):
    follow = cluster.snapshot.named(STACK_FOLLOW, name)
    return follow is not None and follow.deployed.commit.startswith(commit) and follow.attempt.log


def test_one_listing_serves_all_previews(pre, cluster, swarm):
    pre.branches |= {"preview/b", "preview/c"}
    begun = swarm("stack", "follow", "pre", URL, "--branches", "preview/*", "--limit", "2")
    assert begun.code == 0, begun.err
    assert "2 of 3" in begun.out
    assert "preview/c" in begun.out
    pre.head = "2"
    assert swarm("stack", "sync", "pre").code == 0
    wait_until(lambda: runs(cluster, "pre-a", "2") and runs(cluster, "pre-b", "2"), "the new commit", 60)
    listings, fetched = pre.listings, len(pre.fetched)
    assert swarm("stack", "sync", "pre").code == 0
    assert (pre.listings, len(pre.fetched)) == (listings + 1, fetched)
    assert "Subject of 2" in swarm("stack", "follow", "pre").out
    assert "pre-a, pre-b" in swarm("stack", "unfollow", "pre").err
    assert (pre.stacks, len(cluster.snapshot.stack_follows)) == (["pre-a", "pre-b"], 0)


def test_a_preview_without_a_stack_is_not_said_to_keep_running(pre, swarm):
    pre.request_of = lambda version, stack: request_with(version, stack, with_secret)
    assert swarm("stack", "follow", "pre", URL, "--branches", "preview/*").code == 0
    assert swarm("stack", "sync", "pre-a").code == 1
    ended = swarm("stack", "unfollow", "pre")
    assert (ended.code, ended.err) == (0, "")


def test_a_branch_that_is_made_again_begins_clean_while_the_old_node_is_down(pre, cluster, swarm):
    cluster.add_node("n2")
    node = "n2"

    def on_node(spec):
        spec.task.placement.constraints.append(f"node.hostname=={node}")

    pre.request_of = lambda version, stack: request_with(version, stack, with_data, on_node)
    assert swarm("stack", "follow", "pre", URL, "--branches", "preview/*").code == 0
    assert swarm("stack", "sync", "pre-a").code == 0
    old = cluster.get(VOLUME, "pre-a_data")
    cluster.lose_node("n2")
    pre.branches, node = {"main"}, "n1"
    assert swarm("stack", "sync", "pre").code == 0
    wait_until(lambda: cluster.snapshot.named(STACK_FOLLOW, "pre-a") is None, "the end of the preview", 60)
    pre.branches.add("preview/a")
    assert swarm("stack", "sync", "pre").code == 0
    assert swarm("stack", "sync", "pre-a").code == 0
    new = cluster.get(VOLUME, "pre-a_data")
    assert new.id != old.id
    assert [copy.node_id for copy in new.data] == ["n1"]
    waiting = [volume.removal for volume in cluster.snapshot.volumes.values() if volume.removal.former_name]
    assert [(removal.former_name, removal.node_ids) for removal in waiting] == [("pre-a_data", ["n2"])]
    assert waiting[0].only_with_labels == {PREVIEW_LABEL: cluster.snapshot.cluster.id}
