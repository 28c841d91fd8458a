"""Present and kept logs are read as one history."""

import pytest
from swarm_api.client.client import Client
from swarm_api.containers_pb2 import LogSelection
from swarm_manager.errors import NotFoundError
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.logs.store import KeptLogs

from tests.unit.cli.test_logs import write
from tests.unit.container_logs import Frame, encoded

pytestmark = pytest.mark.long


@pytest.fixture
def keep(cluster, swarm, tmp_path, monkeypatch):
    """Start `web` on n1, which prints 1000. Return a function that has n2 keep a log whose lines are their times."""
    monkeypatch.setattr("swarm_manager.relay.kept_logs._PATIENCE_S", 60)
    assert swarm("service", "create", "-d", "--name", "web", "nginx:1").code == 0
    write(cluster, cluster.tasks("web")[0].id, Frame(1000, b"1000\n"))
    cluster.add_node("n2")
    cluster.nodes.kept["n2"] = tmp_path / "kept"
    of_web = {"service": "web", "service_id": cluster.service("web").id, "slot": 2}

    def keep(task_id, *times, **owner):
        cluster.nodes.frames[task_id] = frames = [Frame(at, b"%d\n" % at) for at in times]
        KeptLogs(tmp_path / "kept", reserve_bytes=0).write(KeptLog(task_id, **of_web | owner), [encoded(frames)])

    return keep


@pytest.fixture
def printed(swarm):
    def printed(words):
        done = swarm(*words.split(), "--no-prefix")
        assert (done.code, done.err) == (0, "")
        return list(map(int, done.out.split()))

    return printed


def test_kept_logs_join_in_order_and_only_those_that_matter_are_opened(cluster, keep, printed):
    for number in range(20):
        keep(f"gone{number}", 2 * number, 2 * number + 3)
    keep(cluster.tasks("web")[0].id, 1000, slot=1)  # its container is about to be removed
    assert printed("logs web") == [0, *range(2, 40), 41, 1000]
    for option, lines in {"--tail 3": [36, 38, 39, 41, 1000], "--since 1800000000.000000039": [39, 41, 1000]}.items():
        cluster.nodes.reads.clear()
        assert printed(f"logs web {option}") == lines
        assert len(cluster.nodes.reads) == 3
    assert printed("logs web --tail 1 --grep ^5$") == [5]
    assert printed("logs web --tail 1 --filter slot=2")[-1] == 41
    with Client.connect() as client:
        assert [line.text for lines in client.logs(LogSelection(services=["web"])) for line in lines] == [b"1000"]


def test_what_is_gone_is_found_by_its_name_or_id(swarm, keep, printed, tmp_path, monkeypatch):
    keep("abcdefg1", 1)
    keep("abcdefg2", 2, service="shop_db", service_id="db", stack="shop")
    for words in ("logs abcdefg1", "task logs abcdefg1 -f", "service logs web.2"):
        assert printed(words) == [1]
    assert "means 2 tasks" in swarm("logs", "abcdefg").err
    assert "There is no service 'abc'" in swarm("logs", "abc").err
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {db: {image: 'nginx:1'}}")
    for words in ("logs", "logs db", "logs db.2", "logs -p shop db", "stack logs shop -f", "service logs shop_db"):
        assert printed(words) == [2]


def test_a_removed_namesake_is_read_only_for_a_period(cluster, keep, printed):
    keep("namesake", 1, service_id="removed")
    keep("expired", 2)
    cluster.nodes.failures["expired"] = [NotFoundError("It has just been deleted.")] * 2
    assert printed("logs web") == [1000]
    assert printed("logs web --since 1800000000") == [1, 1000]


def test_a_log_that_lacks_its_start_says_so_if_that_is_wanted(swarm, keep, printed):
    keep("abcdefg1", 5, 6, 7, is_cut=True)
    warning = "Warning: Earlier lines are missing: only the end of a log of web.2 was kept.\n"
    for words in ("web", "abcdefg1", "web --grep 4", "web --tail 4", "web --since 1800000000"):
        done = swarm("logs", *words.split())
        assert (done.code, done.err) == (0, warning)
    assert printed("logs web --tail 2") == printed("logs web --since 1800000000.000000006") == [6, 7, 1000]


def test_a_log_that_was_not_kept_is_named(cluster, swarm, keep, printed, tmp_path):
    keep("abcdefg1")
    lost = KeptLog("abcdefg1", service="web", service_id=cluster.service("web").id, slot=2, ended_ns=5)
    KeptLogs(tmp_path / "kept").note_lost_end(lost)
    for words in ("web", "abcdefg1", "web --tail 1"):
        done = swarm("logs", *words.split())
        assert done.code == 0
        assert done.err == "Warning: Lines are missing: all or the end of a log of web.2 could not be kept.\n"
    assert printed("logs web --since 1800000000") == [1000]


def test_a_node_that_cannot_be_asked_is_named_and_fails_nothing(cluster, swarm, keep, printed, monkeypatch):
    monkeypatch.setattr("swarm_manager.relay.kept_logs._PATIENCE_S", 0.05)
    folder = cluster.nodes.kept["n2"]
    cluster.nodes.kept["n2"] = None
    gap = "Logs of earlier tasks may be missing: node n2 does not answer."
    silent = swarm("logs", "web", "--no-prefix")
    cluster.lose_node("n2")
    cluster.nodes.listings.clear()
    for done in (silent, swarm("logs", "web", "--no-prefix")):
        assert (done.code, done.out, done.err) == (0, "1000\n", f"Warning: {gap}\n")
    assert gap in swarm("task", "logs", "abcdefg1").err
    assert "n2" not in cluster.nodes.listings
    cluster.nodes.kept["n1"] = folder
    keep("abcdefg1", 1)
    assert printed("logs abcdefg1") == [1]


def test_kept_logs_can_be_left_out(keep, printed):
    keep("stopped", 1, slot=1)
    for command in ("logs", "service logs"):
        assert printed(f"{command} web --tail 1") == [1, 1000]
        assert printed(f"{command} web --tail 1 --no-kept") == [1000]
