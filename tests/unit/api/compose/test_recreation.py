"""`x-recreate-after` reaches the services that write the volume, and is refused where it could not work."""

import pytest
import yaml
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load


@pytest.fixture
def converted(tmp_path):
    def run(service="", volume="x-recreate-after: 30m"):
        db = {"image": "db", "volumes": ["data:/data"], "healthcheck": {"test": "has-data"}}
        services = {"db": db | yaml.safe_load(f"{{{service}}}")}
        volumes = {"data": yaml.safe_load(f"{{{volume}}}"), "log": {}}
        (tmp_path / "compose.yaml").write_text(yaml.safe_dump({"services": services, "volumes": volumes}))
        return convert(load([str(tmp_path / "compose.yaml")], name="shop", environ={}), "shop")

    return run


@pytest.mark.parametrize(
    ("service", "expected"),
    [("", [("/data", 1800)]), ("volumes: ['data:/data:ro']", []), ("deploy: {mode: replicated-job}", [])],
)
def test_lasting_writers_get_it(converted, service, expected):
    (spec,) = converted(service).request.services
    assert [(recreation.path, recreation.after.seconds) for recreation in spec.recreations] == expected


@pytest.mark.parametrize(
    ("service", "value", "words"),
    [
        ("", "30", "with a unit"),
        ("", "true", "with a unit"),
        ("", "0s", "less than a second"),
        ("", "1h, driver: plugin", "local volume"),
        ("", "1h, x-backup: {restore_after: 1h}", "drop one of them"),
        ("healthcheck: {disable: true}", "1h", "add a healthcheck"),
        ("deploy: {mode: global}", "1h", "replicated service"),
        ("deploy: {x-on-disconnect: keep}", "1h", "drop one of them"),
        ("restart: 'no'", "1h", "restart policy"),
        ("volumes: ['data:/data', 'log:/log']", "1h", "'shop_log' too"),
    ],
)
def test_refusals(converted, service, value, words):
    with pytest.raises(ComposeError, match=words):
        converted(service, f"x-recreate-after: {value}")


@pytest.mark.parametrize(
    ("service", "volume"),
    [("x-recreate-after: 1h", ""), ("", "x-recreate_after: 1h"), ("volumes: []", "x-recreate-after: 1h")],
)
def test_a_key_without_effect_is_named(converted, service, volume):
    assert "has no effect" in " ".join(converted(service, volume).warnings)
