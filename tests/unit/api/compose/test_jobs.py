"""Top-level jobs, `pre_start`, and other things that real projects ship."""

from pathlib import Path

import pytest
import yaml
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.load import Project, load
from swarm_api.compose.selection import selected

JOBS = """jobs:
  migrate: {image: app, triggers: {manual: "true"}}
  report: {image: app, triggers: {schedule: [{cron: 0 3 * * *, timezone: Europe/Berlin, missed_fires: skip}]}}
"""
STEPS = """volumes: {data: {}}
services:
  db: {image: db}
  web:
    image: app
    user: app
    ports: ["80:80"]
    environment: [A=1]
    volumes: ["data:/data"]
    depends_on: [db]
    networks: {default: {aliases: [www]}}
    pre_start:
      - {image: tools, command: chown app /data, privileged: "false", cap_add: [CHOWN]}
      - {command: migrate, environment: {B: 2}}
"""


def project(folder: Path, *texts: str) -> Project:
    paths = [folder / f"{number}.yaml" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return load(list(map(str, paths)), name="shop", environ={})


def test_jobs_wait_for_their_triggers(tmp_path: Path) -> None:
    made = convert(project(tmp_path, JOBS, "jobs: {report: {user: me}}"), "shop")
    migrate, report = made.request.services
    assert (migrate.WhichOneof("mode"), migrate.replicated.replicas) == ("replicated", 0)
    assert made.request.manual_jobs == ["shop_migrate"]
    assert (report.schedule.expression, report.schedule.time_zone) == ("0 3 * * *", "Europe/Berlin")
    assert (report.schedule.starting_deadline.seconds, report.task.container.user) == (60, "me")
    assert not made.warnings


def test_steps_inherit_the_container_but_get_no_traffic(tmp_path: Path) -> None:
    loaded = project(tmp_path, STEPS)
    made = convert(loaded, "shop")
    _, web, first, second = made.request.services
    assert [dependency.service for dependency in second.depends_on] == ["shop_db", "shop_web-pre-start-1"]
    assert (first.task.container.user, first.task.container.privileged) == ("", False)
    assert (second.task.container.user, list(second.task.container.env)) == ("app", ["A=1", "B=2"])
    assert first.task.container.mounts == web.task.container.mounts
    assert not first.endpoint.ports
    assert "www" not in first.task.networks[0].aliases
    assert not made.warnings
    assert set(selected(loaded, ["web"], with_dependencies=False).services) == set(loaded.services) - {"db"}


def test_the_canonical_and_the_included_file_mean_the_same(tmp_path: Path) -> None:
    loaded = project(tmp_path, STEPS + JOBS)
    (tmp_path / "inner.yaml").write_text(STEPS + JOBS)
    for text in (yaml.safe_dump(canonical(loaded), sort_keys=False), "include: [inner.yaml]"):
        assert convert(project(tmp_path, text), "shop").request.services == convert(loaded, "shop").request.services


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("jobs: [a]", "jobs must be a mapping"),
        ("jobs: {a: 1}", "jobs.a must be a mapping"),
        ("jobs: {a: {image: x, triggers: {schedul: []}}}", "did you mean 'schedule'"),
        ("jobs: {a: {image: x, triggers: {schedule: [often]}}}", "jobs.a.triggers.schedule"),
        ("jobs: {a: {image: x, triggers: {schedule: ['@daily', '@hourly']}}}", "one schedule"),
        (JOBS + "services: {report: {image: x}}", ":3: jobs.report has the name of a service"),
        (JOBS + "services: {a: {image: x, depends_on: [migrate]}}", "no deploy starts the job"),
        ("services: {a: {image: x, pre_start: [{per_replica: true}]}}", "once for the service"),
        ("services: {a: {image: x, pre_start: [{comand: a}]}}", "did you mean 'command'"),
        ("services: {a: {image: x, container_name: db}, b: {image: x, container_name: db}}", "service a has, too"),
    ],
)
def test_refusals(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(ComposeError, match=words):
        project(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("jobs: {a: {image: x, triggers: {schedule: [{cron: '@daily', concurrency: queue}]}}}", "is skipped"),
        ("services: {a: {image: x, volumes: ['/a:/b:roz']}}", "unknown option 'roz'"),
        ("services: {a: {image: x, volumes: ['/var/run/docker.sock:/s:ro']}}", "one node only"),
    ],
)
def test_warnings(tmp_path: Path, text: str, words: str) -> None:
    (warning,) = convert(project(tmp_path, text), "shop").warnings
    assert words in warning
