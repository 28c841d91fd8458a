"""A restore that no one confirms does only what its request names, by every way in."""

import pytest
from swarm_api.backup_restores_pb2 import RestoreBackupsRequest
from swarm_api.client import Client, ClientError, manager_channel
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.test_backup_restores import answer_after
from tests.unit.cli.test_scheduled_backups import until

pytestmark = [pytest.mark.long, pytest.mark.rest]

PAUSE = "{consistency: pause}"
AUTOMATIC = "{restore_after: 10m, consistency: live}"


def written(shop):
    return {write.volume: write.snapshot.id for write in shop.writes}


def start_with_moments(shop):
    shop.start(PAUSE, PAUSE)
    for series in list(map(copy_of, shop.core.snapshot.backup_series.values())):
        for record in series.records:
            record.moment_id = record.snapshot_id
        shop.cluster.put(series)


def doubt_latest(shop):
    series = copy_of(shop.series)
    series.records[-1].doubts.append("Its size fell.")
    shop.cluster.put(series)


def lose_latest(shop):
    series = copy_of(shop.series)
    series.lost.append(series.records.pop())
    shop.cluster.put(series)


def lose_node_long_ago(cluster):
    cluster.lose_node("n2")
    node = copy_of(cluster.node("n2"))
    node.status.since.seconds -= 601
    cluster.put(node)


def restore_as(monkeypatch, agent, **fields):
    monkeypatch.setattr(manager_channel, "USER_AGENT", agent)
    with Client.connect() as client:
        list(client.restores.wait(client.restores.start(RestoreBackupsRequest(**fields)).restores))


@pytest.mark.parametrize("flags", [(), ("--force",), ("--last-good",), ("--snapshot", "older"), ("--at", "90m")])
def test_yes_overwrites_no_volume_that_was_not_named(shop, flags):
    start_with_moments(shop)
    refused = shop.restore("shop_data", *flags)
    assert refused.code == 1
    assert "would also set back shop_logs" in refused.err
    assert not shop.series.restore.id


@pytest.mark.parametrize(("flag", "volumes"), [("--alone", {"shop_data"}), ("--together", {"shop_data", "shop_logs"})])
def test_a_flag_chooses_the_volumes(shop, flag, volumes):
    start_with_moments(shop)
    done = shop.restore("shop_data", flag)
    assert written(shop) == dict.fromkeys(volumes, "newer")
    assert ("may not match" in done.err) == (flag == "--alone")


def test_lost_data_come_along_only_with_their_latest_backup(shop, cluster):
    start_with_moments(shop)
    cluster.lose_node("n2")
    assert "would also set back shop_logs" in shop.restore("shop_data", "--snapshot", "older").err
    assert shop.restore("shop_data").code == 0
    assert written(shop) == {"shop_data": "newer", "shop_logs": "newer"}


@pytest.mark.parametrize(
    "words", ["shop_data --alone --together", "--all --alone", "shop_data --together --as shop_look"]
)
def test_choices_that_contradict_each_other_are_refused(shop, words):
    start_with_moments(shop)
    assert shop.restore(*words.split()).code == 2
    assert not shop.series.restore.id


@pytest.mark.parametrize("spoil", [doubt_latest, lose_latest])
@pytest.mark.parametrize("words", ["shop_data", "shop_data --at 1m", "shop_data --as look", "--from-node n2", "--all"])
def test_yes_passes_over_no_backup(shop, cluster, spoil, words):
    shop.start()
    spoil(shop)
    if words.startswith("--"):
        cluster.lose_node("n2")
    refused = shop.restore(*words.split())
    assert refused.code == 1
    assert "--last-good" in refused.err
    assert not shop.writes
    assert shop.restore(*words.split(), "--last-good").code == 0
    assert shop.writes[0].snapshot.id == "older"


@pytest.mark.parametrize("spoil", [doubt_latest, lose_latest])
def test_a_time_before_the_bad_backup_passes_over_none(shop, spoil):
    shop.start()
    spoil(shop)
    assert shop.restore("shop_data", "--at", "90m").code == 0
    assert written(shop) == {"shop_data": "older"}


@pytest.mark.parametrize(("spoil", "warning"), [(doubt_latest, "newer snapshot"), (lose_latest, "newer backup")])
def test_a_prompt_shows_what_the_user_agrees_to(shop, swarm, monkeypatch, spoil, warning):
    start_with_moments(shop)
    spoil(shop)
    answer_after(monkeypatch, lambda: None)
    done = swarm("backups", "restore", "shop_data")
    assert "shop_logs: the backup of" in done.out
    assert warning in done.err
    assert written(shop) == {"shop_data": "older", "shop_logs": "older"}


@pytest.mark.parametrize("agent", ["raftswarm/0.7.0", "another-program"])
def test_the_manager_chooses_for_no_client(shop, monkeypatch, agent):
    start_with_moments(shop)
    with pytest.raises(ClientError, match="shop_logs") as refusal:
        restore_as(monkeypatch, agent, volume="shop_data")
    assert refusal.value.remedy.field == "together"
    doubt_latest(shop)
    with pytest.raises(ClientError, match="is doubtful"):
        restore_as(monkeypatch, agent, volume="shop_data", together=True)
    assert not shop.writes


def test_an_automatic_restore_waits_until_a_doubtful_backup_is_accepted(shop, cluster, swarm):
    shop.start(AUTOMATIC, AUTOMATIC)
    doubt_latest(shop)
    lose_node_long_ago(cluster)
    until(lambda: "is doubtful" in shop.series.restore.message)
    assert not shop.writes
    assert swarm("backups", "accept", "shop_data").code == 0
    shop.runs_on(shop.new)
    assert written(shop) == {"shop_data": "newer", "shop_logs": "newer"}


@pytest.mark.parametrize(
    ("load", "content", "running"),
    [
        ("sh /load", "psql -h other", 1),
        ("gunzip | ./load", "wget http://other/", 1),
        ("bash -eu /load", "psql -h other", 1),
        ("sh /load", "psql -h db # not -h other", 0),
        ("import --settings /load", "cache = redis://other", 0),
    ],
)
def test_a_mounted_script_that_calls_another_service_runs_in_the_task(shop, swarm, load, content, running):
    shop.start(f"{{dump: dump, load: '{load}'}}")
    text = shop.path.read_text().replace("  db: {", "  other: {image: db}\n  db: {configs: [load], ")
    shop.path.write_text(f"{text}configs: {{load: {{content: '{content}'}}}}")
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "shop").code == 0
    assert shop.restore("shop_data").code == 0
    assert shop.running == [running]
