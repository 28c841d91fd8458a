"""What follows when nodes cannot get an image: rarer downloads, and a problem that names the cause."""

from itertools import pairwise

import pytest
from swarm_api.images.registry_logins import login_secret
from swarm_api.objects_pb2 import Secret
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, TASK_STATE_REJECTED
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.picture import Moment, Picture, next_picture

from tests.unit.core.simulated import SimulatedCluster, service_spec

REFUSAL = "the registry refuses the login"


class WithoutImage(SimulatedCluster):
    """The service `web` runs on n1, and n2 cannot get its image."""

    def __init__(self, *, has_downloaded=False):
        super().__init__("n1")
        self.create(service_spec("web"))
        self.run(20)
        self.add_node("n2")
        self.workers["n2"].broken_images["app:1"] = TASK_STATE_REJECTED
        self.has_downloaded, self.tries_s = has_downloaded, []

    def _report(self, node_id, reports):
        for rejected in (report.status for report in reports if report.status.state == TASK_STATE_REJECTED):
            rejected.err, rejected.download_failed = REFUSAL, self.has_downloaded
            self.tries_s.append(self.now.seconds)
        return super()._report(node_id, reports)

    def pauses_s(self):
        return [later - earlier for earlier, later in pairwise(self.tries_s)]

    def problems(self, *, is_watched=True):
        moment = Moment(self.snapshot, now_ns=self.now_ns, is_watched=is_watched)
        return [finding.problem for finding in next_picture(Picture(), moment).findings]


CAUSES = {
    "loss": lambda cluster: cluster.lose("n1"),
    "drain": lambda cluster: cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN),
    "removal": lambda cluster: (cluster.lose("n1"), cluster.remove_node("n1")),
}


@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.parametrize("has_downloaded", [True, False])
def test_only_a_download_that_fetched_layers_backs_off_to_five_minutes(cause, has_downloaded):
    cluster = WithoutImage(has_downloaded=has_downloaded)
    CAUSES[cause](cluster)
    cluster.run(800)
    assert cluster.pauses_s()[-2:] == [300, 300] if has_downloaded else max(cluster.pauses_s()) <= 60


@pytest.mark.parametrize("cure", ["login", "deploy"])
def test_a_login_or_a_deploy_ends_the_pause(cure):
    cluster = WithoutImage(has_downloaded=True)
    cluster.lose("n1")
    cluster.run(200)
    cluster.workers["n2"].broken_images.clear()
    cluster.run(20)
    assert "n2" not in cluster.nodes_of("web")
    if cure == "login":
        cluster.put(Secret(id="login", spec=login_secret("", "docker.io", "ann", "new")))
    else:
        cluster.set_spec("web", service_spec("web", image="app:2"))
    cluster.run(10)
    assert "n2" in cluster.nodes_of("web")


@pytest.mark.parametrize("is_watched", [True, False])
def test_a_rejected_replacement_is_named_before_the_lost_node(is_watched):
    cluster = WithoutImage()
    cluster.lose("n1")
    for _ in range(8):
        cluster.run(25)
        first, second, *_ = cluster.problems(is_watched=is_watched)
        assert (first.kind, first.cause_id, second.kind) == ("task_failing", "", "node_down")
        assert "rejected on n2" in first.reason and REFUSAL in first.reason.lower()
        assert progress(cluster.snapshot, "s-web").waiting_for.endswith(f"was rejected on n2: {REFUSAL}")
    cluster.workers["n2"].broken_images.clear()
    cluster.run(100)
    assert "task_failing" not in [problem.kind for problem in cluster.problems()]
