"""The steps for keys that the shop does not need. Each runs another stack next to it, and asks the engines."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from pathlib import Path

from testbed.process import wait_until
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S, Container

_MEMBERS = 3
_PROJECT = ("-f", Path(__file__).with_suffix(".yaml"))
_ELASTIC = ("-f", Path(__file__).with_name("elastic.yaml"))
_MOST_REPLICAS = 3


def drain_and_update_with_a_lagging_member(week: Week) -> None:
    with _annex(week) as members:
        lagging, second, third = members
        lagging.run("touch", "/tmp/lagging")
        week.judge.eventually(lambda: _only_these_answer([second, third]))
        for availability in ("drain", "maintenance"):
            done = week.shop.cli("node", "update", "--availability", availability, second.host.name, check=False)
            assert done.returncode == 1, f"{availability} took a second member"
            assert "annex_member" in done.stderr.splitlines()[-1]
        lagging.run("rm", "/tmp/lagging")
        week.judge.eventually(lambda: _only_these_answer(members))

        with ThreadPoolExecutor(1) as pool:
            update = pool.submit(week.shop.cli, "service", "update", "--force", "annex_member")
            while wait([update], timeout=0.3).not_done:
                _assert_majority(week)
        update.result()
        assert len(set(_ready(week, "member")) - set(members)) == _MEMBERS


def lose_a_member_until_it_is_recreated(week: Week) -> None:
    with _annex(week) as (lost, *survivors):
        source = '{{range .Mounts}}{{if eq .Destination "/data"}}{{.Source}}{{end}}{{end}}'
        old_copy = lost.host.run(["docker", "inspect", "--format", source, lost.id]).stdout.strip()
        lost.host.power_off()
        wait_until(lambda: len(_ready(week, "member")) == _MEMBERS, "a new member", DEADLINE_S, period_s=1)
        [new] = set(_ready(week, "member")) - set(survivors)
        week.premises.testbed.power_on(lost.host)
        week.judge.check()
        week.judge.eventually(lambda: _only_these_answer([*survivors, new]))
        for member in (*survivors, new):
            assert member.run("cat", "/data/founder").strip() == member.task_id
        assert lost.host.run(["cat", f"{old_copy}/founder"]).stdout.strip() == lost.task_id
    assert lost.host.run(["test", "-e", f"{old_copy}/founder"], check=False).returncode, "it outlived its volume"


def cut_off_the_only_writer(week: Week) -> None:
    with _annex(week):
        [old] = _ready(week, "writer")
        switch = week.premises.testbed.switch
        switch.set_port(old.host.name, up=False)
        wait_until(lambda: bool(set(_ready(week, "writer")) - {old}), "a new writer", DEADLINE_S, period_s=0.3)
        writers = _ready(week, "writer")
        assert old not in writers, "two writers run at once"
        switch.set_port(old.host.name, up=True)
        week.judge.check()
        assert _ready(week, "writer") == writers, "the node's return disturbed the new writer"


def grow_through_a_failover(week: Week) -> None:
    def busy() -> set[Container]:
        return set(week.premises.ready("busy", stack="elastic"))

    week.shop.cli(*_ELASTIC, "up")
    assert week.premises.swarm.leader().kill("swarm-manager")
    wait_until(lambda: len(busy()) == _MOST_REPLICAS, "more replicas", DEADLINE_S, period_s=1)
    grown = busy()
    week.shop.cli(*_ELASTIC, "up")
    assert busy() == grown, "a deploy disturbed the replicas"
    week.shop.cli(*_ELASTIC, "down")


@contextmanager
def _annex(week: Week) -> Iterator[list[Container]]:
    """Deploy the stack, and yield its members in a random order."""
    week.shop.cli(*_PROJECT, "up")
    members = _ready(week, "member")
    assert len({member.host for member in members}) == _MEMBERS, members
    yield week.chance.sample(members, _MEMBERS)
    week.shop.cli(*_PROJECT, "down", "--volumes")


def _ready(week: Week, service: str) -> list[Container]:
    return week.premises.ready(service, stack="annex")


def _assert_majority(week: Week) -> None:
    # The engines are asked one after the other, so a single count may span the turns of two members.
    counts = [len(_ready(week, "member")) for _ in range(2)]
    assert max(counts) >= _MEMBERS - 1, f"only {counts} members are ready"


def _only_these_answer(members: list[Container]) -> None:
    answers = members[0].run("sh", "-ec", "for _ in $(seq 30); do timeout 5 busybox wget -qO- http://member; done")
    assert set(answers.split()) == {member.task_id for member in members}
