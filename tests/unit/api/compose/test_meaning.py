"""What docker compose accepts means the same here, also where a cluster has to get there in another way."""

import json
from pathlib import Path
from typing import Any

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.load import Project, load
from swarm_api.compose.selection import selected
from swarm_api.spec.privileges import privileges
from swarm_api.spec.templates import sample
from swarm_api.specs_pb2 import ContainerSpec, Hook, PrivilegePolicy, ServiceSpec
from swarm_api.types_pb2 import Mount

PINNED = "deploy: {placement: {constraints: [node.hostname==n1]}}"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def project(keys: str, *later: str, db: str = "", rest: str = "") -> Project:
    """`web` with these keys, and with those of later files; and `db`."""
    first = f"services: {{web: {{image: x, {keys}}}, db: {{image: x, {db}}}}}\n{rest}"
    Path("compose.yaml").write_text("\n---\n".join([first, *(f"services: {{web: {{{one}}}}}" for one in later)]))
    return load(["compose.yaml"], name="s", environ={})


def web(keys: str, *later: str) -> ServiceSpec:
    return convert(project(keys, *later), "s").request.services[0]


def container(keys: str, *later: str) -> ContainerSpec:
    return web(keys, *later).task.container


def test_an_undefined_volume_is_declared_with_a_warning() -> None:
    conversion = convert(project("volumes: ['datta:/data']", rest="volumes: {data: }"), "s")
    assert conversion.request.services[0].task.container.mounts[0].source == "s_datta"
    (warning,) = conversion.warnings
    assert "compose.yaml:1" in warning and "it is created; did you mean" in warning


def test_duplicates_are_removed_and_the_last_value_counts() -> None:
    spec = web("ports: ['80:80', '80:80/tcp'], environment: [A=1, A=2, A=1], volumes: ['/a:/x', '/b:/x/']")
    assert len(spec.endpoint.ports) == 1
    assert spec.task.container.env == ["A=1"]
    assert [mount.source for mount in spec.task.container.mounts] == ["/b"]
    assert container("command: [a, a], cap_add: [KILL, KILL]").args == ["a", "a"]


def test_short_and_long_forms_merge() -> None:
    Path("a.env").write_text("A=1")
    Path("b.env").write_text("B=2")
    assert container("env_file: a.env", "env_file: [b.env]").env == ["A=1", "B=2"]
    assert container("extra_hosts: ['a:10.0.0.1']", "extra_hosts: {b: 10.0.0.2}").hosts == ["a:10.0.0.1", "b:10.0.0.2"]
    assert project("build: app", "build: {target: t}").services["web"]["build"] == {"context": "app", "target": "t"}
    optional = "depends_on: {other: {condition: service_started, required: false}}"
    assert [one.service for one in web("depends_on: [db]", optional).depends_on] == ["s_db"]


def test_an_empty_command_is_not_a_missing_one() -> None:
    for keys, cleared in (("", (False, False)), ("entrypoint: ''", (True, False)), ("command: []", (False, True))):
        assert (container(keys).clear_command, container(keys).clear_args) == cleared


def test_port_forms() -> None:
    ports = web("ports: ['0:80', ':3000-3001:3000', {target: 90, published: 91-92}]").endpoint.ports
    assert [(p.published_port, p.target_port) for p in ports] == [
        (0, 80),
        (3000, 3000),
        (3001, 3000),
        (91, 90),
        (92, 90),
    ]


def test_the_file_of_an_unused_secret_may_be_absent() -> None:
    assert not convert(project("", rest="secrets: {key: {file: absent}}"), "s").request.secrets


def test_templates_of_other_programs_reach_the_container() -> None:
    spec = container("""environment: ['A={{ user.name }} {{{.Message', 'B={{.Task.Slot}} {{"{{"}}']""")
    assert sample(spec, {}).env == ["A={{ user.name }} {{{.Message", "B=x {{"]


def test_volumes_from_shares_the_data() -> None:
    whole = project("volumes_from: ['db:ro'], volumes: ['own:/b']", db="volumes: [/a, 'lent:/b']")
    borrower, lender = convert(whole, "s").request.services
    mounts = {mount.target: (mount.source, mount.read_only) for mount in borrower.task.container.mounts}
    assert mounts == {"/a": (lender.task.container.mounts[0].source, True), "/b": ("s_own", False)}
    assert mounts["/a"][0].startswith("s_a-")
    assert [one.service for one in borrower.depends_on] == ["s_db"]
    for name, spec in (("web", borrower), ("db", lender)):
        assert convert(selected(whole, [name], with_dependencies=False), "s").request.services == [spec]
    with pytest.raises(ComposeError, match="mount its volumes by their names"):
        web("volumes_from: ['container:other']")


def test_an_anonymous_volume_is_kept_unless_it_is_for_scratch_or_hides_a_folder() -> None:
    data, scratch, _, hiding = container("volumes: [/data, /run/x, '/src:/app', /app/node_modules]").mounts
    assert data.source.endswith("-{{.Task.Slot}}")
    assert (scratch.source, hiding.source) == ("", "")


def test_a_missing_folder_is_made_only_on_nodes_that_the_file_chooses() -> None:
    for where, is_made in (("", False), (PINNED, True), ("deploy: {mode: global}", True)):
        assert container(f"volumes: ['/srv/x:/x'], {where}").mounts[0].bind_create_source is is_made


def test_a_file_of_the_project_is_writable_with_rw_on_a_chosen_node() -> None:
    Path("state").write_text("1")
    assert container("volumes: ['./state:/state:rw']").configs
    assert container(f"volumes: ['./state:/state'], {PINNED}").configs
    mounts = container(f"volumes: ['./state:/state:rw'], {PINNED}").mounts
    assert mounts == [Mount(source=str(Path("state").absolute()), target="/state")]


def test_a_folder_with_a_placeholder_is_for_data() -> None:
    Path("data").mkdir()
    Path("data/.gitkeep").touch()
    (mount,) = container("volumes: ['./data:/data:ro']").mounts
    assert (mount.type, mount.read_only) == (Mount.TYPE_VOLUME, True)


def test_a_restart_policy_takes_the_words_of_restart() -> None:
    for word in ("unless-stopped", "no"):
        assert web(f"deploy: {{restart_policy: {{condition: {word}}}}}") == web(f"restart: {word}")


def test_hooks() -> None:
    spec = web("pre_stop: [{command: a b, user: u, working_dir: /d, environment: {A: 1}, privileged: true}]")
    assert spec.task.container.pre_stop == [Hook(command=["a", "b"], user="u", dir="/d", env=["A=1"], privileged=True)]
    assert privileges(spec.task, PrivilegePolicy.PRIVILEGE_POLICY_BASELINE) == ["pre_stop privileged"]
    with pytest.raises(ComposeError, match="without a command"):
        web("post_start: [{command: []}]")


@pytest.mark.parametrize(
    ("written", "args", "is_cut"),
    [
        (r'''sh -c "echo \$$A \"b\""''', ["sh", "-c", 'echo $A "b"'], False),
        (r"""a "b\nc" 'd\ne' f\ g '' # h""", ["a", "b\nc", r"d\ne", "f g", "", "#", "h"], False),
        ("a `b c` $$(d 'e') $$f", ["a", "`b c`", "$(d 'e')", "$f"], False),
        ("a 'b && c';", ["a", "b && c"], False),
        ("a && b", ["a"], True),
        ("a 2>&1", ["a"], True),
    ],
)
def test_a_command_is_split_as_compose_does(written: str, args: list[str], is_cut: bool) -> None:
    conversion = convert(project(f"command: {json.dumps(written)}"), "s")
    assert conversion.request.services[0].task.container.args == args
    assert ["no shell runs it" in warning for warning in conversion.warnings] == [True] * is_cut


@pytest.mark.parametrize(
    ("written", "same"),
    [
        ("restart: '${UNSET}', network_mode: '${UNSET}', dns: '${UNSET}', dns_search: ['${UNSET}']", ""),
        ("networks: []", ""),
        ("restart: none", "restart: 'no'"),
        ("restart: any", "restart: always"),
        ("ports: ['0.0.0.0:80:80', '[::]:80:80', {target: 80, published: 80}]", "ports: ['80:80']"),
        ("volumes: ['/a:/a:ro,U,noexec']", "volumes: ['/a:/a:ro']"),
        ("logging: {options: {tag: null}}", "logging: {options: {tag: ''}}"),
    ],
)
def test_forms_that_compose_accepts(written: str, same: str) -> None:
    assert web(written) == web(same)


def test_a_mode_from_a_variable_is_octal() -> None:
    found = project("configs: [{source: c, mode: '${UNSET:-440}'}]", rest="configs: {c: {content: x}}")
    assert convert(found, "s").request.services[0].task.container.configs[0].target.mode == 0o440


def test_a_name_in_an_env_file_may_begin_with_a_digit() -> None:
    Path("a.env").write_text("2FA=on")
    assert container("env_file: a.env").env == ["2FA=on"]


def test_config_resolves_the_contexts_of_a_build() -> None:
    contexts = "{a: sub, b: 'service:db'}"
    found = canonical(project(f"build: {{context: github.com/a/b, args: [UNSET], additional_contexts: {contexts}}}"))
    assert found["services"]["web"]["build"] == {
        "context": "github.com/a/b",
        "dockerfile": "Dockerfile",
        "additional_contexts": {"a": str(Path("sub").absolute()), "b": "service:db"},
    }


@pytest.mark.parametrize(
    ("key", "written", "printed"),
    [
        ("stop_grace_period", "90s", "1m30s"),
        (
            "healthcheck",
            "{interval: 1500ms, timeout: 0.2s, retries: '3'}",
            {"interval": "1.5s", "timeout": "200ms", "retries": 3},
        ),
        ("ports", "['30-32:30']", [{"mode": "ingress", "protocol": "tcp", "target": 30, "published": "30-32"}]),
        ("gpus", "all", [{"count": -1}]),
        ("tty", "false", None),
        ("command", "''", []),
        ("init", "false", False),
        ("mem_limit", "0", None),
        ("cpu_shares", "'512'", 512),
        ("ulimits", "{nofile: '10', core: {soft: 0, hard: '0'}}", {"nofile": 10, "core": {"soft": 0, "hard": 0}}),
        ("extra_hosts", "['a:[::1]']", ["a=::1"]),
        ("networks", "{default: {aliases: [], priority: 0}}", {"default": {}}),
        ("environment", "{mode: '', tty: false}", {"mode": "", "tty": "false"}),
        ("x-own", "{a: 0, b: []}", {"a": 0, "b": []}),
        ("deploy", "{resources: {}, placement: {constraints: []}, labels: []}", {}),
        (
            "deploy",
            "{replicas: 0, update_config: {parallelism: '0', delay: 0s}, restart_policy: {delay: 0s}}",
            {"replicas": 0, "update_config": {"parallelism": 0}, "restart_policy": {"delay": "0s"}},
        ),
    ],
)
def test_config_prints_values_as_compose_does(key: str, written: str, printed: Any) -> None:
    assert canonical(project(f"{key}: {written}"))["services"]["web"].get(key) == printed
    assert web(f"{key}: {json.dumps(printed)}" if printed is not None else "") == web(f"{key}: {written}")
