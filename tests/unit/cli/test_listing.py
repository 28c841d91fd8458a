"""How lists are printed: names only, filtered, as a template says, and with columns that do not fit."""

import io
import json
from collections.abc import Iterator

import click
import pytest
from swarm_cli.errors import InputError
from swarm_cli.main import cli
from swarm_cli.render import template
from swarm_cli.render.text import Column, Table, print_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture
def shop(cluster: ServedCluster, swarm: Run) -> ServedCluster:
    """A cluster with the service shop_web, which has two tasks and a label."""
    label = ("-l", "team=a", "-l", "com.example.tier=front")
    assert swarm("service", "create", "-d", "--name", "shop_web", "--replicas", "2", *label, "nginx:1").code == 0
    assert swarm("service", "create", "-d", "--name", "db", "-p", "15432:5432", "postgres").code == 0
    swarm("service", "create", "-d", "--mode", "global", "--name", "agent", "agent")
    return cluster


@pytest.mark.parametrize(
    ("command", "template", "line"),
    [
        ("service ls", "{{.Name}}", "shop_web"),
        ("service ls", "{{.Name}}: {{.Replicas}} {{.Image}}", "shop_web: 2/2 nginx:1"),
        ("service ls", "{{.Name}} {{.Spec.Replicated.Replicas}}", "shop_web 2"),
        ("service ls", "{{.Name}} {{json .Labels}}", 'shop_web {"com.example.tier": "front", "team": "a"}'),
        ("service ls", '{{.Name}} {{index .Labels "com.example.tier"}}', "shop_web front"),
        ("service ls", "{{.Name}} {{.Labels.Team}}", "shop_web a"),
        ("service ls", "{{.Name}} {{.Labels.Team}}", "db "),
        ("service ls", r"{{.Name}}\t{{.spec.schedule.expression}}x", "shop_web\tx"),
        ("service ps shop_web", "{{.Name}} {{.Node}} {{.DesiredState}}", "shop_web.1 n1 Running"),
        ("service inspect shop_web", "{{.Name}} {{.Spec.Task.Container.Image}}", "shop_web nginx:1"),
        ("service inspect shop_web", "{{json .Spec.Task.Container.Image}}", '"nginx:1"'),
        ("service ls", "{{.Spec.Name}} {{.Spec.Labels.team}}", "shop_web a"),
        ("service inspect shop_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "nginx:1"),
        ("service inspect shop_web", "{{.Spec.Mode.Replicated.Replicas}}", "2"),
        ("node inspect n1", "{{.Status.Addr}}", "192.168.0.1"),
        ("service ps agent", "{{.Name}}", "agent.n1"),
        ("node ls", "{{.Hostname}} {{.Status}} {{.Status.State}}", "n1 Ready ready"),
        ("node inspect n1", "{{.Name}} {{ .Spec.Availability }}", "n1 active"),
        ("info", "{{.cluster_id}}", "cluster"),
        ("service ls", "{{range $k, $v := .Labels}}{{$k}}={{$v}} {{end}}", "com.example.tier=front team=a "),
        ("service ls", "{{range .Labels}}{{$.Name}}:{{.}} {{end}}", "shop_web:front shop_web:a "),
        ("service ls", "{{.Name}} {{range .Labels}}x{{else}}none{{end}}", "db none"),
        ("service inspect db", "{{range .Endpoint.Ports}}{{.PublishedPort}}>{{.TargetPort}} {{end}}", "15432>5432 "),
        ("service inspect db", "{{range $i, $p := .Endpoint.Ports}}{{$i}}:{{$p.Protocol}}{{end}}", "0:tcp"),
        ("service inspect db", r"a {{- range $p := .Endpoint.Ports -}} {{println $p.TargetPort}}b{{end}}", "a5432"),
        ("service inspect db", r'{{.Name}}{{"\n"}}x', "db"),
        ("service ls", "{{.Name}} {{if .Labels}}some{{else}}none{{end}}", "shop_web some"),
        ("service ls", "{{.Name}} {{if .Labels}}some{{else}}none{{end}}", "db none"),
        ("service ls", "{{.Name}} {{if .Spec.Global}}global{{end}}", "agent global"),
        ("service ls", '{{if eq .Name "db"}}{{.Image}}{{end}}', "postgres"),
        ("service ls", "{{if ne .Spec.Replicated.Replicas 2}}-{{else}}{{.Name}}{{end}}", "shop_web"),
        ("service ls", '{{range .Labels}}{{if eq . "a"}}[{{.}}]{{end}}{{end}}', "[a]"),
        ("service ls", "jsonpath={.services[?(@.spec.task.container.image=='postgres')].spec.annotations.name}", "db"),
        ("node ls", r'jsonpath={range .nodes[*]}{.description.hostname}={.status.state}{"\n"}{end}', "n1=ready"),
        ("service inspect shop_web", r"jsonpath={[0].spec.annotations.labels.com\.example\.tier}", "front"),
        ("service inspect shop_web db", "jsonpath={..image}", "nginx:1 postgres"),
        ("service inspect shop_web db", "jsonpath={range ..image}<{@}{.none}>{end}", "<nginx:1><postgres>"),
        ("info", "jsonpath=$.cluster_id", "cluster"),
        ("service ls", "name", "shop_web"),
    ],
)
def test_a_template_names_columns_and_fields(
    shop: ServedCluster, swarm: Run, command: str, template: str, line: str
) -> None:
    done = swarm(*command.split(), "--format", template)
    assert (done.code, done.err) == (0, "")
    assert line in done.out.splitlines()


def test_a_whole_object_and_its_id_are_the_apis(shop: ServedCluster, swarm: Run) -> None:
    found = swarm("service", "ls", "--filter", "name=shop", "--format", "{{json .}}").out
    assert json.loads(found)["id"] == shop.service("shop_web").id
    assert swarm("service", "ls", "-f", "name=shop", "-o", "{{.ID}}").out == f"{shop.service('shop_web').id}\n"


def test_a_template_that_begins_with_table_has_titles(shop: ServedCluster, swarm: Run) -> None:
    done = swarm("service", "ps", "shop_web", "--format", r"table {{.Name}}\t{{.CurrentState}}")
    assert done.out.splitlines()[0] == "NAME         CURRENT STATE"


@pytest.mark.parametrize(
    ("template", "sentence"),
    [
        ("{{.Nmae}}", "did you mean 'name'?"),
        ("{{.Spec.Zebra}}", "there is no field Zebra; there are: annotations, "),
        ("{{.Name.First}}", "there is no field Name"),
        ("{{.Name | upper}}", "is not supported: write a field such as {{.Name}}"),
        ("{{range .Labels}}{{.}}", "{{range .Labels}} lacks its {{end}}"),
        ("{{if .Name}}a{{else}}b{{else}}c{{end}}", "{{if .Name}} lacks its {{end}}"),
        ("{{.Name}}{{end}}", "{{end}} belongs to no {{range}} or {{if}}"),
        ("{{if}}a{{end}}", "is not supported"),
        ("{{range .Name}}{{.}}{{end}}", ".Name is neither a list nor a map"),
        ("{{range .Endpoint.Ports}}{{.TragetPort}}{{end}}", "did you mean 'target_port'?"),
        ("{{if eq .Name .Image}}a{{end}}", "is not supported"),
        ("{{$name}}", "there is no variable $name"),
        ("{{.Name", "without its"),
        ("jsonpath={.services[}", "is not a JSONPath"),
        ("jsonpath={.services", "lacks a closing brace"),
        ("jsonpath={range .services[*]}", "without its {end}"),
        ("jsonpath={end}", "without its {range"),
        ("wide", "--wide shows all columns"),
        ("jsno", "is not one of table, json, yaml"),
    ],
)
def test_a_wrong_template_is_a_sentence(shop: ServedCluster, swarm: Run, template: str, sentence: str) -> None:
    done = swarm("service", "ls", "--format", template)
    assert (done.code, done.out) == (2, "")
    assert sentence in done.err


@pytest.mark.parametrize(
    ("command", "meant"),
    [
        ("service ls -f mode=globl", "global"),
        ("node ls -f role=manger", "manager"),
        ("node ls -f availability=drained", "drain"),
        ("service ps db -f desired-state=runing", "running"),
        ("service logs db --filter stream=sterr", "stderr"),
        ("events -f type=tsak", "task"),
    ],
)
def test_a_mistyped_value_of_a_filter_gets_a_suggestion(
    shop: ServedCluster, swarm: Run, command: str, meant: str
) -> None:
    done = swarm(*command.split())
    assert (done.code, f"did you mean {meant!r}?" in done.err) == (2, True), done.err


def test_scheduled_jobs_are_found_by_the_mode_that_the_list_shows(shop: ServedCluster, swarm: Run) -> None:
    create = ("service", "create", "-d", "--name", "nightly", "--mode", "replicated-job")
    assert swarm(*create, "--schedule", "0 3 * * *", "job").code == 0
    assert swarm("service", "ls", "-f", "mode=cron", "--format", "{{.Name}}").out == "nightly\n"


def test_every_list_has_names_only_and_most_have_filters(shop: ServedCluster, swarm: Run) -> None:
    swarm("network", "create", "net")
    swarm("user", "create", "ann")
    first = shop.tasks("shop_web")[0]
    for command, expected in {
        "service ls -f label=team=a": shop.service("shop_web").id,
        "service ls -f name=shop": shop.service("shop_web").id,
        "service ps shop_web -f name=shop_web.1": first.id,
        "node ls -f name=n1": "n1",
        "user ls -f name=a": "ann",
        "role ls -f name=viewer": "viewer",
    }.items():
        assert swarm(*command.split(), "-q").out == f"{expected}\n", command


def commands(command: click.Command, path: str = "") -> Iterator[tuple[str, click.Command]]:
    """All commands with their names, also those that come later."""
    if not isinstance(command, click.Group):
        yield path.strip(), command
        return
    context = click.Context(command)
    for name in command.list_commands(context):
        below = command.get_command(context, name)
        assert below is not None
        yield from commands(below, f"{path} {name}")


def test_all_lists_have_the_same_options() -> None:
    lists = {path: command for path, command in commands(cli) if path.rpartition(" ")[2] in ("ls", "ps")}
    assert len(lists) > 15
    for path, command in lists.items():
        known = {name for parameter in command.params for name in parameter.opts}
        assert {"--format", "--wide"} <= known, path
        assert "--quiet" in known or path == "audit ls", "the records of the audit log have no names"


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_columns_that_do_not_fit_are_named_and_wide_shows_them(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = _Terminal()
    monkeypatch.setattr("sys.stdout", terminal)
    monkeypatch.setenv("COLUMNS", "30")
    table = Table([Column("ID"), Column("IMAGE", rank=2), Column("PORTS", rank=1), Column("EMPTY", rank=3)])
    table.add("a" * 25, "registry/team/image:1", "*:80->80/tcp", "")
    print_table(table)
    assert terminal.getvalue().splitlines()[-1].count("Not shown: IMAGE, PORTS; --wide shows all columns.")
    terminal.truncate(0)
    print_table(table, wide=True)
    header, line = terminal.getvalue().splitlines()[:2]
    assert "PORTS" in header
    assert "registry/team/image:1" in line
    assert "Not shown" not in terminal.getvalue()


@pytest.mark.parametrize(
    "text",
    ["{{if .ports}}" * 600 + "{{end}}" * 600, "{{index .ports " + "9" * 5000 + "}}", "{{" + " " * 1000],
    ids=["deep", "huge index", "spaces"],
)
def test_an_absurd_template_is_refused(text: str) -> None:
    with pytest.raises(InputError):
        template.parse(text).apply({"ports": [80]})


def test_the_columns_inside_a_condition_have_titles() -> None:
    assert template.parse(r"table {{if .Name}}{{.Name}}\t{{.ID}}{{end}}").titles == ["NAME", "ID"]


def test_info_says_whether_networks_are_encrypted(cluster: ServedCluster, swarm: Run) -> None:
    assert "not encrypted, except with --opt encrypted" in swarm("info").out
    settings = copy_of(cluster.cluster)
    settings.spec.encrypted_overlays = True
    cluster.put(settings)
    assert "encrypted by WireGuard" in swarm("info").out
