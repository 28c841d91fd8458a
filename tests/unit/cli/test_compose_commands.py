"""Plans, revisions and rollbacks of a stack, and compose's commands as its users type them."""

import json
import shutil
import sys
from pathlib import Path

import pytest
from swarm_api.kinds import NETWORK, SECRET, SERVICE, name_of
from swarm_api.naming import name_in_stack, stable_task_name
from swarm_api.states import is_wanted
from swarm_cli.actions.process import full_names
from swarm_cli.session import Session
from swarm_manager.rpc.auth import USER, Caller

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_documented_commands import commands
from tests.unit.served_cluster import ServedCluster, Server

pytestmark = [pytest.mark.long, pytest.mark.rest]

FILE = """\
name: shop
services:
  agent: {image: "agent:1", deploy: {mode: global}}
  db:
    image: db:1
    secrets: [key]
    deploy: {placement: {constraints: [node.hostname == n1]}}
  web:
    image: web:1
    environment: {A: a, B: b}
    ports: ["8080:80", "127.0.0.1:5353:53/udp"]
    depends_on: {db: {condition: service_started, restart: true}}
    deploy: {replicas: 2}
  side: {image: "side:1", network_mode: "service:db"}
secrets:
  key: {file: first}
"""


@pytest.fixture(autouse=True)
def deployed(
    own_machine: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cluster: ServedCluster, swarm: Run
) -> None:
    monkeypatch.chdir(tmp_path)
    cluster.add_node("n2")
    for name in ("first", "second"):
        Path(name).write_text(f"{name} password")
    Path("compose.yaml").write_text(FILE)
    done = swarm("up", "-d")
    assert done.code == 0, done.err


def edit(old: str, new: str) -> None:
    file = Path("compose.yaml")
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def slots(cluster: ServedCluster) -> dict[str, str]:
    return {stable_task_name(task): task.id for task in cluster.snapshot.tasks.values() if is_wanted(task)}


def test_a_plan_has_each_field_and_each_task(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("stack", "plan").code == swarm("up", "--dry-run").code == 0
    edit("B: b", "B: c")
    edit("replicas: 2", "replicas: 3")
    edit("== n1", "== n2")
    index, (first, second) = cluster.snapshot.index, cluster.running("shop_web")
    plan = swarm("stack", "plan", "-c", "compose.yaml", "shop")
    assert (plan.code, plan.out, cluster.snapshot.index) == (2, swarm("up", "--dry-run").out, index)
    assert [line.strip() for line in plan.out.splitlines() if line.startswith(" ")] == [
        "deploy.placement.constraints: node.hostname == n1 -> node.hostname == n2",
        "move shop_db.1 away from n1",
        "environment: B=(withheld) -> B=(withheld)",
        "deploy.replicas: 2 -> 3",
        f"restart shop_web.1 (now on {first.node_id})",
        f"restart shop_web.2 (now on {second.node_id})",
        "start shop_web.3",
        "restart shop_side.1 (now on n1)",
    ]
    assert "B=c" not in swarm("up", "--dry-run", "--format", "json").out
    assert "environment: B=b -> B=c" in swarm("stack", "plan", "--show-values").out
    edit("== n2", "== n9")
    assert "move shop_db.1 away from n1; it would wait: " in swarm("stack", "plan").out


@pytest.mark.parametrize(
    ("old", "new", "flags"),
    [
        ("db:1", "db:2", ""),
        ("file: first", "file: second", ""),
        ("== n1", "== n2", ""),
        ("replicas: 2", "replicas: 1", ""),
        ("replicas: 2", "replicas: 3", "--force-recreate"),
        ("8080:80", "8081:80", ""),
        ("  agent:", "  probe:", "--remove-orphans"),
        ("mode: global", "mode: global, placement: {constraints: [node.hostname == n2]}", ""),
    ],
)
def test_a_deploy_does_what_its_plan_says(old: str, new: str, flags: str, cluster: ServedCluster, swarm: Run) -> None:
    edit(old, new)
    plan, before = swarm("up", "--dry-run", "--format", "json", *flags.split()), slots(cluster)
    said = {
        f"{change['name']}.{task['slot'] or task['node']}": task["action"].replace("move", "restart")
        for change in json.loads(plan.out)["changes"]
        for task in change["tasks"]
    }
    assert (plan.code, swarm("up", "-d", *flags.split()).code, swarm("stack", "plan").code) == (2, 0, 0)
    after = slots(cluster)
    changed = {name for name, _ in before.items() ^ after.items()}
    assert said == {name: "start" if name not in before else "restart" if name in after else "stop" for name in changed}
    assert flags != "--force-recreate" or changed >= before.keys()


def test_a_rollback_restores_the_whole_stack(cluster: ServedCluster, swarm: Run) -> None:
    assert "no earlier revision" in swarm("stack", "rollback", "shop").err
    edit("file: first", "file: second")
    edit("  web:", "  site:")
    assert swarm("up", "--remove-orphans").code == 0
    assert swarm("stack", "rollback", "--dry-run", "shop").code == 2
    agents = cluster.running("shop_agent")
    assert swarm("stack", "rollback", "shop").code == 0
    assert (cluster.get(SECRET, "shop_key").spec.data, cluster.running("shop_agent")) == (b"first password", agents)
    Path("compose.yaml").write_text(FILE)
    assert swarm("stack", "plan", "--prune").code == 0
    assert swarm("stack", "history", "shop", "--format", "{{.Number}} {{.Changes}}").out.splitlines()[:2] == [
        "3 rollback to 1: created shop_web; updated shop_key, shop_db; removed shop_site",
        "2 created shop_site; updated shop_key, shop_db; removed shop_web",
    ]
    assert "kept are: 3, 2, 1" in swarm("stack", "rollback", "--to", "7", "shop").err


def test_a_deploy_that_hangs_is_rolled_back(cluster: ServedCluster, swarm: Run) -> None:
    cluster.hang_image("web:2")
    edit("web:1", "web:2")
    assert swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop").code == 0
    assert swarm("up", "-d", "--wait", "--wait-timeout", "0.1").code == 4
    assert swarm("stack", "rollback", "shop").code == 0
    assert [task.spec.container.image for task in cluster.running("shop_web")] == ["web:1"] * 2


def test_ps_shows_replaced_tasks_on_request(swarm: Run) -> None:
    swarm("restart", "web")
    assert [len(swarm("ps", "-q", *flags, "web").out.split()) for flags in ([], ["-a"])] == [2, 4]


def test_a_project_with_every_mode_is_stopped_and_started(cluster: ServedCluster, swarm: Run) -> None:
    edit("services:", "services:\n  idle: {image: a, scale: 0}\n  job: {image: a, deploy: {mode: replicated-job}}")
    swarm("up", "-d")
    before = slots(cluster).keys()
    for again in ("start", "up"):
        assert (swarm("stop").code, list(slots(cluster))) == (0, ["shop_job.1"])
        assert (swarm(again, "-d").code, slots(cluster).keys()) == (0, before)


def test_a_project_does_not_reach_into_a_stack_with_a_longer_name(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("-p", "shop_eu", "-f", "compose.yaml", "up", "-d", "agent").code == 0
    assert swarm("ls", "--format", "{{.Name}}").out.split() == ["shop", "shop_eu"]
    assert (swarm("stop", "eu_agent").code, len(cluster.running("shop_eu_agent"))) == (1, 2)
    assert swarm("-p", "shop", "node", "ls").code == 2


def test_port(cluster: ServedCluster, swarm: Run) -> None:
    for task in cluster.running("shop_web"):
        address = cluster.node(task.node_id).status.address
        assert swarm("port", "--index", str(task.slot), "web", "80").out == f"{address}:8080\n"
    assert swarm("port", "--protocol", "udp", "web", "53").out == "127.0.0.1:5353\n"
    assert swarm("port", "web", "53").code == 1


def test_config_alone_is_that_of_compose(swarm: Run) -> None:
    assert swarm("config").out == swarm("stack", "config").out != ""
    assert swarm("config", "--services").out.split() == ["agent", "db", "web", "side"]
    assert (swarm("config", "-q").out, swarm("config", "ls").code, swarm("config", "-q", "ls").code) == ("", 0, 2)
    edit("replicas: 2", "replicas: two")
    assert swarm("config", "-q").code == 1


def test_down_removes_orphans_on_request(cluster: ServedCluster, swarm: Run) -> None:
    edit("  agent:", "  probe:")
    assert "not removed: shop_agent" in swarm("down").err
    assert sorted(slots(cluster)) == ["shop_agent.n1", "shop_agent.n2"]
    assert swarm("down", "--remove-orphans").code == 0
    assert not cluster.snapshot.services and not cluster.snapshot.stacks


def test_down_removes_the_services_that_are_named_and_their_dependents(cluster: ServedCluster, swarm: Run) -> None:
    assert "did you mean 'web'" in swarm("down", "wbe").err
    assert swarm("down", "side").code == swarm("down", "side").code == 0
    assert sorted(map(name_of, cluster.snapshot.services.values())) == ["shop_agent", "shop_db", "shop_web"]
    assert cluster.snapshot.secrets
    assert swarm("down", "-p", "shop", "db").code == 0
    assert sorted(slots(cluster)) == ["shop_agent.n1", "shop_agent.n2"]
    assert not cluster.snapshot.secrets and cluster.snapshot.named(NETWORK, "shop_default")


def test_down_with_a_file_takes_dependents_along_on_request(cluster: ServedCluster, swarm: Run) -> None:
    assert "did you mean 'web'" in swarm("down", "--with-dependents", "wbe").err
    for _ in range(2):  # the second time, db is not deployed
        assert swarm("down", "--with-dependents", "db").code == 0
        assert sorted(slots(cluster)) == ["shop_agent.n1", "shop_agent.n2"]


def test_names_that_are_too_long_with_the_stacks_are_shortened(cluster: ServedCluster, swarm: Run) -> None:
    first, second = "w" * 61 + "-1", "w" * 61 + "-2"
    edit(
        "services:",
        f"services:\n  {first}: {{image: a, volumes: ['{first}:/a']}}\n  {second}: {{image: a, depends_on: [{first}]}}",
    )
    assert swarm("up").code == swarm("scale", f"{second}=2").code == swarm("stack", "plan").code == 0
    (one,), two = (cluster.running(name_in_stack("shop", short)) for short in (first, second))
    assert (len(two), one.spec.networks[0].aliases) == (2, [first])
    assert one.spec.container.mounts[0].source == f"shop_{first}"
    assert "not removed" not in swarm("down").err


def test_down_of_a_service_deletes_only_its_own_volumes(cluster: ServedCluster, swarm: Run) -> None:
    edit(
        "services:",
        "services:\n  one: {image: a, volumes: ['own:/a', 'both:/b', 'read:/c', /anonymous]}\n"
        "  two: {image: a, volumes: ['other:/a', 'both:/b', 'read:/c:ro']}",
    )
    assert swarm("up").code == 0
    assert len(cluster.snapshot.volumes) == 5
    done = swarm("down", "-v", "one")
    assert done.code == 0, done.err
    assert sorted(map(name_of, cluster.snapshot.volumes.values())) == ["shop_both", "shop_other", "shop_read"]


@pytest.mark.parametrize("command", ["down", "stop"])
def test_a_node_that_is_down_is_named_and_not_waited_for(command: str, cluster: ServedCluster, swarm: Run) -> None:
    cluster.lose_node("n2")
    done = swarm(command, "--wait-timeout", "20")
    assert done.code == 0
    assert "n2 is down" in done.err


def test_no_build_builds_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, swarm: Run) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    edit("image: web:1", "build: .")
    assert "no 'docker' command" in swarm("up", "--local").err
    assert "Dockerfile: No such file" in swarm("up").err
    assert swarm("up", "--no-build").code == 0


def test_the_documented_commands_run(swarm: Run) -> None:
    edit("web:1", "web:2")
    assert [swarm(*command).code for command in commands("use/stacks.md")] == [2, 0, 0, 2, 0]


def test_a_plan_speaks_of_the_file(swarm: Run) -> None:
    edit("image: web:1", "image: web:1\n    command: serve --port 1\n    stop_grace_period: 1s")
    swarm("up", "-d")
    edit("--port 1", "--port 2 'a b'\n    init: true\n    labels: {image: x}")
    edit("period: 1s", "period: 1500ms")
    plan = swarm("stack", "plan", "--show-values").out
    assert "labels, command, init, stop_grace_period\n" in plan
    assert [line.strip() for line in plan.splitlines() if " -> " in line] == [
        "labels: (none) -> image=x",
        "command: serve --port 1 -> serve --port 2 'a b'",
        "init: false -> true",
        "stop_grace_period: 1s -> 1.500s",
    ]


def test_a_plan_has_the_units_of_the_file(swarm: Run) -> None:
    edit("image: web:1", "image: web:1\n    cpus: 0.3\n    mem_limit: 64m\n    labels: [empty]")
    new_values = {line.partition(" -> ")[2] for line in swarm("stack", "plan").out.splitlines()}
    assert {"0.3", "64 MiB", "empty="} <= new_values


@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_a_timeout_is_the_grace_period_of_the_present_tasks(verb: str, cluster: ServedCluster, swarm: Run) -> None:
    for node in ("n1", "n2"):
        cluster.freeze_node(node)
    old = {task.id for task in cluster.running("shop_web")}
    assert swarm(verb, "-d", "-t", "7", "web").code == 0
    assert {task.id for task in cluster.tasks("shop_web") if task.stop_grace_period.seconds == 7} == old
    for node in ("n1", "n2"):
        cluster.freeze_node(node, frozen=False)
    cluster.run(60)
    assert swarm("up", "-d").code == 0
    cluster.run(60)
    assert [task.HasField("stop_grace_period") for task in cluster.running("shop_web")] == [False, False]


def test_a_service_that_is_started_while_it_stops_returns_to_its_data(cluster: ServedCluster, swarm: Run) -> None:
    edit("services:", "services:\n  store: {image: a, volumes: ['data:/data']}")
    swarm("up", "-d")
    (old,) = cluster.running("shop_store")
    cluster.freeze_node(old.node_id)
    assert swarm("stop", "-d", "store").code == swarm("start", "-d", "store").code == 0
    cluster.freeze_node(old.node_id, frozen=False)
    cluster.run(30)
    assert [(task.slot, task.node_id) for task in cluster.running("shop_store")] == [(1, old.node_id)]


def test_a_service_that_is_scaled_up_and_down_keeps_its_first_data(cluster: ServedCluster, swarm: Run) -> None:
    edit("services:", "services:\n  store: {image: a, volumes: ['data:/data']}")
    swarm("up", "-d")
    (first,) = cluster.running("shop_store")
    swarm("scale", "store=2")
    swarm("service", "create", "--name", "load", "--replicas", "5", "--constraint", f"node.id=={first.node_id}", "a")
    swarm("scale", "store=1")
    assert [task.id for task in cluster.running("shop_store")] == [first.id]


def test_restart_starts_what_was_stopped(cluster: ServedCluster, swarm: Run) -> None:
    before = slots(cluster).keys()
    assert (swarm("stop").code, swarm("restart").code, slots(cluster).keys()) == (0, 0, before)


def test_ls_shows_stopped_projects_on_request(swarm: Run) -> None:
    swarm("stop", "web")
    assert "shop" in swarm("ls").out
    swarm("stop")
    assert ["shop" in swarm(*words.split()).out for words in ("ls", "ls -a", "stack ls")] == [False, True, True]


def test_history_and_rollback_mean_this_folders_project(swarm: Run) -> None:
    edit("web:1", "web:2")
    swarm("up", "-d")
    assert swarm("stack", "rollback").code == 0
    assert "rollback to 1" in swarm("stack", "history").out


@pytest.mark.parametrize("command", ["exec -T web true", "cp web:/a ."])
def test_commands_in_containers_follow_the_chosen_project(
    command: str, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", sys.__stdin__)  # pytest's raises when it is read, perhaps before the answer comes
    swarm("service", "create", "-d", "--name", "web", "other:1")
    Path("blog.yaml").write_text(FILE.replace("shop", "blog"))
    for choice in ("-p blog", "-f blog.yaml"):
        done = swarm(*choice.split(), *command.split())
        assert done.code == 1 and "'blog_web'" in done.err, done.err


@pytest.mark.parametrize("folder", ["below", "/"])
def test_exec_finds_the_project_as_up_does(folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("below").mkdir()
    if folder == "/":
        monkeypatch.setenv("COMPOSE_FILE", str(Path("compose.yaml").absolute()))
    monkeypatch.chdir(folder)
    assert full_names(Session(), "web.2") == ["shop_web.2"]
    assert full_names(Session(), "other") == ["shop_other", "other"]


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_a_renamed_network_keeps_its_subnet(order: str, cluster: ServedCluster, swarm: Run) -> None:
    def members(name: str) -> int:
        cluster.run(120)
        network = cluster.get(NETWORK, name)
        assert network.subnet == "10.77.0.0/24"
        running = [*cluster.running("shop_web"), *cluster.running("shop_agent"), *cluster.running("shop_db")]
        return sum(one.network_id == network.id for task in running for one in task.networks)

    edit("replicas: 2", f"replicas: 2, update_config: {{order: {order}}}")
    edit("services:", "networks: {default: {name: old, ipam: {config: [{subnet: 10.77.0.0/24}]}}}\nservices:")
    assert (swarm("up", "-d").code, members("old")) == (0, 5)
    edit("name: old", "name: new")
    assert "--prune" in swarm("up", "-d").err
    assert "in use by shop_db, shop_web" in swarm("up", "-d", "--prune", "agent").err
    edit("order:", "x-canary: 1, order:")
    assert "in use by shop_web" in swarm("up", "-d", "--prune").err
    edit("x-canary: 1, ", "")
    assert swarm("stack", "plan", "--prune").out.count("    restart shop_") == 6
    assert (swarm("up", "-d", "--prune").code, members("new")) == (0, 5)
    assert (swarm("stack", "rollback", "-d", "shop").code, members("old")) == (0, 5)


@pytest.mark.parametrize("command", ["up", "up web side", "config", "config -q", "stack config", "stack plan"])
def test_all_errors_of_a_file_come_in_one_run(command: str, swarm: Run) -> None:
    edit("environment:", "enviroment:")
    edit("8080:80", "8080:eighty")
    edit("secrets: [key]", "secrets: [lock]\n    cap_add: 7\n    stop_grace_period: soon")
    edit('"side:1"', '"side:1", depends_on: [cache]')
    done = swarm(*command.split())
    missing = [word for word in ("enviroment", "eighty", "lock", "cap_add", "soon", "cache") if word not in done.err]
    assert (done.code, missing, done.err.count("compose.yaml:")) == (1, [], 6), done.err


@pytest.mark.parametrize("command", ["up", "up agent", "down"])
@pytest.mark.parametrize("wrong", ["imgae: web:1", "image: [web]", "build: {contxt: .}"])
def test_a_malformed_key_is_one_error_of_the_whole_file(command: str, wrong: str, swarm: Run) -> None:
    edit("image: web:1", wrong)
    done = swarm(*command.split())
    assert (done.code, done.err.count("compose.yaml:")) == (1, 1), done.err


def test_start_also_starts_dependencies(cluster: ServedCluster, swarm: Run) -> None:
    edit("services:", "services:\n  job: {image: a, deploy: {mode: replicated-job}}")
    edit("image: db:1", "image: db:1\n    depends_on: [agent, job]")
    swarm("up", "-d")
    before = slots(cluster).keys()
    swarm("stop")
    assert (swarm("-p", "shop", "start", "-d", "web").code, slots(cluster).keys()) == (0, before - {"shop_side.1"})


def test_ps_names_the_services_of_its_tasks(swarm: Run) -> None:
    swarm("stop", "side")
    assert swarm("ps", "--services").out.split() == ["agent", "db", "web"]
    assert swarm("ps", "--services", "--filter", "node=n2", "agent", "db").out.split() == ["agent"]
    assert swarm("ps", "--services", "--format", "json").code == 2


def test_restart_resumes_a_schedule_that_was_stopped(cluster: ServedCluster, swarm: Run) -> None:
    job = "{image: a, deploy: {mode: replicated-job, x-schedule: {expression: '0 0 1 1 *'}}}"
    edit("services:", f"services:\n  report: {job}")
    assert [swarm(verb, "-d").code for verb in ("up", "stop", "restart")] == [0, 0, 0]
    assert not cluster.get(SERVICE, "shop_report").spec.schedule.suspended


def test_an_external_volume_must_exist(cluster: ServedCluster, swarm: Run) -> None:
    edit("services:", "volumes: {data: {external: true}, unused: {external: true}}\nservices:")
    edit("image: db:1", "image: db:1\n    volumes: ['data:/data']")
    index = cluster.snapshot.index
    for done in (swarm("up", "-d"), swarm("stack", "plan")):
        assert done.code == 1 and "swarm-cli volume create data" in done.err
    assert cluster.snapshot.index == index
    assert swarm("volume", "create", "data").code == swarm("up", "-d").code == 0


def test_a_stack_keeps_the_external_volume_that_it_has(swarm: Run) -> None:
    edit("services:", "volumes: {data: {name: data, driver: shared}}\nservices:")
    edit("image: db:1", "image: db:1\n    volumes: ['data:/data']")
    assert swarm("up", "-d").code == 0
    edit("driver: shared", "external: true")
    assert swarm("up", "-d").code == 0


def test_an_external_volume_may_be_one_that_another_service_mounts(swarm: Run) -> None:
    mount = "type=volume,source=data,target=/data,volume-driver=shared"
    assert swarm("service", "create", "-d", "--name", "other", "--mount", mount, "a").code == 0
    edit("services:", "volumes: {data: {external: true}}\nservices:")
    edit("image: db:1", "image: db:1\n    volumes: ['data:/data']")
    assert swarm("up", "-d").code == 0


def test_down_names_what_other_stacks_use(swarm: Run) -> None:
    assert swarm("service", "create", "-d", "--name", "guest", "--network", "shop_default", "a").code == 0
    lines = [" ".join(line.split()) for line in swarm("down").out.splitlines()]
    assert [line for line in lines if "Removed" not in line] == ["Unchanged network shop_default used by service guest"]


def test_a_clash_has_a_remedy_that_works(swarm: Run) -> None:
    edit("  web:", "  site:")
    assert "--prune" in swarm("up", "-d").err
    assert "--prune" not in swarm("-p", "other", "up", "-d").err
    swarm("service", "create", "-d", "--name", "other_db", "a")
    assert "or choose another name for the stack" in swarm("-p", "other", "up", "-d", "db").err


def test_no_deps_does_not_wait_for_what_is_not_deployed(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("up", "--no-deps", "web", "--dry-run").code == 0
    swarm("down")
    assert swarm("up", "--no-deps", "web", "--timeout", "5").code == 0
    assert sorted(slots(cluster)) == ["shop_web.1", "shop_web.2"]
    assert swarm("up").code == swarm("stack", "plan").code == 0
    assert not cluster.service("shop_web").spec.depends_on[0].optional


def test_a_restart_fails_if_it_leaves_an_edit_behind(cluster: ServedCluster, swarm: Run, monkeypatch) -> None:
    Path("a.conf").write_text("open")
    edit("image: web:1", "image: web:1\n    volumes: ['./a.conf:/a.conf:ro']")
    assert swarm("up", "-d").code == 0
    Path("a.conf").write_text("closed")
    assert swarm("restart", "web").code == 0
    assert swarm("stack", "plan").code == 0
    monkeypatch.chdir(shutil.copytree(".", "clone", ignore=shutil.ignore_patterns("run")))
    assert swarm("restart", "web").code == 0
    Path("a.conf").write_text("other")
    assert swarm("restart", "agent").code == 0
    before = slots(cluster)
    restarted = swarm("restart", "web")
    assert (restarted.code, "/a.conf" in restarted.err, "another folder" in restarted.err) == (1, True, True)
    assert slots(cluster)["shop_web.1"] != before["shop_web.1"]


def test_a_user_who_may_not_deploy_restarts_what_is_deployed(cluster: ServedCluster, swarm: Run, tmp_path) -> None:
    async def authenticate(peer):
        return Caller(USER, "ann")

    Path("a.conf").write_text("open")
    edit("image: web:1", "image: web:1\n    volumes: ['./a.conf:/a.conf:ro']")
    assert swarm("up", "-d").code == 0
    assert swarm("role", "create", "restarter", "--allow", "get,update service").code == 0
    assert swarm("user", "create", "ann", "--role", "restarter").code == 0
    Path("a.conf").write_text("closed")
    Path("ann").mkdir()
    before, server = slots(cluster), Server(cluster, f"unix:{tmp_path}/ann/manager.sock", authenticate=authenticate)
    try:
        restarted = swarm("--run-dir", str(tmp_path / "ann"), "restart", "-d", "web")
    finally:
        server.stop()
    cluster.run(60)
    assert (restarted.code, "could not be compared" in restarted.err) == (0, True), restarted.err
    assert slots(cluster)["shop_web.1"] != before["shop_web.1"]
