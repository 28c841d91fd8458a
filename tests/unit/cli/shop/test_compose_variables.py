"""The variables of docker compose work or are refused, and users' names stay text."""

from pathlib import Path

import pytest
from swarm_api.kinds import name_of

from tests.unit.cli.shop.test_compose_form import shop, write  # noqa: F401 - a fixture

pytestmark = pytest.mark.long


def deployed(shop):  # noqa: F811
    return sorted(name_of(one) for one in shop.cluster.snapshot.services.values() if not one.pending_delete)


def test_orphans_go_by_the_variable_unless_a_flag_or_another_variable_objects(shop, monkeypatch):  # noqa: F811
    write(web="app:1", old="app:1")
    shop.must("compose up -d")
    write(web="app:1")
    Path(".env").write_text("COMPOSE_REMOVE_ORPHANS=1\nCOMPOSE_FOO=1\nCOMPOSE_BAKE=true\n")
    shop.must("compose up -d --remove-orphans=false")
    for name in ("COMPOSE_IGNORE_ORPHANS", "COMPOSE_STATUS_STDOUT"):
        monkeypatch.setenv(name, "true")
        done = shop.run("compose up -d")
        assert (done.code != 0, name in done.err) == (True, True)
        monkeypatch.setenv(name, "0")
    assert deployed(shop) == ["shop_old", "shop_web"]
    shop.must("compose up -d")
    assert deployed(shop) == ["shop_web"]


@pytest.mark.parametrize(
    ("source", "folder", "line", "removes"),
    [  # what docker compose 2.40 and 5.5 do
        (".env", "sub", "up -d", False),
        (".env", "sub", "-f ../compose.yaml up -d", True),
        (".env", ".", "down", False),
        ("shell", ".", "down", True),
        ("shell", ".", "run -d web migrate", False),
        ("shell", ".", "run -d --remove-orphans=false web migrate", False),
    ],
)
def test_the_variable_counts_only_where_docker_compose_reads_it(shop, monkeypatch, source, folder, line, removes):  # noqa: F811
    write(web="app:1", old="app:1")
    shop.must("compose up -d")
    write(web="app:1")
    if source == "shell":
        monkeypatch.setenv("COMPOSE_REMOVE_ORPHANS", "1")
    else:
        Path(source).write_text("COMPOSE_REMOVE_ORPHANS=1\n")
    Path("sub").mkdir()
    Path("sub/text").touch()  # the standard input of the commands
    monkeypatch.chdir(folder)
    shop.must(f"compose {line}")
    shop.cluster.run(120)
    assert ("shop_old" not in deployed(shop)) == removes


STACK_DEPLOY = "stack deploy -d --prune -c compose.yaml shop"


def test_up_removes_no_orphans_if_no_service_is_active(shop, monkeypatch):  # noqa: F811
    """Docker compose answers "no service selected"."""
    write(web="app:1", old="app:1")
    shop.must("compose up -d")
    for variable, line in (("0", "compose up -d --remove-orphans"), ("1", "up -d"), ("0", STACK_DEPLOY)):
        monkeypatch.setenv("COMPOSE_REMOVE_ORPHANS", variable)
        for services in ("{}", "{web: {image: 'app:1', profiles: [later]}}"):
            Path("compose.yaml").write_text(f"name: shop\nservices: {services}")
            done = shop.run(line)
            assert deployed(shop) == ["shop_old", "shop_web"]
            assert done.code
            assert "no active service" in done.err


def test_kill_refuses_the_variable_where_it_would_reach_orphans(shop, monkeypatch):  # noqa: F811
    write(web="app:1")
    shop.must("compose up -d")
    Path(".env").write_text("COMPOSE_REMOVE_ORPHANS=1\n")
    done = shop.run("compose kill")
    assert (done.code != 0, "COMPOSE_REMOVE_ORPHANS=0" in done.err) == (True, True)
    assert shop.must("compose ps --services").out.split() == ["web"]
    shop.must("compose kill web")
    monkeypatch.setenv("COMPOSE_REMOVE_ORPHANS", "0")
    shop.must("compose kill")


def test_no_name_begins_a_line_of_a_deploy(shop):  # noqa: F811
    Path("app").mkdir()
    Path("app/a").write_text("1")
    write(web={"image": "app:1", "volumes": ["./app:/app"]})
    shop.must("up -d")
    forged = "x\nWarning: forged"
    Path("app", forged).write_text("2")
    write(web={"image": "app:1", "volumes": ["./app:/app"], "labels": {forged: forged}})
    for line in ("up --dry-run", "up -d", "service inspect --pretty shop_web"):
        done = shop.run(line)
        said = done.out + done.err
        assert "forged" in said or line != "up --dry-run"
        assert "\nWarning: forged" not in f"\n{said}"
