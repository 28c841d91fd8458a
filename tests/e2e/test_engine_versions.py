"""The main job, the options of containers and network faults on other versions of Docker, with other settings.

n1   iptables-legacy, the userland proxy, FORWARD DROP
n2   --iptables=false, FORWARD DROP
n3   as Docker 29: the image store of a containerd of its own, and no API before 1.44; name servers in its settings

In the mixed cluster, n1 is of the older version and the others of the newer one.
"""

from __future__ import annotations

import pytest

from testbed import engine_versions
from testbed.cluster import Testbed, in_parallel
from testbed.engine import EngineError
from testbed.host import Host
from testbed.images.catalogue import ALL_IMAGES, load
from testbed.swarm import Swarm
from tests.e2e.test_container_options import (  # noqa: F401 - run here too
    test_every_flag_of_service_create_reaches_the_engine,
    test_every_option_of_a_compose_file_reaches_the_engine,
    test_what_has_power_over_a_node_needs_the_cluster_s_leave,
)
from tests.e2e.test_main_job import (  # noqa: F401 - run here too
    rnn,
    test_eight_containers_run_spread_over_the_machines,
    test_the_published_port_answers_on_every_host_and_the_count_goes_up,
)
from tests.e2e.test_network_faults import play
from tests.e2e.test_network_modes import test_plain_containers_join_an_attachable_network  # noqa: F401 - run here too
from tests.engines import OTHERS, fetched
from tests.network_faults.stage import SHORT, Stage

pytestmark = pytest.mark.soak  # the suite has Docker 26 without a cluster, in tests/integration/worker

OLDER, NEWER = OTHERS


@pytest.fixture(
    scope="module",
    params=[(OLDER, NEWER, NEWER), *(3 * (version,) for version in OTHERS)],
    ids="-".join,
)
def versions(request: pytest.FixtureRequest) -> list[str]:
    return [fetched(version) for version in request.param]


@pytest.fixture(scope="module")
def hosts(versions: list[str], testbed: Testbed) -> list[Host]:
    first, second, third = hosts = testbed.renew(3, ALL_IMAGES, engine=min(versions))
    for host, version in zip(hosts, versions, strict=True):
        host.engine.install(engine_versions.fetch(version))
    first.run(["ln", "-sf", "/usr/sbin/iptables-legacy", "/etc/alternatives/iptables"])
    first.engine.configure(["--userland-proxy=true"])
    second.engine.configure(["--iptables=false"])
    third.engine.configure(["--dns=192.0.2.1"], environment=["DOCKER_MIN_API_VERSION=1.44"])
    third.engine.use_containerd_store(apart=True)
    in_parallel(Host.power_off, hosts)  # so that no rule of the first start remains
    in_parallel(testbed.power_on, hosts)
    load([third], ALL_IMAGES)
    for host in (first, second):
        host.run(["iptables", "-w", "-P", "FORWARD", "DROP"])
    return hosts


def test_the_settings_are_in_force(hosts: list[Host], versions: list[str]) -> None:
    first, second, third = hosts
    majors = [engine_versions.major_version(version) for version in versions]
    assert [host.engine.request("GET", "/version")["Version"].partition(".")[0] for host in hosts] == majors
    assert {"DOCKER-USER", "DROP"} <= set(first.run(["iptables-legacy", "-w", "-S", "FORWARD"]).stdout.split())
    plain = first.run(["docker", "run", "-d", "-p", "80", "busybox:local", "sleep", "1000"]).stdout.strip()
    assert "docker-proxy" in {process.name for process in first.processes()}
    first.run(["docker", "rm", "-f", plain])
    rules = second.run(["iptables", "-w", "-S"]).stdout
    assert "-P FORWARD DROP" in rules and "DOCKER" not in rules
    assert "io.containerd.snapshotter" in str(third.engine.request("GET", "/info")["DriverStatus"])
    assert any(third.engine.containerd_root.glob("*/blobs/sha256/*"))
    with pytest.raises(EngineError, match="too old"):
        third.engine.request("GET", "/v1.43/info")


def test_plain_containers_need_no_flag_where_the_engine_has_name_servers(swarm: Swarm) -> None:
    swarm.cli("network", "create", "--attachable", "named")
    swarm.cli("service", "create", "--name=found", "--network=named", "--init", "busybox:local", "httpd", "-fh", "/etc")
    get = ["docker", "run", "--rm", "--network=named", "busybox:local", "wget", "-qO-", "http://found/hostname"]
    swarm.wait(lambda: bool(swarm.hosts[2].run(get).stdout), "an answer", 60)
    swarm.cli("service", "rm", "found")
    swarm.cli("network", "rm", "named")


@pytest.mark.timeout(600)
def test_answers_follow_the_faults_in_which_the_engine_has_a_part(testbed: Testbed, swarm: Swarm) -> None:
    if stacks := swarm.cli("stack", "ls", "-q").stdout.split():  # of the tests before
        swarm.cli("stack", "rm", *stacks)
    if services := swarm.cli("service", "ls", "-q").stdout.split():
        swarm.cli("service", "rm", *services)
    swarm.wait(lambda: not any(host.engine.containers() for host in swarm.hosts), "the end of all containers", 90)
    with Stage(testbed, swarm, SHORT) as stage:
        first, _, third = swarm.hosts
        for host, faults in ((first, ("engine", "unseen-kill", "flush")), (third, ("crash-loop", "flush", "power"))):
            stage.victims = [host]
            for fault in faults:
                play(stage, fault)
        stage.use_idle_connections()
