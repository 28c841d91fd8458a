"""A change causes about the same work in a large cluster as in a small one."""

import pytest

from tests.work.changes import CHANGES, calls_with

#: The calls that a change may cause for each further service in the cluster. It allows for chance.
USUAL_GROWTH = 3
_ONE_SITE = 10
#: A tenth of the services have a route, a volume, a network and an image of their own.
GROWTH = {
    "rest": 330,  # in a minute: the probes of routes, and one look at the schedules, warnings and certificates
    "remove a config": 8,  # the dispatcher looks for tasks that still have it
    "update a routed service": 150,  # the route table is made as a whole, because any route can guard any other
    "add a route": 50,
}


@pytest.mark.parametrize(
    ("small", "large"),
    [
        pytest.param(20, 220, marks=[pytest.mark.long, pytest.mark.rest]),
        pytest.param(100, 1000, marks=pytest.mark.soak),
    ],
)
@pytest.mark.timeout(300)
def test_a_change_costs_by_its_own_size(small, large, tmp_path):
    calls_with(_ONE_SITE, tmp_path / "first")  # fills the caches that a process fills once, unless other tests have
    few, many = (_beyond_rest(calls_with(size, tmp_path / str(size))) for size in (small, large))

    excesses = []
    for name in CHANGES:
        growth = (many[name].total() - few[name].total()) / (large - small)
        print(f"{name:24} {few[name].total():8} {many[name].total():8} calls; {growth:.1f} more for each service")
        assert growth > -USUAL_GROWTH, "the work at rest varies, and would hide growth"
        if growth > GROWTH.get(name, USUAL_GROWTH):
            excesses += (f"{name}: {count} more of {code}" for code, count in (many[name] - few[name]).most_common(6))
    assert not excesses, "\n".join(excesses)


def _beyond_rest(counted):
    for name in counted.keys() - {"rest"}:
        counted[name].subtract(counted["rest"])
    return counted
