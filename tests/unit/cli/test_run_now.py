"""Jobs that a user runs now, manual jobs, and the time zone of a schedule."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.releases import RELEASE
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED

from tests.unit.cli.conftest import Run
from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

MANUAL = "jobs: {job: {image: job, triggers: {manual: true}}}"
SCHEDULED = "jobs: {job: {image: job, triggers: {schedule: ['@yearly']}}}"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def client(cluster: ServedCluster) -> Iterator[Client]:
    with Client.connect() as connected:
        yield connected


def write(jobs: str, web: str = "web") -> None:
    Path("compose.yaml").write_text(f"name: shop\nservices: {{web: {{image: {web}}}}}\n{jobs}")


def ok(swarm: Run, *commands: str) -> None:
    for command in commands:
        assert (done := swarm(*command.split())).code == 0, (command, done.err)


def runs(cluster: ServedCluster) -> int:
    return cluster.service("shop_job").job_iteration.index


@pytest.mark.parametrize("jobs", [MANUAL, SCHEDULED])
@pytest.mark.parametrize("command", ["service restart shop_job", "restart job", "compose restart job"])
def test_a_run_changes_no_spec(cluster: ServedCluster, swarm: Run, jobs: str, command: str) -> None:
    cluster.end_image("job", TASK_STATE_COMPLETE)
    write(jobs)
    ok(swarm, "up")
    version, stacks = cluster.service("shop_job").spec_version, list(cluster.snapshot.stacks.values())
    ok(swarm, command, "up")
    job = cluster.service("shop_job")
    assert [run.outcome == run.OUTCOME_COMPLETED for run in job.schedule_status.runs] == [True]
    assert job.spec_version == version
    assert [len(stack.history) for stack in cluster.snapshot.stacks.values()] == [len(stacks[0].history)]


def test_nothing_else_runs_a_manual_job(cluster: ServedCluster, swarm: Run, client: Client) -> None:
    write(MANUAL)
    ok(swarm, "up", "compose up -d", "compose up --wait", "up --force-recreate", "restart", "stop", "stop job", "start")
    write(MANUAL.replace("image: job", "image: job2"))
    ok(swarm, "up", "rollback")
    client.services.change("restart", [], stack="shop")
    cluster.run(86400)
    assert (runs(cluster), cluster.tasks("shop_job")) == (0, [])
    assert "manual job" in swarm("service", "ls").out


def test_a_manual_job_that_fails_fails_its_command_and_no_deploy(cluster: ServedCluster, swarm: Run) -> None:
    cluster.end_image("job", TASK_STATE_FAILED)
    write(MANUAL)
    ok(swarm, "up")
    done = swarm("service", "restart", "shop_job")
    assert done.code == 1 and "The job shop_job failed" in done.err
    ok(swarm, "up", "compose up -d", "compose up --wait")
    assert len(cluster.tasks("shop_job")) == 1


@pytest.mark.parametrize("jobs", [MANUAL, SCHEDULED])
def test_a_run_is_not_cut_off(cluster: ServedCluster, swarm: Run, client: Client, jobs: str) -> None:
    write(jobs)
    ok(swarm, "up", "service restart -d shop_job")
    running = [task.id for task in cluster.running("shop_job")]
    refused = swarm("service", "restart", "shop_job")
    assert refused.code == 1 and "is still running" in refused.err
    with pytest.raises(ClientError, match="is still running"):
        client.services.restart("shop_job")
    restart = client.services.change("restart", [], stack="shop")
    assert [service.name for service in restart.services] == ["shop_web"]
    assert [task.id for task in cluster.running("shop_job")] == running != []


@pytest.mark.parametrize("jobs", [MANUAL, SCHEDULED])
def test_nor_does_a_forced_update_cut_it_off(cluster: ServedCluster, swarm: Run, jobs: str) -> None:
    write(jobs)
    ok(swarm, "up", "service restart -d shop_job")
    running = [task.id for task in cluster.running("shop_job")]
    swarm("service", "update", "-d", "--force", "shop_job")
    assert [task.id for task in cluster.running("shop_job")] == running != []


@pytest.mark.parametrize(("concurrency", "at_once"), [("allow", 2), ("replace", 1)])
def test_a_run_follows_the_overlap_rule(cluster: ServedCluster, swarm: Run, concurrency: str, at_once: int) -> None:
    ok(
        swarm,
        f"service create --mode replicated-job --schedule @yearly --concurrency {concurrency} --name shop_job job",
    )
    ok(swarm, "service restart shop_job", "service restart shop_job")
    assert (runs(cluster), len(cluster.running("shop_job"))) == (2, at_once)


@pytest.mark.parametrize("back", ["rollback", "service rollback shop_job"])
def test_a_manual_job_from_before_the_upgrade_becomes_one(cluster: ServedCluster, swarm: Run, back: str) -> None:
    cluster.end_image("job", TASK_STATE_COMPLETE)
    set_cluster_version(cluster)
    write(MANUAL)
    ok(swarm, "up")
    assert cluster.service("shop_job").spec.HasField("replicated")
    set_cluster_version(cluster, RELEASE)
    web = [task.id for task in cluster.running("shop_web")]
    ok(swarm, "up", "service restart shop_job", back)
    assert cluster.service("shop_job").spec.schedule.manual
    assert (runs(cluster), [task.id for task in cluster.running("shop_web")]) == (1, web)


def test_a_manual_job_can_get_a_schedule_or_become_a_service(cluster: ServedCluster, swarm: Run) -> None:
    for jobs in (MANUAL, SCHEDULED, MANUAL):
        write(jobs)
        ok(swarm, "up")
        assert cluster.service("shop_job").schedule_status.HasField("next_run_at") == (jobs == SCHEDULED)
    Path("compose.yaml").write_text("name: shop\nservices: {job: {image: job}}")
    ok(swarm, "up")
    assert len(cluster.running("shop_job")) == 1


def write_nightly(tz: str, schedule: str = "'0 3 * * *'") -> None:
    write(f"jobs: {{job: {{image: job, environment: {{TZ: '{tz}'}}, triggers: {{schedule: [{schedule}]}}}}}}")


def utc_hour(cluster: ServedCluster) -> int:
    return cluster.service("shop_job").schedule_status.next_run_at.ToDatetime().hour


@pytest.mark.parametrize(
    ("tz", "schedule", "hour"),
    [
        ("Asia/Tokyo", "'0 3 * * *'", 18),
        (":Asia/Tokyo", "'0 3 * * *'", 18),
        ("", "'0 3 * * *'", 3),
        ("JST-9", "{cron: '0 3 * * *', timezone: Asia/Dubai}", 23),
    ],
)
def test_a_schedule_takes_tz(cluster: ServedCluster, swarm: Run, tz: str, schedule: str, hour: int) -> None:
    write_nightly(tz, schedule)
    ok(swarm, "up")
    version = cluster.service("shop_job").spec_version
    ok(swarm, "up")
    assert (utc_hour(cluster), cluster.service("shop_job").spec_version) == (hour, version)


@pytest.mark.parametrize("tz", ["Asia/Tokio", "JST-9", ":/etc/localtime"])
def test_an_unknown_tz_is_refused(cluster: ServedCluster, swarm: Run, tz: str) -> None:
    write_nightly(tz)
    refused = swarm("up")
    assert refused.code == 1 and "no time zone" in refused.err and "time_zone: UTC" in refused.err
    assert not cluster.snapshot.services


def test_the_zone_follows_tz_until_one_is_named(cluster: ServedCluster, swarm: Run) -> None:
    create = "service create --mode replicated-job --schedule @daily --env TZ=Asia/Tokyo --name shop_job job"
    for command, hour in [
        (create, 15),
        ("service update --env-add TZ=Asia/Dubai shop_job", 20),
        ("service update --env-rm TZ shop_job", 0),
        ("service update --env-add TZ=Asia/Tokyo shop_job", 15),
        ("service update --time-zone Asia/Tokyo shop_job", 15),
        ("service update --env-add TZ=Asia/Dubai shop_job", 15),
    ]:
        ok(swarm, command)
        assert utc_hour(cluster) == hour, command


@pytest.mark.parametrize(("tz", "code", "hour"), [("Asia/Tokyo", 0, 18), ("JST-9", 1, 3)])
def test_an_upgrade_shifts_no_schedule(cluster: ServedCluster, swarm: Run, tz: str, code: int, hour: int) -> None:
    set_cluster_version(cluster)
    write_nightly(tz)
    ok(swarm, "up")
    set_cluster_version(cluster, RELEASE)
    ok(swarm, "stop", "start", "service update --env-add A=b shop_job", "rollback --to 1")
    assert utc_hour(cluster) == 3
    assert (swarm("up").code, utc_hour(cluster)) == (code, hour)
