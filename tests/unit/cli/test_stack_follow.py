"""`stack follow`, `sync` and `unfollow`, against a manager whose repository is made up."""

import pytest
from swarm_api.kinds import STACK_FOLLOW
from swarm_manager.leader.revision_judge import judge_revisions

from tests.unit.manager.follows.followed import URL, Followed
from tests.unit.served_cluster import in_background, on_loop


@pytest.fixture
def shop(cluster):
    followed = on_loop(Followed, cluster)
    cluster.follower = followed.follower
    term = cluster.raft.term
    loops = [in_background(followed.follower.run(term)), in_background(judge_revisions(cluster, term))]
    yield followed
    for loop in loops:
        loop.cancel()


def test_the_commands_print_the_log_and_end_as_the_commit_does(shop, swarm):
    shop.broken.add("1")
    failed = swarm("stack", "follow", "shop", URL)
    assert failed.code == 1
    assert "The image could not be built." in failed.err
    assert "Building 1" in failed.out
    shop.head = "2"
    synced = swarm("stack", "sync", "shop")
    assert synced.code == 0, synced.err
    assert "Building 1" not in synced.out
    assert synced.out.count("Building 2") == 1
    assert "current: 2 Subject of 2" in swarm("stack", "ls").out
    assert "Building 2" in swarm("stack", "follow", "shop").out
    assert swarm("stack", "unfollow", "shop").code == 0
    assert "FOLLOWS" not in swarm("stack", "ls").out
    assert shop.version == "2"


def test_variables_come_from_files_and_flags(cluster, swarm, tmp_path):
    (tmp_path / "env").write_text('A="in a file"\nB=${A}!\nC=old\n')
    done = swarm("stack", "follow", "-d", "shop", URL, "--env-file", str(tmp_path / "env"), "-e", "C=x=y")
    assert done.code == 0, done.err
    assert cluster.get(STACK_FOLLOW, "shop").spec.variables == {"A": "in a file", "B": "in a file!", "C": "x=y"}


def test_a_host_key_is_confirmed_once(cluster, swarm):
    command = ("stack", "follow", "-d", "shop", "git@git.test:shop.git")
    unconfirmed = swarm(*command)
    assert "SHA256:" in unconfirmed.err
    assert not cluster.snapshot.stack_follows
    assert swarm(*command, "--yes").code == 0
    pinned = cluster.get(STACK_FOLLOW, "shop").spec.host_keys
    assert swarm(*command, "--branch", "next").code == 0
    assert cluster.get(STACK_FOLLOW, "shop").spec.host_keys == pinned


def test_one_setting_changes_alone(cluster, swarm):
    follow = ("stack", "follow", "-d", "shop")
    assert "follows no repository" in swarm(*follow, "-e", "A=1").err
    swarm(*follow, URL, "--branch", "stable", "--path", "deploy", "-e", "A=1", "-e", "B=1", "-e", "C=1")
    assert swarm(*follow, "-e", "A=2", "--env-rm", "B", "--path", "").code == 0
    assert "no variable 'B'" in swarm(*follow, "--env-rm", "B").err
    assert "not the name of a branch" in swarm(*follow, "--branch", "a b").err
    spec = cluster.get(STACK_FOLLOW, "shop").spec
    assert (spec.url, spec.branch, spec.path, spec.variables) == (URL, "stable", "", {"A": "2", "C": "1"})


@pytest.mark.parametrize("setting", ["branch", "path"])
def test_leaving_out_the_branch_or_the_path_needs_consent(cluster, swarm, setting):
    follow = ("stack", "follow", "-d", "shop", URL)
    swarm(*follow, f"--{setting}", "stable")
    assert f"leave out the {setting} stable" in swarm(*follow).err
    assert getattr(cluster.get(STACK_FOLLOW, "shop").spec, setting) == "stable"
    assert swarm(*follow, "--overwrite").code == 0
    assert getattr(cluster.get(STACK_FOLLOW, "shop").spec, setting) == ""


def test_sync_says_when_the_registry_has_a_newer_image(shop, cluster, swarm):
    shop.door = cluster.door
    cluster.nodes.engines.registry = {"web:1": "sha256:" + "a" * 64}
    assert swarm("stack", "follow", "shop", URL).code == 0
    assert "newer" not in swarm("stack", "sync", "shop").out
    cluster.nodes.engines.registry = {"web:1": "sha256:" + "b" * 64}
    assert "The registry has a newer web:1 than shop_web runs" in swarm("stack", "sync", "shop").out
