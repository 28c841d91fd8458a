"""What an incident says about the visitors of a release that was stopped for its answers."""

import pytest
from swarm_api.overview_pb2 import Problem
from swarm_manager.core.overview.visitors import write_serving_sites

from tests.unit.core.test_release_trial import BAD, Site


@pytest.mark.parametrize(("replicas", "falls_back"), [(1, False), (2, True)])
def test_visitors_count_as_served_only_by_the_earlier_version(replicas, falls_back):
    site = Site(replicas, volume="media")
    site.update("web", image=BAD)
    site.after(30)
    problem = Problem(kind="update_paused", service_id=site.service("web").id)
    write_serving_sites(site.snapshot, problem, [problem], set(), set())
    assert not problem.serving_sites
    assert bool(problem.earlier_sites) == falls_back
