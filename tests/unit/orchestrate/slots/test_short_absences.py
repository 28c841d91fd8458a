"""A node that returns before the stand-in of its task is proven keeps that task."""

import pytest

from tests.data_safety.plain_run import PlainRun
from tests.data_safety.run import parse, seeded_run


def webs(run):
    """Return the machine and the process of each running task of the site, by the task's id."""
    running = ((host, process) for host in run.world.hosts.values() for process in host.running())
    return {process.task.id: (host, process) for host, process in running if process.task.networks}


@pytest.fixture
def absence():
    """A site that needs 20 s to listen, whose node has been away for 6 s."""
    with seeded_run(0, PlainRun) as run:
        for step in parse("plain 1; release slow"):
            run.take(step)
        (original,) = webs(run)
        home, _ = webs(run)[original]
        run.cut(home)
        run.world.wait(6)
        (stand_in,) = webs(run).keys() - {original}
        yield run, home, original, stand_in


@pytest.mark.parametrize("stand_in_crashes", [False, True])
def test_the_original_serves_as_soon_as_its_node_is_back(absence, stand_in_crashes):
    run, home, original, stand_in = absence
    if stand_in_crashes:
        host, process = webs(run)[stand_in]
        host.end(process, 1)
        run.world.wait(8)
        assert len(webs(run)) == 2
    run.heal(home)
    run.world.wait(1)
    assert run.world.by_port(8080) == {"2-slow"}
    assert list(webs(run)) == [original]


def test_the_stand_in_goes_on_if_the_node_has_rebooted(absence):
    run, home, _, stand_in = absence
    run.reboot(home)
    run.heal(home)
    run.world.wait(15)
    assert run.world.by_port(8080) == {"2-slow"}
    assert list(webs(run)) == [stand_in]
