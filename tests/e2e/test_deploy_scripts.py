"""A deploy script does the same with `swarm-cli compose` on a cluster as with docker compose on a plain engine.

Each script of deploy_scripts/scripts.yaml deploys a first release, a second, and a bad one. Then its project is taken
down. After each step, both sides must agree in all exit codes, in PostgreSQL's rows, and in the servers that run.
n1 and n2 are the cluster. n3 has docker compose, PostgreSQL and a registry.
"""

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import asdict, replace

import pytest

from testbed import clients
from testbed.cluster import Testbed
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests.e2e.conftest import formed
from tests.e2e.deploy_scripts.scripts import BAD_RELEASE, RELEASES, Script, read_scripts
from tests.e2e.deploy_scripts.sides import TIMEOUT_S, Outcome, Outside, Project, Server, Side

pytestmark = pytest.mark.timeout(1200)  # a test also waits for the scripts that run beside its own

AT_ONCE = 4
SETTLE_S = 120
STEPS = (*RELEASES, "down")
Steps = dict[int | str, Outcome]


def only_releases(outcome: Outcome) -> Outcome:
    """Forget when the servers have started, and what they found then."""
    return replace(outcome, servers=[Server(one.row.partition(",")[0], is_new=False) for one in outcome.servers])


def with_earlier_servers(oracle: Steps) -> Outcome:
    """Compose has removed the earlier release and serves nothing. A cluster keeps it, or starts it again."""
    return only_releases(replace(oracle[BAD_RELEASE], servers=oracle[BAD_RELEASE - 1].servers))


def ending_with_up(oracle: Steps) -> Outcome:
    """On a cluster the script ends with its `up -d`, which fails because the release falls back."""
    outcome = oracle[BAD_RELEASE]
    up = next(index for index, command in enumerate(outcome.commands) if command.startswith("up -d"))
    commands = [*outcome.commands[:up], outcome.commands[up].replace("=> 0", "=> 1")]
    return replace(outcome, exit_code=1, commands=commands)


def without_late_migration(oracle: Steps) -> Outcome:
    """The script of compose goes on after `up -d`, and migrates for a release that does not run."""
    return replace(oracle[BAD_RELEASE], deeds=[])


#: Where a cluster must differ for a bad release: what it does instead, and what is compared of it.
DIFFERENCES: dict[str, tuple[Callable[[Steps], Outcome], Callable[[Outcome], Outcome]]] = {
    "the earlier release serves": (with_earlier_servers, only_releases),
    "up -d fails": (ending_with_up, only_releases),
    "nothing is migrated": (without_late_migration, only_releases),
}


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, ["busybox:local", POSTGRES_IMAGE])


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = formed(hosts[:2], managers=1)
    cluster.cli("cluster", "update", "--node-down-after", "60s")  # a busy machine is no lost one
    return cluster


@pytest.fixture(scope="module")
def plays(request, tmp_path_factory, hosts: list[Host], swarm: Swarm) -> Iterator[dict[str, Future]]:
    """Play the scripts of all selected tests, several at a time, because each mostly waits."""
    outside = Outside(hosts[2], tmp_path_factory.mktemp("registry"))
    outside.registry.be_trusted_by(hosts)
    compose = clients.Docker(hosts[2], clients.compose(5), socket=clients.ENGINE_SOCKET, has_buildx=False)
    engine = Side("engine", hosts[2:], compose.argv())
    cluster = Side("cluster", swarm.hosts, ["swarm-cli", "compose"])

    def play(script: Script) -> tuple[Steps, Steps, Steps]:
        oracle = under_compose(Project(script, engine, outside))
        return oracle, *on_cluster(Project(script, cluster, outside), script, swarm, oracle)

    scripts = [item.callspec.params["script"] for item in request.session.items if item.path == request.path]
    pool = ThreadPoolExecutor(AT_ONCE)
    yield {script.name: pool.submit(play, script) for script in scripts}
    pool.shutdown(cancel_futures=True)


def take(step: int | str, project: Project) -> None:
    if isinstance(step, int):
        project.deploy(step)
    else:
        project.remove()


def awaited(project: Project, is_final: Callable[[Outcome, bool], bool]) -> Outcome:
    """Return the outcome as soon as it is final, or else the last one."""
    outcomes = []

    def has_come() -> bool:
        outcome, is_calm = project.outcome()
        outcomes.append(outcome)
        return is_final(outcome, is_calm)

    with contextlib.suppress(TestbedError):
        wait_until(has_come, "the outcome", SETTLE_S, period_s=1)
    return outcomes[-1]


def under_compose(project: Project) -> Steps:
    steps = {}
    for step in STEPS:
        take(step, project)
        steps[step] = awaited(project, lambda _, is_calm: is_calm)
    return steps


def on_cluster(project: Project, script: Script, swarm: Swarm, oracle: Steps) -> tuple[Steps, Steps]:
    """Return what the cluster should do, and what it does."""
    wanted, found = dict(oracle), {}
    for step in STEPS:
        take(step, project)
        compared = replace
        for name in script.differences if step == BAD_RELEASE else ():
            instead, compared = DIFFERENCES[name]
            wanted[step] = instead(wanted)
        swarm.wait(lambda: not is_updating(swarm, script.name), f"the end of the updates of {script.name}", TIMEOUT_S)
        found[step] = compared(awaited(project, ends_wait(wanted[step], compared)))
    return wanted, found


def ends_wait(wanted: Outcome, compared: Callable[[Outcome], Outcome]) -> Callable[[Outcome, bool], bool]:
    """Only servers may come later than a script's end, and no wait mends a wrong exit code."""
    return lambda outcome, _: compared(outcome).servers == wanted.servers or outcome.commands != wanted.commands


def is_updating(swarm: Swarm, stack: str) -> bool:
    """The updates that wait for a paused one do not end."""
    services = swarm.ask("service", "ls", "--filter", f"name={stack}_")["services"]
    states = {(one.get("update_status") or {}).get("state") for one in services}
    return "paused" not in states and bool(states & {"updating", "rollback_started"})


def comparable(outcome: Outcome) -> dict:
    return asdict(replace(outcome, output=""))


@pytest.mark.usefixtures("swarm")
@pytest.mark.parametrize(
    "script",
    [pytest.param(one, id=one.name, marks=() if one.in_ci else pytest.mark.soak) for one in read_scripts()],
)
def test_a_script_does_what_it_does_under_docker_compose(plays: dict[str, Future], script: Script) -> None:
    oracle, wanted, found = plays[script.name].result()
    for step in STEPS:
        print(f"--- {step}, docker compose: {oracle[step]}\n{oracle[step].output}")
        print(f"--- {step}, the cluster: {found[step]}\n{found[step].output}")

    assert [oracle[step].exit_code for step in STEPS] == [0, 0, script.exit_code, 0]
    assert any(server.row.startswith("web 2") for server in oracle[2].servers)
    if script.differences:
        assert wanted[BAD_RELEASE].servers != only_releases(oracle[BAD_RELEASE]).servers
    for step in STEPS:
        assert comparable(found[step]) == comparable(wanted[step]), f"at step {step}"
