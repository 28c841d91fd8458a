"""Messages that a new user meets: a bad release, a key in the wrong place, a mistyped name, and the status."""

import re
import sys
from pathlib import Path

import pytest
from swarm_api.client.errors import UpdateStoppedError
from swarm_api.client.log_merge import LogLine
from swarm_api.client.waiting import Convergence
from swarm_api.containers_pb2 import LogSource
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, Judgement, OverviewChange
from swarm_api.routes_pb2 import ListRoutesResponse
from swarm_cli.actions import last_lines
from swarm_cli.render.progress import progress
from swarm_cli.render.status import Status, print_status


def test_a_failed_update_counts_updated_tasks_while_the_earlier_ones_serve(empty, client):
    empty.up("1", replicas=3)
    empty.cluster.hang_image("web:1")
    empty.deploy("crash", replicas=3, seconds=10)
    assert "shop_web: 0 of 3 updated" in empty.do("up --timeout 0.1", seconds=0).err


def test_the_terminal_leaves_the_cause_of_a_failure_to_the_error(capsys, monkeypatch):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    services = [
        Convergence("1", "web", False, 3, 0, "exit code 127", done=False),
        Convergence("2", "web-db", False, 1, 0, "is pulling", done=False),
    ]

    def fail():
        with progress(quiet=False) as shown:
            shown.show(services)
            raise UpdateStoppedError("Service web: exit code 127.")

    with pytest.raises(UpdateStoppedError):
        fail()
    last_frame = capsys.readouterr().err.rpartition("SERVICE")[2]
    assert "127" not in last_frame
    assert "is pulling" in last_frame


@pytest.mark.parametrize(("log", "is_printed"), [([b"not found"], False), ([b"starting", b"not found"], True)])
def test_a_log_that_the_error_quotes_whole_is_not_repeated(capsys, log, is_printed):
    class Logs:
        def logs(self, *_):
            return [[LogLine(b"", b"", LogSource(id="t1"), True, text) for text in log]]

    error = UpdateStoppedError("exited with code 127: not found.")
    error.log_task_ids = ("t1",)
    with pytest.raises(UpdateStoppedError), last_lines.last_lines_on_failure(Logs()):
        raise error
    assert ("Last lines" in capsys.readouterr().err) == is_printed


def test_the_tutorial_teaches_the_command_that_a_bad_release_advises(shop):
    advised = re.search(r"go back to revision 1 with '([^']+)'", shop.up("crash").err)[1]
    assert f"\n{advised}\n" in (Path(__file__).parents[4] / "docs/start/tutorial.md").read_text()


@pytest.mark.parametrize(
    ("keys", "hint"),
    [
        ("replicas: 2", "services.web.deploy.replicas"),
        ("resources: {}", "services.web.deploy.resources"),
        ("deploy: {ports: []}", "services.web.ports"),
        ("deploy: {constraints: []}", "services.web.deploy.placement.constraints"),
        ("deploy: {resources: {replicas: 2}}", "services.web.deploy.replicas"),
        (
            "memory: 1g",
            "services.web.deploy.resources.limits.memory or services.web.deploy.resources.reservations.memory",
        ),
        ("network: a", "'networks' or services.web.build.network"),
        ("ports: [{target: 80, restart: always}]", "services.web.restart"),
    ],
)
def test_a_key_in_the_wrong_place_is_told_its_place(empty, keys, hint):
    Path("compose.yaml").write_text(f"services: {{web: {{image: a, {keys}}}}}")
    assert empty.do("up").err.endswith(f"; did you mean {hint}?\n")


def test_a_key_of_a_service_at_the_top_is_told_its_place(empty):
    Path("compose.yaml").write_text("services: {web: {image: a}}\nhealthcheck: {}")
    assert empty.do("up").err.endswith("; did you mean services.NAME.healthcheck?\n")


TWINS = """
services: {web: {image: a, networks: [back], volumes: ["data:/d"], secrets: [token], configs: [site]}}
networks: {back: {}}
volumes: {data: {}}
secrets: {token: {file: compose.yaml}}
configs: {site: {content: a}}
"""


@pytest.mark.parametrize("project", ["app", "my_app"])
def test_a_mistyped_name_means_the_object_of_this_project(empty, monkeypatch, project):
    Path("compose.yaml").write_text(TWINS)
    for name in ("alpha", project, "shop"):
        assert empty.do(f"-p {name} up -d").code == 0
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", project)
    meant = {
        "logs wbe": f"{project}_web",
        "exec wbe true": f"{project}_web",
        "stats --no-stream wbe": f"{project}_web",
        "service inspect wbe": f"{project}_web",
        "task inspect wbe.1": f"{project}_web.1",
        "network inspect bakc": f"{project}_back",
        "volume inspect dtaa": f"{project}_data",
        "secret inspect tokne": f"{project}_token",
        "config inspect stie": f"{project}_site",
        "service create -d --secret tokne a": f"{project}_token",
        "service inspect shop_wbe": "shop_web",
    }
    said = {command: empty.do(command).err.rpartition("did you mean ")[2].strip("'?\n") for command in meant}
    assert said == meant


def test_status_explains_a_deploy_with_a_wrong_port_and_keeps_its_exit_code(shop):
    shop.do("node update --accept n1")
    assert shop.up("1", port=81).code == 1
    done = shop.do("status")
    assert "failed: shop" in done.out
    assert "No problems" not in done.out
    assert "do not listen on port 81" in done.out
    assert done.code == 0


@pytest.mark.parametrize("troubled", ["node", "service", "site"])
def test_no_problems_is_not_said_next_to_a_failure(capsys, troubled):
    judgement = Judgement(severity=SEVERITY_ERROR, state="bad", reason="It is broken.")
    overview, routes = OverviewChange(), ListRoutesResponse()
    add = {
        "node": lambda: overview.nodes.add(name="n1", leader=True, judgement=judgement),
        "service": lambda: overview.services.add(name="shop_web", stack="shop", judgement=judgement),
        "site": lambda: routes.routes.add(urls=["https://a.test"], judgement=judgement),
    }
    add[troubled]()
    print_status(Status(overview, routes))
    printed = capsys.readouterr().out
    assert "No problems" not in printed
    assert printed.count("It is broken.") == 1


def test_scripts_still_find_no_problems_next_to_a_mere_warning(capsys):
    overview, routes = OverviewChange(), ListRoutesResponse()
    overview.cluster.notices.add(severity=SEVERITY_WARNING, reason="A disk is slow.")
    routes.routes.add(urls=["https://a.test"], judgement=Judgement(severity=SEVERITY_WARNING, state="hidden"))
    print_status(Status(overview, routes))
    assert "No problems." in capsys.readouterr().out
