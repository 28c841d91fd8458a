"""A slip lifts no guard and drops no backup, ordinary forms are accepted, and the cost of reading is linear."""

import sys

import pytest
import yaml
from swarm_api.compose import ComposeError, _own_keys, convert_mounts
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.compose.reader import Document
from swarm_api.compose.section import Section, Warnings
from swarm_api.routing._guards import GUARDS
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.syntax.routes import OPTION_NAMES, parse_route
from swarm_cli.flags.param_type import enum_choice

ROUTE = "x-routes: [b.test, {host: a.test, %s}]"
AUTH = ROUTE % "forward_auth: {address: 'http://web:80', %s}"
DATA = "volumes: ['data:/data']"
MOUNT = "volumes: [{type: volume, source: data, target: /data, %s}]"
BACKUP = MOUNT % "x-backup: {%s}"
GUARD_VALUES = {
    "basic_auth": "{secret: staff}",
    "forward_auth": "{address: 'http://web:80'}",
    "allowed_addresses": "[10.0.0.0/8]",
}


@pytest.fixture
def converted(tmp_path):
    def run(service="", volume="", top=""):
        text = f"{top}\nservices:\n  web: {{image: web, {service}}}\nvolumes:\n  data: {{{volume}}}\n"
        (tmp_path / "compose.yaml").write_text(text)
        return convert(load([str(tmp_path / "compose.yaml")], environ={}, name="shop", is_for_convert=True), "shop")

    return run


def spellings(key):
    words = key.removeprefix("x-").replace("-", "_").split("_")
    camel = words[0] + "".join(map(str.title, words[1:]))
    forms = ["_".join(words), "-".join(words), camel, "-".join(words) + "s", "-".join(words)[:-1]]
    return [prefix + form for prefix in ("x-", "x_", "X-", "") for form in forms]


@pytest.mark.parametrize("guard", GUARDS)
@pytest.mark.parametrize(
    "place",
    [ROUTE, "x-routes: {host: a.test, %s}", "x-routes: [a.test], %s", "x-routes: [a.test], deploy: {%s}"],
)
def test_no_spelling_of_a_guard_leaves_the_site_open(converted, guard, place):
    for written in spellings(guard):
        if written == guard and "host" in place:
            continue
        with pytest.raises(ComposeError, match=guard):
            converted(place % f"{written}: {GUARD_VALUES[guard]}")


@pytest.mark.parametrize(
    ("service", "top"),
    [
        (ROUTE % "request_headers: {allowed_addresses: 10.0.0.0/8}", ""),
        (ROUTE % "x-allowed-ips: 10.0.0.0/8", ""),
        ("x-routes: [a.test], x-allowed-addresses: *office", "x-allowed-addresses: &office [10.0.0.0/8]"),
        ("x-routes: [{host: a.test, <<: *office}]", "x-office: &office {x-allowed-addresses: [10.0.0.0/8]}"),
        (ROUTE % "x-allowed-addresses: [10.0.0.0/8]", "".join(f"x-{number}: 1\n" for number in range(2100))),
    ],
    ids=["header", "synonym", "alias", "merged", "late"],
)
def test_a_guard_that_would_be_lost_in_another_way_is_refused(converted, service, top):
    with pytest.raises(ComposeError, match="allowed_addresses"):
        converted(service, top=top)


@pytest.mark.parametrize("value", ["true", "postgres", "{keep: 7}"])
def test_no_spelling_or_place_of_a_backup_drops_it(converted, value):
    for written in spellings("x-backup"):
        entry = f"{written}: {value}"
        at_home = [] if written == "x-backup" else [(DATA, entry), (MOUNT % entry, "")]
        for service, volume in [*at_home, (f"{DATA}, {entry}", ""), (f"{DATA}, deploy: {{{entry}}}", "")]:
            with pytest.raises(ComposeError, match="x-backup"):
                converted(service, volume)


@pytest.mark.parametrize(
    "value", ["postgress", "postgres16", "[postgres]", "{databse: postgres}", "{db: postgres}", "{postgres: true}"]
)
def test_a_misspelled_database_is_refused(converted, value):
    with pytest.raises(ComposeError, match="write 'x-backup: postgres'"):
        converted(DATA, f"x-backup: {value}")


@pytest.mark.parametrize("option", sorted({*OPTION_NAMES} - {*GUARDS}))
def test_another_option_of_a_route_with_x_warns(converted, option):
    (warning,) = converted(ROUTE % f"x-{option}: 1").warnings
    assert f"did you mean {option!r}?" in warning


@pytest.mark.parametrize(
    ("service", "volume", "advice"),
    [
        ("healthcheck: {x-ready: true}", "", "'x-readiness'?"),
        ("x-ready: true", "", "'x-readiness', under 'healthcheck'?"),
        ("deploy: {x-disruption-budget: 1}", "", "'x-max-unavailable'?"),
        ("x-forward-auth: 'http://web'", "", "'forward_auth', in a route"),
        (ROUTE % "allowed_addresses: 10.0.0.1, x-allowed-addresses: 10.0.0.2", "", "'allowed_addresses'?"),
        (ROUTE % "x-auth: see the wiki", "", "'basic_auth'?"),
        ("x-routes: [a.test], x-rate-limit: 5/s", "", "'rate_limit', in a route"),
        (BACKUP % "x-restoreAfter: 1h", "", "'restore_after'?"),
        (DATA, "x-backup: true, x-schedule: '@daily'", "'schedule', under 'x-backup'?"),
        (DATA, "x-backup: true, x-backups: true", "'x-backup'?"),
        (DATA, "x-backups: false", "'x-backup'?"),
        (DATA, "x-backup-enabled: true", "'x-backup'?"),
        (f"{DATA}, labels: {{x-backup: true}}", "", "put it on a"),
        ("deploy: {mode: replicated-job, x-schedule: {expression: '@daily', x-suspend: true}}", "", "'suspend'?"),
    ],
)
def test_a_slip_that_loses_neither_warns(converted, service, volume, advice):
    (warning,) = converted(service, volume).warnings
    assert advice in warning


@pytest.mark.parametrize(
    ("service", "volume", "top"),
    [
        (ROUTE % "x-notes: a, x-owner: b, x-cost: 3, x-author: c", "", ""),
        (ROUTE % "forward_auth: *sso", "", "x-forward-auth: &sso {address: 'http://web:80'}"),
        (f"{DATA}, x-host: a, x-port: 1, x-test: b, x-timezone: c, x-readme: d", "x-database: orders", "x-timeout: 5"),
        (f"{DATA}, x-backups: &nightly {{keep: 7}}", "", ""),
    ],
)
def test_own_keys_and_anchors_stay_silent(converted, service, volume, top):
    assert converted(service, volume, top).warnings == []


def test_a_new_key_of_a_converter_is_known(monkeypatch):
    def add_backup(_spec, _project, _short, volume, warnings):
        Section(volume.keys, volume.position, warnings).switch("x-novel")

    monkeypatch.setattr(convert_mounts, "add_backup", add_backup)
    assert _own_keys.homes.__wrapped__()["x-novel"] == ("services.*.volumes.*",)


@pytest.mark.parametrize(
    ("service", "advice"),
    [
        ("deploy: {x-max-unavailable: 25%}", "a whole number, such as 2"),
        (AUTH % "authResponseHeaders: [Remote-User]", "'forward_auth.identity_headers'"),
        (AUTH % "authRequestHeaders: [Cookie]", "'forward_auth.request_headers'"),
        (AUTH % "trustForwardHeader: true", "forward_auth has address"),
        (ROUTE % "allowed_addresses: '10.0.0.1,'", "is empty"),
        (ROUTE % "allowed_addresses: none", "not an IP address"),
        ("x-routes: 'a.test,cros.credentials'", "has no option"),
        ("x-routes: 'a.test,forward_auth.cookies=a,Compres'", "did you mean 'compress'"),
        ("stop_grace_period: 1 month", "not a duration"),
        ("mem_limit: 8i", "not a size"),
    ],
)
def test_a_refusal_gives_advice_that_works(converted, service, advice):
    with pytest.raises(ComposeError, match=advice):
        converted(service)


@pytest.mark.parametrize(
    ("place", "written", "meant"),
    [
        (BACKUP, "restore_after: never", ""),
        (BACKUP, "test: false", "test: never"),
        (BACKUP, "timeout: 30min, restore_after: 1 hour 30 minutes", "timeout: 30m, restore_after: 90m"),
        (BACKUP, "consistency: Stop, time_zone: UTC", "consistency: stop, timezone: UTC"),
        ("deploy: {%s}", "x-on-disconnect: Stop", "x-on-disconnect: stop"),
        ("deploy: {%s}", "x-session-affinity: ClientIP", "x-session-affinity: client-ip"),
        ("deploy: {placement: {x-affinities: %s}}", "'service == db, tier != a'", "[service == db, tier != a]"),
        ("mem_limit: %s", "8Gi", "8g"),
        (ROUTE, "response_timeout: 60 s, rate_limit: 100/min", "response_timeout: 1m, rate_limit: 100/m"),
        (ROUTE, "sticky_cookie: none, max_body_size: no limit, path: all", ""),
        (ROUTE, "allowed_addresses: '10.0.0.1, ::1'", "allowed_addresses: [10.0.0.1, '::1']"),
        (ROUTE, "strip_prefix: '/a,b,/c'", "strip_prefix: ['/a,b', /c]"),
        (AUTH, "identity_headers: 'Remote-User,Remote-Groups'", "identity_headers: [Remote-User, Remote-Groups]"),
        ("x-routes: %s", "'a.test, b.test'", "{hosts: [a.test, b.test]}"),
    ],
)
def test_an_ordinary_form_means_the_same(converted, place, written, meant):
    conversion = converted(place % written)
    assert conversion.request.services == converted(place % meant).request.services
    assert conversion.warnings == []


@pytest.mark.parametrize(("text", "meant"), [("true", True), ("Yes", True), ("off", False), ("", False)])
def test_any_switch_takes_its_words_as_text(text, meant):
    section = Section({"x-novel": text}, (), Warnings(Document("compose.yaml", {})))
    assert section.switch("x-novel") is meant
    assert section.warnings.problems == []


def test_never_recreates_no_replica(converted):
    assert not converted(DATA, "x-recreate-after: never").request.services[0].recreations


def test_flags_take_the_same_forms():
    route = parse_route(
        "a.test,forward_auth=http://sso,forward_auth.identity_headers=Remote-User,Remote-Groups,compress"
    )
    assert route.forward_auth.identity_headers == ["Remote-User", "Remote-Groups"]
    assert route.compress
    assert enum_choice(TaskSpec.OnDisconnect).convert("Stop", None, None) == "stop"


def test_ten_times_the_recipes_take_ten_times_the_steps(tmp_path):
    def steps(count):
        services = {f"db{number}": {"image": "db", "volumes": [f"data{number}:/data"]} for number in range(count)}
        volumes = {f"data{number}": {"x-backup": "postgres"} for number in range(count)}
        (tmp_path / "compose.yaml").write_text(yaml.safe_dump({"services": services, "volumes": volumes}))
        events, earlier = [], sys.gettrace()

        def trace(_frame, event, _argument):
            events.append(event)
            return trace

        sys.settrace(trace)
        try:
            convert(load([str(tmp_path / "compose.yaml")], name="shop", environ={}), "shop")
        finally:
            sys.settrace(earlier)
        return len(events)

    steps(1)  # fills the caches
    assert steps(100) < 10.5 * steps(10)


def overridden(tmp_path, mount, override):
    files = [tmp_path / "compose.yaml", tmp_path / "override.yaml"]
    files[0].write_text(f"{{services: {{web: {{image: web, {mount}}}}}, volumes: {{data: {{x-backup: postgres}}}}}}")
    files[1].write_text(override)
    (spec,) = convert(load(list(map(str, files)), environ={}, name="shop"), "shop").request.services
    return spec.backups[0].policy


def test_an_override_of_the_schedule_keeps_the_recipe(tmp_path):
    policy = overridden(tmp_path, DATA, "volumes: {data: {x-backup: {schedule: '@hourly'}}}")
    assert policy.database == policy.DATABASE_POSTGRES
    assert policy.schedule == "@hourly"


@pytest.mark.parametrize(
    "mount", ["'data:/data'", "'data:/data/:cached'", "{type: volume, source: data, target: /data}"]
)
def test_an_override_that_repeats_a_mount_keeps_its_backup(tmp_path, mount):
    policy = overridden(tmp_path, BACKUP % "schedule: '@hourly'", f"services: {{web: {{volumes: [{mount}]}}}}")
    assert policy.schedule == "@hourly"


@pytest.mark.parametrize(
    ("later", "keys"),
    [
        ("'./data:/d'", {"x-files": "cluster", "x-mine": 1}),
        ("{type: bind, source: data/, target: /d, x-files: checkout}", {"x-files": "checkout", "x-mine": 1}),
        ("{type: bind, source: ./data, target: /d, x-files: !reset null}", {"x-mine": 1}),
        ("'./other:/d'", {}),
    ],
)
def test_an_override_that_repeats_a_mount_keeps_all_its_own_keys(tmp_path, later, keys):
    mounts = ["{type: bind, source: ./data, target: /d, x-files: cluster, x-mine: 1}", later]
    files = [tmp_path / "compose.yaml", tmp_path / "override.yaml"]
    for file, mount in zip(files, mounts, strict=True):
        file.write_text(f"services: {{web: {{image: web, volumes: [{mount}]}}}}")
    (mount,) = load(list(map(str, files)), environ={}, name="shop").services["web"]["volumes"]
    assert {key: mount[key] for key in mount if key.startswith("x-")} == keys


def test_an_override_of_a_mount_s_schedule_keeps_its_recipe(tmp_path):
    later = BACKUP % "schedule: '@hourly'"
    policy = overridden(tmp_path, MOUNT % "x-backup: redis", f"services: {{web: {{{later}}}}}")
    assert policy.database == policy.DATABASE_REDIS


def test_a_backup_by_a_service_that_is_not_deployed_is_named(tmp_path):
    services = f"web: {{image: web, {DATA}}}, dumper: {{image: web, profiles: [tools], {DATA}}}"
    volumes = "data: {x-backup: {service: dumper, dump: cat /data/rows}}"
    (tmp_path / "compose.yaml").write_text(f"{{services: {{{services}}}, volumes: {{{volumes}}}}}")
    warnings = convert(load([str(tmp_path / "compose.yaml")], environ={}, name="shop"), "shop").warnings
    assert "makes no backup unless the profile of dumper" in " ".join(warnings)


def test_a_guard_among_the_headers_is_refused_in_any_spelling(converted):
    with pytest.raises(ComposeError, match="guard nothing"):
        converted(ROUTE % "response_headers: {allowed-addresses: 10.0.0.0/8}")
