"""Slips in our `x-` keys get a warning or a refusal; anchors and the keys of other tools get none."""

import re
from pathlib import Path

import pytest
from swarm_api import compose
from swarm_api.compose import ComposeError
from swarm_api.compose._own_keys import homes
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

JOB = "deploy: {mode: replicated-job, %s}"
SCHEDULE = JOB % "x-schedule: {expression: '@daily', %s}"
PLACEMENT = "deploy: {placement: {%s}}"
UPDATE = "deploy: {update_config: {order: start-first, %s}}"
PORT = "ports: [{target: 80, published: 81, %s}]"
MOUNT = "volumes: [{type: volume, target: /data, %s}]"
BACKUP = MOUNT % "x-backup: {%s}"
ROUTE = "x-routes: [{host: a.test, path: /api, %s}]"
KEYS = {
    "x-affinities": (PLACEMENT, "[service == db]"),
    "x-allow-overlap": (UPDATE, "true"),
    "x-autoscale": ("deploy: {%s}", "{max: 3, cpu: 1}"),
    "x-backup": (MOUNT, "true"),
    "x-canary": (UPDATE, "1"),
    "x-disconnect-timeout": ("deploy: {x-on-disconnect: stop, %s}", "30s"),
    "x-force-port": (PORT, "true"),
    "x-listen-timeout": (UPDATE, "5m"),
    "x-local": (PORT, "only"),
    "x-max-concurrent": (JOB, "1"),
    "x-max-unavailable": ("deploy: {%s}", "1"),
    "x-on-disconnect": ("deploy: {%s}", "replace"),
    "x-project-folder": (MOUNT, "."),
    "x-readiness": ("healthcheck: {%s}", "true"),
    "x-rebalance": ("deploy: {%s}", "true"),
    "x-routes": ("%s", "[a.test]"),
    "x-schedule": (JOB, "'@daily'"),
    "x-session-affinity": ("deploy: {%s}", "none"),
    "x-strategy": (PLACEMENT, "spread"),
}


@pytest.fixture
def converted(tmp_path):
    def run(service="", top=""):
        (tmp_path / "compose.yaml").write_text(f"{top}\nservices:\n  web:\n    image: busybox\n    {service}\n")
        return convert(load([str(tmp_path / "compose.yaml")], name="shop", environ={}, is_for_convert=True), "shop")

    return run


@pytest.fixture
def said(converted):
    def run(service="", top=""):
        try:
            return " ".join(converted(service, top).warnings)
        except ComposeError as error:
            return f"refused: {error}"

    return run


def test_every_key_in_the_source_is_known():
    source = "".join(path.read_text() for path in Path(compose.__file__).parent.glob("*.py"))
    known = {key for key in homes() if key.startswith("x-")}
    assert set(re.findall(r'"(x-[a-z-]+)"', source)) - {"x-job-triggers", "x-step-of", "x-route"} == known
    assert set(KEYS) <= known


@pytest.mark.parametrize("key", KEYS)
def test_a_near_miss_names_the_key(said, key):
    place, value = KEYS[key]
    assert said(place % f"{key}: {value}") == ""
    word = key.removeprefix("x-")
    swapped = key[:2] + key[3] + key[2] + key[4:]
    for slip in (f"{key}s", key[:-1], swapped, f"x-{word.title()}", key.upper(), key.replace("-", "_"), word):
        assert f"did you mean {key!r}?" in said(place % f"{slip}: {value}"), slip


@pytest.mark.parametrize("key", KEYS)
def test_a_key_at_the_wrong_level_warns(said, key):
    entry = f"{key}: {KEYS[key][1]}"
    for place in ("deploy: {resources: {%s}}", MOUNT % "volume: {%s}", BACKUP, "networks: {default: {%s}}"):
        assert re.search(f"{key} has no effect.*; (put it|did you mean 'schedule')", said(place % entry))
    assert f"{key} has no effect; put it" in said(top=f"{entry}\nx-other: &other 1")


@pytest.mark.parametrize("key", KEYS)
def test_no_odd_value_passes_in_silence(said, key):
    for value in ("null", "[false]", "{enabled: false}", "-1", "1.5"):
        assert key in said(KEYS[key][0] % f"{key}: {value}"), value


@pytest.mark.parametrize(
    ("service", "top"),
    [
        (MOUNT % "x-backup: *nightly", "x-backup: &nightly {keep: 7}"),
        (MOUNT % "x-backup: *nightly", "x-backups:\n  nightly:\n    &nightly\n    keep: 7"),
        ("<<: *site", "x-common: &site {x-routes: [a.test]}"),
        ("x-ports: [a.test]\n    x-notes: a\n    x-locale: de\n    x-podman: {x-backup: 1}", "x-backend: {}"),
        ("environment: {x-route: a}\n    networks: {x-local: }", "networks: {x-local: }"),
        (ROUTE % "request_headers: {x-canary: 1, x-route: }", ""),
    ],
)
def test_anchors_names_and_the_keys_of_other_tools_get_no_warning(said, service, top):
    assert said(service, top) == ""


@pytest.mark.parametrize(
    ("service", "words"),
    [
        (BACKUP % "keep: '7,4,1'", "^refused.*more than once"),
        (BACKUP % "keep: [7, 4, 1]", "^refused.*more than once"),
        (BACKUP % "keep: 'daily=7, daily=1'", "^refused.*more than once"),
        (SCHEDULE % "time_zone: +1", "^refused.*not a time zone"),
        (SCHEDULE % "suspend: [no]", "^refused.*neither true nor false"),
        (UPDATE % "x-allow-overlap: [false]", "^refused.*neither true nor false"),
        (BACKUP % "restore_after: 10", "read as 10 seconds"),
        (BACKUP % "dump: ", "dump is empty"),
        (SCHEDULE % "keep_runs: 0", "write 1 or more"),
        (ROUTE % "max_body_size: 10", "read as 10 bytes"),
        (SCHEDULE % "starting_deadline: 0s", "every run is late"),
        (BACKUP % "before: [chmod, 0600, /a]", "the number 384"),
        ("x-routes: off", "host name 'off'"),
        ("deploy: {x-max-concurrent: 2}", "no effect without"),
    ],
)
def test_a_value_that_may_be_meant_otherwise_is_named(said, service, words):
    assert re.search(words, said(service))


@pytest.mark.parametrize(
    ("place", "written", "meant"),
    [
        (ROUTE, "sticky_cookie: off", "sticky_cookie: false"),
        (ROUTE, "sticky_cookie: Yes, strip_prefix: yes", "sticky_cookie: true, strip_prefix: true"),
        (SCHEDULE, "timezone: Europe/Berlin", "time_zone: Europe/Berlin"),
        (BACKUP, "keep: [daily = 7, weekly=4]", "keep: {daily: 7, weekly: 4}"),
    ],
)
def test_a_value_is_read_as_it_was_meant(converted, place, written, meant):
    assert converted(place % written).request.services == converted(place % meant).request.services


def test_a_backup_that_applies_to_no_data_is_named(said, tmp_path):
    assert "no service mounts" in said(top="volumes: {data: {x-backup: true}}")
    assert "x-backup" in said("volumes: [data:/data]", "volumes: {data: , x-backup: true}")
    assert "backup" in said("volumes: [{type: tmpfs, target: /data, x-backup: true}]")
    (tmp_path / "app.db").write_text("rows")
    assert "x-backup" in said("volumes: [{type: bind, source: ./app.db, target: /db, read_only: true, x-backup: true}]")


def test_an_override_replaces_a_command_of_a_backup(tmp_path):
    files = [tmp_path / "first", tmp_path / "second"]
    for file in files:
        service = "services: {web: {image: busybox, volumes: [data:/data]}}"
        file.write_text(f"{service}\nvolumes:\n  data:\n    x-backup:\n      dump: [cat, {file.name}]")
    (web,) = convert(load(list(map(str, files)), name="shop", environ={}), "shop").request.services
    assert web.backups[0].policy.dump.command == ["cat", "second"]
