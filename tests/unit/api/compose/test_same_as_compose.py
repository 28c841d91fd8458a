"""Small projects in which a wrong reading would go unnoticed. The expected values are those of docker compose 5.5."""

from pathlib import Path
from typing import Any

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.load import Project, load

OVERRIDE, INCLUDE = "compose.override.yaml", "include: [sub/compose.yaml]\n"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def service(keys: str) -> str:
    return f"services:\n  a: {{image: i, {keys}}}\n"


def project(text: str, files: dict[str, str], environ: dict[str, str] | None = None, **options: Any) -> Project:
    for name, content in {"compose.yaml": text, **files}.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(content)
    return load((), environ=environ or {}, **options)


def converted(text: str, files: dict[str, str]) -> Conversion:
    return convert(project(text, files), "s")


@pytest.mark.parametrize(
    ("text", "files", "expected"),
    [
        (service("environment: {P: '${P:-default}'}"), {".env": "P=#s3cret"}, {"P": "#s3cret"}),
        (service("env_file: a.env"), {"a.env": 'A=a #b\nB="x" C="y"'}, {"A": "a", "B": "x", "C": "y"}),
        (service("env_file: [a.env, b.env]"), {"a.env": "A=1", "b.env": "B=${A}x"}, {"A": "1", "B": "1x"}),
        (service("env_file: [a.env, b.env]"), {"a.env": "A=1", "b.env": "A=2\nB=$A"}, {"A": "2", "B": "2"}),
        (service("env_file: b.env, environment: {A: 1}"), {"b.env": "B=${A}x"}, {"A": "1", "B": "1x"}),
        (service("""environment: {J: '${SHELLS:-{"a":1}}', K: '${NO:-{}'}"""), {}, {"J": "shell", "K": "{"}),
        (service("environment: {SHELLS: base}"), {OVERRIDE: service("environment: [SHELLS]")}, {"SHELLS": "shell"}),
        (
            INCLUDE,
            {
                "sub/compose.yaml": service("environment: [X], env_file: e.env"),
                "sub/.env": "X=1$SHELLS",
                "sub/e.env": "Y=${X}",
            },
            {"X": "1shell", "Y": "1shell"},
        ),
        (
            INCLUDE + service("environment: {B: 2}"),
            {"sub/compose.yaml": service("environment: {A: 1, B: 1}")},
            {"A": "1", "B": "2"},
        ),
        (
            INCLUDE + service("extends: base"),
            {"sub/compose.yaml": "services: {base: {image: i, environment: [A]}}", "sub/.env": "A=1"},
            {"A": "1"},
        ),
    ],
)
def test_environment(text: str, files: dict[str, str], expected: dict[str, str]) -> None:
    assert canonical(project(text, files, {"SHELLS": "shell"}))["services"]["a"]["environment"] == expected


def test_services_read_one_env_file_each_with_its_own_variables() -> None:
    text = service("env_file: e, environment: {A: 1}") + "  b: {image: i, env_file: e, environment: {A: 2}}"
    assert [one["environment"]["B"] for one in canonical(project(text, {"e": "B=$A"}))["services"].values()] == [
        "1",
        "2",
    ]


def test_an_env_file_is_not_read_again_without_end() -> None:
    text = "services:\n" + "".join(f"  s{n}: {{image: i, env_file: e, environment: {{A: {n}}}}}\n" for n in range(20))
    with pytest.raises(ComposeError, match="with other variables too often"):
        converted(text, {"e": "B=$A\n#" + "x" * 900_000})


def test_the_env_file_that_names_a_compose_file_elsewhere_has_the_variables_too() -> None:
    files = {
        ".env": "COMPOSE_FILE=d/c.yml\nTAG=1\nCOMPOSE_PROJECT_NAME=pp",
        "d/.env": "TAG=2\nNAME=n",
        "d/c.yml": "services: {a: {image: '$NAME:$TAG'}}",
    }
    found = project("", files)
    assert (found.name, found.services["a"]["image"]) == ("pp", "n:1")


def test_a_variable_names_the_env_files() -> None:
    files = {".env": "A=0", "one": "A=1\nB=1", "two": "B=2"}
    assert (
        project("services: {a: {image: $A$B}}", files, {"COMPOSE_ENV_FILES": "one,two"}).services["a"]["image"] == "12"
    )


@pytest.mark.parametrize(
    ("base", "override", "key", "expected"),
    [
        (
            "logging: {driver: local, options: {a: b}}",
            "logging: {driver: !override local}",
            "logging",
            {"driver": "local", "options": {"a": "b"}},
        ),
        ("command: x", "command: null", "command", None),
        ("logging: {driver: local, options: {a: b}}", "logging: {driver: syslog}", "logging", {"driver": "syslog"}),
        (
            "logging: {driver: local}",
            "logging: {options: {a: b}}",
            "logging",
            {"driver": "local", "options": {"a": "b"}},
        ),
        (
            "secrets: [s]",
            "secrets: [{source: t, target: /run/secrets/s}]",
            "secrets",
            [{"source": "t", "target": "/run/secrets/s"}],
        ),
        (
            "depends_on: {b: {condition: service_healthy}}",
            "depends_on: [b]",
            "depends_on",
            {"b": {"condition": "service_started", "required": True}},
        ),
    ],
)
def test_overrides(base: str, override: str, key: str, expected: object) -> None:
    text = service(base) + "  b: {image: i}\nsecrets: {s: {file: s}, t: {file: s}}"
    assert canonical(project(text, {OVERRIDE: service(override), "s": "x"}))["services"]["a"].get(key) == expected


def test_an_override_may_repeat_a_subnet() -> None:
    network = "networks: {default: {ipam: {config: [{subnet: 10.1.0.0/24%s}]}}}"
    (found,) = converted(service("") + network % "", {OVERRIDE: network % ", ip_range: 10.1.0.0/25"}).request.networks
    assert [one.ip_range for one in found.ipam] == ["10.1.0.0/25"]


def test_paths_and_variables_of_an_included_project_are_its_own(tmp_path: Path) -> None:
    keys = "volumes: [{type: bind, source: conf, target: /c, read_only: true}], secrets: [s]"
    keys += ", build: {additional_contexts: [o=o]}"
    files = {"sub/compose.yaml": service(keys) + "secrets: {s: {environment: X}}", "sub/.env": "X=1", "sub/conf": "hi"}
    request = converted(INCLUDE, files).request
    assert ([one.data for one in request.configs], [one.data for one in request.secrets]) == ([b"hi"], [b"1"])
    build = canonical(project(INCLUDE, files))["services"]["a"]["build"]
    assert build["additional_contexts"] == {"o": f"{tmp_path}/sub/o"}


def test_a_mount_inside_a_folder_of_the_project_hides_its_files() -> None:
    keys = "volumes: ['./app:/app', './prod:/app/conf', 'data:/app/data'], tmpfs: ['/app/tmp:size=1m']"
    files = {"app/main": "m", "app/conf": "dev", "app/data/db": "d", "app/tmp/t": "t", "prod": "prod"}
    request = converted(service(keys), files).request
    data = {one.annotations.name: one.data for one in request.configs}
    mounted = {one.target.name: data[one.config_name] for one in request.services[0].task.container.configs}
    assert mounted == {"/app/main": b"m", "/app/conf": b"prod"}


def test_a_folder_is_not_sent_without_its_linked_folders() -> None:
    Path("app").mkdir()
    Path("app/lib").symlink_to("../lib")
    conversion = converted(service("volumes: ['./app:/app']"), {"app/main": "m", "lib/util": "u"})
    assert not conversion.request.configs and "must exist on the node" in conversion.warnings[0]


def test_a_named_service_brings_its_dependencies_of_the_same_profile() -> None:
    text = service("profiles: [p], depends_on: [b]") + "  b: {image: i, profiles: [p]}\n  c: {image: i, profiles: [p]}"
    assert list(project(text, {}, enabled=["a"]).services) == ["a", "b"]


def test_both_loopback_addresses_are_one_port_with_a_warning() -> None:
    conversion = converted(service("ports: ['127.0.0.1:80:80', '[::1]:80:80']"), {})
    assert [one.host_ip for one in conversion.request.services[0].endpoint.ports] == ["127.0.0.1"]
    assert "127.0.0.1" in conversion.warnings[0]


def test_a_seccomp_profile_is_read_from_its_file() -> None:
    text = service("security_opt: ['seccomp:./p.json', 'seccomp=unconfined']")
    container = converted(text, {"p.json": '{\n "a": 1 }'}).request.services[0].task.container
    assert container.security_opt == ['seccomp={"a":1}', "seccomp=unconfined"]
    with pytest.raises(ComposeError, match=r"compose.yaml:2.*p.json"):
        converted(text, {"p.json": "{"})


def test_names_that_are_also_keys_merge_as_any_other() -> None:
    text = """
services: {environment: {image: i, networks: [logging], volumes: ['command:/x']}}
networks: {logging: {driver: bridge, internal: true}}
volumes: {command: {external: true}}
"""
    override = "services: {environment: {user: u}}\nnetworks: {logging: {driver: overlay}}\nvolumes: {command: }"
    found = project(text, {OVERRIDE: override})
    assert found.definition("networks", "logging")["internal"] and found.definition("volumes", "command")["external"]
    assert found.services["environment"]["user"] == "u"


def test_paths_with_tags_are_rebased(tmp_path: Path) -> None:
    keys = "volumes: [{type: bind, source: !override /etc, target: /c}], build: {additional_contexts: {o: !override o}}"
    found = project(service("extends: {file: sub/base.yaml, service: a}"), {"sub/base.yaml": service(keys)}).services[
        "a"
    ]
    assert (found["volumes"][0]["source"], found["build"]["additional_contexts"]) == (
        "/etc",
        {"o": f"{tmp_path}/sub/o"},
    )


def test_what_a_mount_hides_does_not_keep_a_folder_from_being_sent() -> None:
    Path("app/venv").mkdir(parents=True)
    Path("app/venv/lib64").symlink_to("lib")
    files = {"app/main": "m"} | {f"app/venv/lib/{number}": "x" for number in range(60)}
    assert [one.data for one in converted(service("volumes: ['./app:/app:ro', /app/venv]"), files).request.configs] == [
        b"m"
    ]


def test_a_template_may_use_the_label_that_the_deploy_adds() -> None:
    assert converted(service("""hostname: '{{index .Service.Labels "com.docker.stack.namespace"}}-x'"""), {})


@pytest.mark.parametrize(
    "override",
    [
        service("depends_on: {b: {required: true}}"),
        service("ulimits: {nofile: {soft: 1}}"),
        service("ports: , ulimits: "),
        "services: {a: }",
        "version: '3'",
        "# nothing yet",
    ],
)
def test_an_override_need_not_repeat_what_the_file_says(override: str) -> None:
    text = service("depends_on: [b], ports: [80], ulimits: {nofile: {soft: 1, hard: 9}}") + "  b: {image: i}"
    alone = converted(text, {}).request.services
    assert converted(text, {OVERRIDE: override}).request.services == alone


def test_an_included_project_has_its_own_seccomp_profile() -> None:
    keys = "security_opt: ['seccomp:p.json', 'seccomp=outer.json', 'seccomp=unconfined']"
    files = {"sub/compose.yaml": service(keys), "sub/p.json": "[1]", "p.json": "[2]", "outer.json": "[3]"}
    container = converted(INCLUDE, files).request.services[0].task.container
    assert container.security_opt == ["seccomp=[1]", "seccomp=[3]", "seccomp=unconfined"]


def test_tmpfs_has_the_options_of_mount() -> None:
    conversion = converted(service("tmpfs: ['/t:exec,uid=7,size=10%,mode=700']"), {})
    (mount,) = conversion.request.services[0].task.container.mounts
    assert (mount.tmpfs_options, mount.tmpfs_mode, conversion.warnings) == (["exec", "uid=7", "size=10%"], 0o700, [])


def test_an_anchor_may_be_defined_again() -> None:
    text = "x-a: &a {image: i}\nservices:\n  a: *a\n  b: &a {image: j, user: '1'}\n  c: {<<: *a, scale: 2}"
    found = project(text, {}).services
    assert (found["a"], found["c"]) == ({"image": "i"}, {"image": "j", "user": "1", "scale": 2})


@pytest.mark.parametrize(
    ("keys", "same"),
    [
        ("deploy: {labels: [a=1, a=1]}", "deploy: {labels: [a=1]}"),
        ("build: {args: [A=1, A=1]}", "build: {args: [A=1]}"),
        ("network_mode: host, networks: []", "network_mode: host"),
        ("mem_limit: .5g, stop_grace_period: .5s", "mem_limit: 512m, stop_grace_period: 500ms"),
        ("volumes: ['/a:/b:ro,']", "volumes: ['/a:/b:ro']"),
    ],
)
def test_other_spellings(keys: str, same: str) -> None:
    assert converted(service(keys), {}).request.services == converted(service(same), {}).request.services
